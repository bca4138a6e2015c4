// Positions of keys when there are too many for columns: equal widths hold equal amounts of data.

/** The deepest level. */
export const BOTTOM = 6;

/** Ranges of keys with their places: the tables of the fullest level, or the largest one of L0, or else the parts of a memtable. */
function ruler(s) {
  const run = s.levels.slice(1).reduce((a, b) => (b.length > a.length ? b : a), s.levels[BOTTOM]);
  if (run.length) return run;
  if (s.levels[0].length) return [s.levels[0].reduce((a, b) => (b.size > a.size ? b : a))];
  const keys = keysOf(s.waiting[0] ?? s.mem), parts = Math.max(1, keys.length - 1);
  return keys.slice(0, parts).map((first, i) => ({first, last: keys[i + 1] ?? first, lo: i / parts, hi: (i + 1) / parts}));
}

/** The keys of a memtable that are known, in their order; the first and the last are among them. */
export const keysOf = (m) => (m.list ? [...new Set(m.list.map((v) => v.key))].sort() : m.keys);

/** A key's position between the first and the last key, estimated from the tables. */
export function placeOf(s, key) {
  if (s.samples.length > 2) return (s.samples.find((it) => it.key >= key) ?? s.samples.at(-1)).p;
  const run = ruler(s), t = run.find((it) => it.last >= key) ?? run.at(-1);
  if (!t) return 0;
  const same = [...t.first].findIndex((c, i) => c !== t.last[i]), digits = (text) => Array.from(text.slice(Math.max(same, 0)).slice(0, 8), (c) => c.charCodeAt(0));
  const both = [...digits(t.first), ...digits(t.last)], least = Math.min(...both), most = Math.max(...both); // as numbers whose digits are these
  const number = (text) => [...digits(text), 0, 0, 0, 0, 0, 0, 0, 0].slice(0, 8).reduce((n, c) => n * (most - least + 1) + Math.max(0, Math.min(c, most) - least), 0);
  const [a, b, x] = [t.first, t.last, key].map(number);
  return key <= t.first ? t.lo : key >= t.last ? t.hi : t.lo + (t.hi - t.lo) * (b > a ? (x - a) / (b - a) : 0);
}

/** The keys whose positions are known without samples, in key order: the ends of the tables, or else those of a memtable's parts. */
export function endKeys(s) {
  const all = s.levels.flat(), ends = (all.length ? all : ruler(s)).flatMap((t) => [{key: t.first, p: t.lo}, {key: t.last, p: t.hi}]);
  return ends.sort((a, b) => a.p - b.p || (a.key < b.key ? -1 : 1));
}
