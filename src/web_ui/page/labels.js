// Labels the key axis with prefixes, or with single keys.
//
// Invariant: a label's tick stands at the position of its key.

import {name, partsOf, prefixName} from './words.js';

/** A prefix gets a label only if its keys take at least this many pixels. */
const LABEL_WIDTH_MIN = 56;

const KEY_SEPARATOR = /[/:|#]/;

/** @typedef {{key: string, p: number}} Sample A key, or the start of a key, and its place on the axis from 0 to 1. */
/** @typedef {{id: string, key?: string, prefix?: string, words: string, x: number, w: number, align: string}} AxisLabel The tick is on the side `align`. */
/** @typedef {{left: number, width: number, slim: boolean}} AxisPlan */

/**
 * Returns the start that two keys share, up to its last separator. It includes their keyspace.
 * @param {string} a
 * @param {string} b
 */
function sharedStart(a, b) {
  if (partsOf(a).keyspace !== partsOf(b).keyspace) return '';
  const start = a.length - partsOf(a).bytes.length;
  let end = start;
  for (let i = start; i < a.length && a[i] === b[i]; i++) if (KEY_SEPARATOR.test(a[i])) end = i + 1;
  return a.slice(0, end);
}

/** If the keys of a page share a start of this length, the list states it once. */
const SHARED_LENGTH_MIN = 12;

/**
 * Returns the start that sorted keys share, or nothing if it is too short to leave out of a list.
 * @param {string[]} keys
 */
export function longSharedStart(keys) {
  const start = keys.length > 1 ? sharedStart(keys[0], keys[keys.length - 1]) : '';
  return start.length >= SHARED_LENGTH_MIN ? start : '';
}

/**
 * Returns a key up to its first separator after `skipped` characters. Without a separator, that is the start that was skipped.
 * @param {string} key
 * @param {number} skipped
 */
function nextPrefix(key, skipped) {
  const start = Math.max(skipped, key.length - partsOf(key).bytes.length);
  return key.slice(0, start + key.slice(start).search(KEY_SEPARATOR) + 1);
}

/**
 * Returns the labels for the part of the axis that is shown, or null if prefixes do not describe most of it.
 * @param {Sample[]} samples The samples in key order.
 * @param {number[]} zoom The start and the end of the part that is shown.
 * @param {AxisPlan} plan
 * @returns {AxisLabel[] | null}
 */
export function prefixLabels(samples, [from, to], {left, width}) {
  const shown = samples.filter((_, i) => (samples[i + 1]?.p ?? 1) >= from && (samples[i - 1]?.p ?? 0) <= to);
  const shared = sharedStart(shown[0].key, shown[shown.length - 1].key);
  const xOf = (/** @type {number} */ p) => left + width * Math.max(0, Math.min(1, (p - from) / (to - from)));
  const wordsOf = (/** @type {string} */ key) => (partsOf(shared).bytes.length > 7 ? `…${prefixName(key.slice(shared.length))}` : prefixName(key));

  /** @type {{prefix: string, first: string, last: string, lo: number, hi: number}[]} */
  const runs = [];
  shown.forEach(({key, p}) => {
    const prefix = nextPrefix(key, shared.length), run = runs.at(-1);
    if (run?.prefix === prefix) Object.assign(run, {last: key, hi: p});
    else runs.push({prefix, first: key, last: key, lo: p, hi: p});
  });
  const wide = runs.filter((run) => run.prefix !== shared && xOf(run.hi) - xOf(run.lo) >= LABEL_WIDTH_MIN);
  if (wide.reduce((sum, run) => sum + xOf(run.hi) - xOf(run.lo), 0) <= width / 2) return null;
  return wide.map((run, i) => {
    const prefix = sharedStart(run.first, run.last);
    return {id: `axis ${i}`, prefix, words: wordsOf(prefix), x: xOf(run.lo), w: xOf(run.hi) - xOf(run.lo) - 4, align: 'left'};
  });
}

/**
 * Returns the length of a common prefix that would leave no room for the rest of the keys, or 0 if it is short.
 * @param {string} a
 * @param {string} b
 */
function alike(a, b) {
  let same = Math.max(0, [...a].findIndex((c, i) => c !== b[i]));
  while (same > 0 && (/[\x80-\xbf]/.test(a[same]) || /[\x80-\xbf]/.test(b[same] ?? ''))) same--; // not within a letter
  return name(a.slice(0, same)).length > 7 ? same - 1 : 0;
}

/**
 * Returns the label for a part of the axis in which no key is known. It names the nearest keys outside that part.
 * @param {Sample[]} known The samples in key order.
 * @param {number[]} zoom The start and the end of the part that is shown.
 * @param {AxisPlan} plan
 * @returns {AxisLabel[]}
 */
export function gapLabels(known, [from, to], {left, width}) {
  const before = known.findLast(({p}) => p < from), after = known.find(({p}) => p > to);
  if (!before || !after) return [];
  const words = `between ${name(before.key)} and ${name(after.key)}`;
  return [{id: 'axis 0', prefix: sharedStart(before.key, after.key), words, x: left, w: width, align: 'center'}];
}

/**
 * Returns labels for the first key, the last key, and a few keys between them.
 * @param {Sample[]} shown The samples in the part of the axis that is shown, in key order. There is at least one.
 * @param {number[]} zoom The start and the end of that part.
 * @param {AxisPlan} plan
 * @returns {AxisLabel[]}
 */
export function keyLabels(shown, [from, to], {left, width, slim}) {
  const ticks = shown.map(({key, p}) => ({key, x: width * (p - from) / (to - from)}));
  const last = ticks[ticks.length - 1], room = width / (slim ? 3 : 5);

  // A label lies to the right of its tick. Only the last one may lie to the left, so it needs room there.
  const isLastTurned = width - last.x < room, end = isLastTurned ? last.x - room / 2 : last.x;
  const chosen = [];
  let free = 0;
  for (const tick of ticks) {
    if (tick.x < free || tick.x + room / 2 > end || tick.key === last.key) continue;
    chosen.push(tick);
    free = tick.x + room;
  }

  const [a, b] = [(chosen[0] ?? last).key, last.key].map(partsOf);
  const same = a.keyspace === b.keyspace ? alike(a.bytes, b.bytes) : 0;
  const lastStart = isLastTurned ? Math.max(last.x - room, ((chosen.at(-1)?.x ?? -last.x) + last.x) / 2) : last.x;
  return [...chosen, last].map((tick, i) => {
    const isLast = tick === last, x = isLast ? lastStart : tick.x;
    const w = isLast ? isLastTurned ? last.x - x : room : Math.min(room, lastStart - x) - 4;
    const words = same ? `…${name(partsOf(tick.key).bytes.slice(same))}` : name(tick.key);
    return {id: `axis ${i}`, key: tick.key, words, x: left + x, w, align: isLast && isLastTurned ? 'right' : 'left'};
  });
}
