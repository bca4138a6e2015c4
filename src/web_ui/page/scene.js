// The layout: across is the key, down is the age. A plan depends only on the state and the window.

import {BOTTOM, endKeys, keysOf} from './axis.js';
import {gapLabels, keyLabels, prefixLabels} from './labels.js';
import {entriesOf, isCorrupt, isDeleted, isExpired, isListed, newest, said, tables, title, versions} from './state.js';
import {bytes, count, cut, file, html, name, percent} from './words.js';

/** Tables of L0 that are merged together. */
const RUNS = 4;

/** Narrower columns and tables are not readable. */
const CELL_MIN = 13, BAR_MIN = 8;

/** A server lists the entries of SSTables up to this size, so that their keys get columns. */
const LISTED_MAX = 64;

/** The height of the line in which a get says what it found in a row. */
export const TAG = 17;

/** The plan of a picture: things with their places, labels, and paths of the drawing behind them. */
export function layout(s, view) {
  // A lesson in a window of medium width has room for the names of the rows beside them.
  const {slim} = view, hasGutter = slim && view.isTight && view.entries > 0 && view.width >= 600, left = hasGutter ? 96 : slim ? 8 : 344, width = Math.max(1, view.width - left - (slim ? 8 : 14));
  // A manifest has no entries, so the columns of its small trees are those of the SSTables' first and last keys.
  const isSmall = isListed(s) || !view.hasMemory && tables(s).every((t) => t.entries <= LISTED_MAX && t.first <= t.last);
  const keys = isSmall ? columns(s) : [], hasColumns = isSmall && keys.length * CELL_MIN <= width, hasCells = hasColumns && isListed(s);
  const cell = Math.min(view.entries ? 120 : 76, width / Math.max(keys.length, 1)), column = new Map(keys.map((key, i) => [key, left + i * cell]));
  const [from, to] = view.zoom;
  const p = {
    s, slim, hasGutter, left, width, right: left + width, keys, hasColumns, hasCells, cell, items: [], labels: [], paths: [], shelves: [], rows: {}, full: view.entries, hasMemory: view.hasMemory,
    /** Where a key's column begins, or a place between 0 and 1 lies. */
    at: (it) => (hasColumns ? column.get(it) ?? left : left + (it - from) / (to - from) * width),
    span: (t) => (hasColumns ? [left + cell * keys.filter((key) => key < t.first).length, left + cell * keys.filter((key) => key <= t.last).length] : [p.at(t.lo), p.at(t.hi)]),
    flush: s.jobs.find((j) => j.kind === 'flush'), merge: s.jobs.find((j) => j.kind === 'compaction'),
    newest: newest(s), steps: new Map((s.trace?.steps ?? []).map((step) => [step.number ?? step.where, step])), hit: s.trace?.steps.at(-1),
  };
  rows(p, view);
  if (p.hasMemory) memory(p);
  disk(p);
  compaction(p);
  logs(p);
  return p;
}

/** The entries at the ends of an SSTable may be unknown or unreadable, but its bar needs their columns. */
const columns = (s) => [...new Set([...[...versions(s), ...s.lost, ...(s.trace ? [s.trace] : [])].map((v) => v.key), ...tables(s).filter((t) => !t.list || isCorrupt(t)).flatMap((t) => [t.first, t.last])])].sort();

// ── Rows: a unit is as high as the window allows ─────────────────────────────────────────────────

function rows(p, {height, isTight}) {
  const {s, slim, hasCells} = p, flying = p.flush && hasCells ? 1 : 0;
  // The level that a running compaction writes to has a second row for the output.
  p.output = hasCells && p.merge?.output || BOTTOM;
  // The practice store's data passes through L5, so that level keeps its place while it is empty.
  const isReserved = (level) => p.full > 0 && level === BOTTOM - 1 && !(slim && isTight);
  const used = [1, 2, 3, 4, 5].filter((level) => s.levels[level].length || level === p.output || isReserved(level));
  // A phone has no room for L0's free places above a large store, or with an explanation and a get or a compaction.
  p.runs = slim && (!hasCells || isTight && (s.trace || p.merge)) ? 0 : RUNS;
  const tops = Math.max(p.runs, s.levels[0].length + flying), share = hasCells ? 1 : .55, titles = slim && !p.hasGutter ? 17 : 0;
  const longest = Math.min(8, Math.max(0, ...p.keys.map((key) => name(key).length)));
  // Keys that are too wide for their columns alternate between two lines. Only if that is not enough, they are turned sideways.
  p.keyStyle = !p.hasColumns || p.cell >= longest * 6.4 ? 'plain' : 2 * p.cell >= longest * 6.4 ? 'staggered' : 'sideways';
  p.head = {plain: 26, staggered: 36, sideways: 52}[p.keyStyle];
  p.used = [...used, BOTTOM];
  const fitting = (height - p.head - (slim ? 77 + 5 * titles : 122) - used.length * (5 + titles)) / ((p.hasMemory ? 4.5 : 2.1) + tops * share + used.length * 1.25);
  p.u = Math.max(!hasCells ? 16 : s.trace ? 2 * TAG + 4 : 20, slim && !isTight ? 31 : slim ? Math.min(p.full ? 54 : 42, fitting) : Math.min(p.full || !p.hasMemory ? 90 : 58, fitting));
  p.step = p.u * share;
  // In a low window, the steps of a get need the room of an empty immutable memtable.
  p.hasImmutable = !(slim && isTight && s.trace && !s.waiting.length && fitting < 34);
  let y = p.head;
  const row = (id, heading, note, size, what) => {
    p.labels.push({id, heading, note, what, y: y + (slim ? 0 : 2), isMemory: what?.memory});
    const top = y + titles;
    y = top + size;
    return top;
  };
  if (p.hasMemory) {
    const fullness = p.full ? `${entriesOf(s.mem)} of ${p.full} entries` : s.mem.full ? `${percent(s.mem.size, s.mem.full)} of ${bytes(s.mem.full)}` : '';
    p.shelves[0] = row('memtable', 'memtable', fullness, p.u * 1.2, {memory: 'memtable'});
    y += 5;
    p.shelves[1] = !p.hasImmutable ? y : row('immutable', 'immutable', s.waiting.length ? `${s.waiting.length > 1 ? `${s.waiting.length} wait` : 'waits'} for ${s.waiting.length > 1 ? 'their' : 'its'} flush` : 'empty', p.u * 1.2, {memory: 'immutable'});
    p.water = y + (slim ? 9 : 22);
    y = p.water + (slim ? 5 : 26);
  } else {
    // A manifest describes only the disk.
    p.shelves = [y, y];
    p.water = 0;
    y += 8;
  }
  p.logs = slim && p.hasMemory ? row('log', 'WAL', p.hasGutter ? 'by arrival' : 'in order of arrival', 30) : p.water + 48;
  y += slim ? 8 : 0;
  const note = (level) => p.hasGutter ? count(s.levels[level].length, 'SSTable') : [count(s.levels[level].length, 'SSTable'), slim ? ', ' : html`<br>`, bytes(s.levels[level].reduce((n, t) => n + t.size, 0))];
  p.rows[0] = row('L0', 'L0', note(0), tops * p.step + 6, {level: 0});
  let next = 1;
  for (const level of p.used) {
    if (level > next && !(slim && isTight)) {
      row(`empty${next}`, null, `L${next}${level - 1 > next ? `–L${level - 1}` : ''} empty`, slim ? 6 : 22, {empty: [next, level - 1]});
    }
    p.rows[level] = row(`L${level}`, `L${level}`, note(level), p.u * (level === p.output && !(hasCells && !p.merge && (slim || s.trace)) ? 2.1 : 1.2), {level});
    y += 5;
    next = level + 1;
  }
  p.end = y;
  p.height = slim ? y + (isTight ? 0 : 30) : height;
}

// ── Things ───────────────────────────────────────────────────────────────────────────────────────

/** The top and the height of the cells in a row: a memtable, a table of L0, or a deeper level. In one that a get has visited, they leave room for what it says. */
const inside = (p, row, y, height, edge) => (p.s.trace?.steps.some((step) => row === (step.level ? `L${step.level}` : step.number ?? step.where)) ? [y + TAG, height - TAG - 2] : [y + edge, height - 2 * edge]);

/** `writer` is the flush or compaction that wrote this copy of the version. A copy is a new item, so its original stays in its place. */
function cell(p, v, [y, height], place, where, isOut = false, writer = undefined) {
  const isOld = p.newest.get(v.key) > v.seq, dead = isDeleted(v), expired = isExpired(p.s, v), words = cut(v.value ?? 'del', 24), gap = p.cell < 30 ? 1 : 2;
  p.items.push({
    id: writer === undefined ? `v${v.seq}` : `v${v.seq} by ${writer}`, seq: v.seq, what: {key: v.key}, x: p.at(v.key) + gap, y, w: p.cell - 2 * gap, h: height, isAgain: v.again, isVersion: true,
    original: writer === undefined ? undefined : p.items.find((it) => it.seq === v.seq),
    kind: ['v', place, dead && 'del', v.wait ? 'wait' : (isOld || expired) && 'old', isOut && v.key !== p.s.trace.key && 'out', p.hit?.seqno === v.seq && 'hit'].filter(Boolean).join(' '),
    content: html`<span>${p.cell < 18 ? '' : words}</span>${height > 30 && html`<small>#${v.seq}</small>`}`,
    label: `${words} #${v.seq}: ${said(v)}, in ${where}${v.wait ? ', not fsynced yet' : isOld ? ', hidden by a newer version' : expired ? ', expired' : ''}`,
  });
}

/** What memtables hold, in a few words. */
function outline(memtables) {
  const entries = memtables.reduce((n, m) => n + entriesOf(m), 0), keys = memtables.flatMap(keysOf).sort();
  return !entries ? '' : `${count(entries, 'entry', 'entries')}${keys.length > 1 ? `, ${name(keys[0])} … ${name(keys.at(-1))}` : ''}`;
}

function memory(p) {
  const {s, u} = p, h = u * 1.2 - 4, shelves = [s.mem, {list: s.waiting.flatMap((m) => m.list ?? []), size: s.waiting.length ? 1 : 0, full: 1}];
  shelves.slice(0, p.hasImmutable ? 2 : 1).forEach(({list, size, full}, i) => {
    const id = ['memtable', 'immutable'][i], y = p.shelves[i], seen = new Set(), words = outline(i ? s.waiting : [s.mem]), [top, height] = inside(p, id, y, h, 3);
    if (!s.down) p.items.push({id, what: {memory: id}, x: p.left, y, w: p.width, h, kind: `bar mem ${i && !list?.length && !size ? 'out' : ''}`, label: `${i ? 'immutable memtable' : id}${words && `: ${words}`}`});
    if (!p.hasCells) {
      const part = size && full ? Math.min(h, Math.max(2, h * size / full)) : 0;
      p.items.push({id: `${id} filled`, x: p.left, y: y + h - part, w: p.width, h: part, kind: 'filled'});
      if (words && !s.trace) p.items.push({id: `${id} words`, x: p.left, y, w: p.width, h, kind: 'words', content: html`${words}`});
      return;
    }
    for (const v of [...list].sort((a, b) => b.seq - a.seq)) {
      cell(p, v, [top + (seen.has(v.key) ? 3 : 0), height], seen.has(v.key) ? 'mem under' : 'mem', i ? 'an immutable memtable' : 'the memtable');
      seen.add(v.key);
    }
  });
  if (!p.hasCells) return;
  const back = new Set((s.mem.list ?? []).map((v) => v.seq));
  for (const v of s.lost) if (!back.has(v.seq)) p.items.push({id: `lost${v.seq}`, x: p.at(v.key) + 2, y: p.shelves[v.shelf] + 3, w: p.cell - 4, h: h - 6, kind: 'v lost'});
}

const edge = (p) => (p.u < 31 ? 2 : 4);

/** The span of an SSTable. A narrow one grows until it is visible, but at most halfway to its neighbours. */
function visibleSpan(p, t, before, after) {
  const [a, b] = p.span(t), lacking = BAR_MIN - (b - a);
  if (lacking <= 0 || a < p.left || b > p.right) return [a, b];
  const min = before ? Math.max(p.left, (p.span(before)[1] + a) / 2) : p.left, max = after ? Math.min(p.right, (b + p.span(after)[0]) / 2) : p.right;
  const from = Math.max(min, Math.min(a - lacking / 2, max - BAR_MIN));
  return [from, Math.min(max, from + BAR_MIN)];
}

/** `before` and `after` are its neighbours in a sorted run. */
function bar(p, t, level, y, height, before, after) {
  const [a, b] = visibleSpan(p, t, before, after), isOut = p.s.trace && p.steps.get(t.n)?.block == null, isInput = p.merge?.inputs.includes(t.n) && p.hasCells;
  if (b < p.left || a > p.right) return;
  const x = Math.max(a, p.left), w = Math.min(b, p.right) - x, tall = p.hasColumns || !level ? height : Math.max(3, height * t.thick);
  p.items.push({
    id: `t${t.n}`, what: {table: t.n}, x: x + 1, y: y + height - tall, w: Math.max(1, w - 2), h: tall, label: `SSTable ${p.hasCells ? title(t) : `${t.n}, ${bytes(t.size)}`}, in L${level}, ${name(t.first)} … ${name(t.last)}${isCorrupt(t) ? ', corrupt' : ''}`, isFlushed: !level,
    kind: ['bar', `l${level}`, !p.hasCells && 'many', isOut && 'out', isInput && 'input', isCorrupt(t) && 'corrupt'].filter(Boolean).join(' '), content: p.hasCells ? p.s.trace ? undefined : caption(p, t) : w > 44 && tall > 13 ? html`${w > 90 && 'SSTable '}${t.n}` : undefined,
  });
  if (!p.hasCells) return;
  const seen = new Set();
  for (const v of t.list) {
    if (!seen.has(v.key)) cell(p, v, inside(p, level ? `L${level}` : t.n, y, height, edge(p)), `l${level}`, `SSTable ${t.n} of L${level}`, isOut, t.writer);
    seen.add(v.key);
  }
}

/** A table's name and size, in the widest gap between its entries. */
function caption(p, t) {
  if (isCorrupt(t) && !t.list.length) return html`<span data-css="left:0;right:0">corrupt</span>`;
  const places = [...new Set(t.list.map((v) => p.at(v.key)))].sort((a, b) => a - b);
  let from = 0, gap = 0;
  places.slice(1).forEach((x, i) => {
    if (x - places[i] - p.cell > gap) [from, gap] = [places[i] + p.cell, x - places[i] - p.cell];
  });
  return gap > 110 ? html`<span data-css="left:${from - places[0]}px;width:${gap}px">${title(t)}</span>` : undefined;
}

function disk(p) {
  const {s, u, step} = p, top = p.rows[0], flying = p.flush && p.hasCells && s.waiting[0]?.list.length ? 1 : 0, left = RUNS - s.levels[0].length - flying;
  for (let i = RUNS - left; i < p.runs; i++) {
    const words = i === RUNS - left && p.hasCells ? html`<span>${p.s.isManual ? 'auto-compact is off' : `${count(left, left === RUNS ? 'SSTable' : 'more SSTable')} until L0 is compacted`}</span>` : undefined;
    p.items.push({id: `free${i}`, x: p.left + 1, y: top + i * step, w: p.width - 2, h: step - 5, kind: 'bar free', content: words});
  }
  if (flying) {
    const list = s.waiting[0].list, places = list.map((v) => p.at(v.key)), x = Math.min(...places);
    p.items.push({id: `job${p.flush.job}`, what: {job: p.flush.job}, label: 'an SSTable that is being written', x: x + 1, y: top, w: Math.max(...places) + p.cell - x - 2, h: step - 5, kind: 'bar ghost'});
    for (const v of list) if (!list.some((other) => other.key === v.key && other.seq > v.seq)) cell(p, v, inside(p, null, top, step - 5, edge(p)), 'l0', 'an SSTable that is being written', false, p.flush.job);
  }
  s.levels[0].forEach((t, i) => bar(p, t, 0, top + (i + flying) * step, step - 5));
  for (const level of p.used) {
    const h = u * (level === BOTTOM && !p.hasCells ? 2 : 1) - 3, seen = p.hasColumns ? s.levels[level] : s.levels[level].filter((t) => p.at(t.hi) >= p.left && p.at(t.lo) <= p.right);
    if (!p.hasColumns && seen.length > p.width / BAR_MIN) profile(p, level, seen, h);
    else seen.forEach((t, i) => bar(p, t, level, p.rows[level], h, seen[i - 1], seen[i + 1]));
  }
}

/** Many tables as one shape, whose height shows how much data there is around a key. */
function profile(p, level, seen, height) {
  const y = p.rows[level], high = new Float32Array(Math.ceil(p.width / 2));
  for (const t of seen) {
    const [a, b] = p.span(t), end = Math.min(high.length - 1, Math.floor((b - p.left) / 2));
    for (let i = Math.max(0, Math.floor((a - p.left) / 2)); i <= end; i++) high[i] = Math.max(high[i], t.thick);
  }
  let path = `M${p.left} ${y + height}`;
  for (const part of high) path += `V${(y + height * (1 - part)).toFixed(1)}h2`;
  p.paths.push(html`<path class="depth" d="${path}V${y + height}z"/>`);
  p.items.push({id: `level${level}`, what: {level}, x: p.left, y, w: p.width, h: height, kind: 'whole', label: `level ${level}, ${count(seen.length, 'SSTable')}`});
}

function compaction(p) {
  const {merge, u} = p;
  if (!merge) return;
  const inputs = tables(p.s).filter((t) => merge.inputs.includes(t.n)), end = p.rows[p.output] + u * 2;
  if (!inputs.length) return;
  const y = p.rows[p.s.levels.findIndex((level) => level.includes(inputs[0]))];
  const a = Math.min(...inputs.map((t) => p.span(t)[0])), b = Math.max(...inputs.map((t) => p.span(t)[1]));
  if (!p.hasCells) {
    const done = merge.p === undefined ? a : Math.max(a, Math.min(b, p.at(merge.p))), isLate = b > p.left + p.width * .8, words = `${count(inputs.length, 'SSTable')} into L${merge.output}`;
    p.items.push({id: 'window', what: {job: merge.job}, x: a, y, w: b - a, h: end - y, kind: 'window', label: words}, {id: 'done', x: a, y, w: done - a, h: end - y, kind: 'done'});
    p.paths.push(html`<text x="${isLate ? a - 6 : b + 6}" text-anchor="${isLate ? 'end' : 'start'}" y="${p.rows[BOTTOM] - 12}">${a < p.left + 90 && isLate ? '' : words}</text>`);
    return;
  }
  const front = merge.upto === undefined ? a : p.at(merge.upto) + p.cell;
  p.items.push({id: 'output', what: {job: merge.job}, x: a + 1, y: p.rows[p.output] + u + 2, w: Math.max(4, front - a - 2), h: u - 3, kind: 'bar ghost', label: 'what the compaction has written'});
  for (const v of merge.kept) cell(p, v, inside(p, null, p.rows[p.output] + u + 2, u - 3, edge(p)), `l${p.output}`, 'an SSTable that is being written', false, merge.job);
  if (merge.upto !== undefined) p.items.push({id: 'front', x: front - 1, y: y - 6, w: 1.5, h: end - y + 6, kind: 'front'});
}

/** The log keeps the order of arrival: a strip for each file, newest on top. */
function logs(p) {
  const {s, slim} = p;
  // Each recovery begins a log; those that stayed empty make room for those that hold the memtable.
  s.logs.filter((log) => log === s.logs.at(-1) || log.frames?.length !== 0).reverse().slice(0, slim ? 2 : 3).forEach((log, i) => {
    const x = slim ? p.left + i * (p.width / 2 + 3) : 16, w = slim ? p.width / 2 - 3 : 212, y = slim ? p.logs : p.logs + i * 50, frames = log.frames ?? [], each = (w - 4) / Math.max(4, frames.length);
    p.items.push({id: `log${log.n}`, what: {log: log.n}, x, y, w, h: 28, kind: 'bar logbar', label: `WAL ${file(log.n, 'wal')}`});
    const safe = frames.filter((f) => f.synced).at(-1), state = !log.frames ? s.logs.length === 1 && count(entriesOf(s.mem), 'write') : !frames.length ? 'empty' : safe?.size ? `fsynced to 0x${(safe.at + safe.size).toString(16)}` : 'not fsynced';
    if (!slim) p.labels.push({id: `name of log ${log.n}`, note: `${file(log.n, 'wal')}${state ? `, ${state}` : ''}`, x: 16, y: y + 29});
    if (!log.frames || each < 3) p.items.push({id: `fill${log.n}`, x: x + 2, y: y + 2, w: Math.max(s.mem.size ? 3 : 0, (w - 4) * (i || !s.mem.full ? 1 : Math.min(1, s.mem.size / s.mem.full))), h: 24, kind: 'frame fill'});
    else frames.forEach((f, j) => p.items.push({
      id: `f${f.seq}`, what: {frame: f.seq}, x: x + 2 + j * each, y: y + 2, w: each - 1, h: 24, isFrame: true, label: `#${f.seq}: WAL frame of ${said(f)}`,
      kind: ['frame', isDeleted(f) && 'del', !f.synced && 'unsynced', s.replaying === f.seq && 'read'].filter(Boolean).join(' '), content: each > 24 ? html`${isDeleted(f) && html`<small>delete</small> `}${name(f.key)}` : undefined,
    }));
  });
}

// ── Heads ────────────────────────────────────────────────────────────────────────────────────────

/** What stands above the picture: keys, or where some of them are. */
export function heads(p, zoom) {
  if (p.hasColumns) return p.keys.map((key, i) => ({id: `key ${key}`, key, words: name(key), x: p.left + i * p.cell, w: p.cell}));
  const {samples} = p.s, shown = (some) => some.filter((it) => it.p >= zoom[0] && it.p <= zoom[1]);
  const prefixes = samples.length > 2 && prefixLabels(samples, zoom, p);
  if (prefixes) return prefixes;
  const ends = shown(samples).length > 2 ? [] : endKeys(p.s);
  if (shown(ends).length > 0 && shown(ends).length >= shown(samples).length) return keyLabels(shown(ends), zoom, p);
  if (!shown(samples).length) return gapLabels(samples.length ? samples : ends, zoom, p);
  // A sample may be only the start of a key.
  return keyLabels(shown(samples), zoom, p).map(({key, ...label}) => ({...label, prefix: key}));
}
