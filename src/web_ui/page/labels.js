// Labels the key axis with the prefixes of the keys that the server has sampled.

import {partsOf, prefixName} from './words.js';

/** A prefix gets a label only if its keys take at least this many pixels. */
const LABEL_WIDTH_MIN = 56;

const KEY_SEPARATOR = /[/:|#]/;

/** @typedef {{key: string, p: number}} Sample A key, or the start of a key, and its place on the axis from 0 to 1. */
/** @typedef {{id: string, prefix: string, words: string, x: number, w: number, align: string}} AxisLabel */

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
 * Returns the labels for the part of the axis that is shown.
 * @param {Sample[]} samples The samples in key order.
 * @param {number[]} zoom The start and the end of the part that is shown.
 * @param {{left: number, width: number, slim: boolean}} plan
 * @returns {AxisLabel[]}
 */
export function prefixLabels(samples, [from, to], {left, width, slim}) {
  const shown = samples.filter((_, i) => (samples[i + 1]?.p ?? 1) >= from && (samples[i - 1]?.p ?? 0) <= to);
  const shared = sharedStart(shown[0].key, shown[shown.length - 1].key);
  const xOf = (/** @type {number} */ p) => left + width * Math.max(0, Math.min(1, (p - from) / (to - from)));
  const wordsOf = (/** @type {string} */ key) => (partsOf(shared).bytes.length > 7 ? `…${prefixName(key.slice(shared.length))}` : prefixName(key));

  /** @type {{prefix: string, first: string, last: string, lo: number, hi: number}[]} */
  const runs = [];
  shown.forEach(({key, p}, i) => {
    const prefix = nextPrefix(key, shared.length), run = runs.at(-1);
    // A sample ends the data that it stands for.
    if (run?.prefix === prefix) Object.assign(run, {last: key, hi: p});
    else runs.push({prefix, first: key, last: key, lo: shown[i - 1]?.p ?? 0, hi: p});
  });
  const wide = runs.filter((run) => run.prefix !== shared && xOf(run.hi) - xOf(run.lo) >= LABEL_WIDTH_MIN);
  if (wide.reduce((sum, run) => sum + xOf(run.hi) - xOf(run.lo), 0) > width / 2) {
    return wide.map((run, i) => {
      const prefix = run.first === run.last ? run.prefix : sharedStart(run.first, run.last);
      return {id: `axis ${i}`, prefix, words: wordsOf(prefix), x: xOf(run.lo), w: xOf(run.hi) - xOf(run.lo) - 4, align: 'left'};
    });
  }

  // No prefix stands out, so keys at even distances are shown.
  const count = slim ? 3 : 5;
  const keys = Array.from({length: count}, (_, i) => (shown.find((it) => it.p >= from + (to - from) * i / count) ?? shown[shown.length - 1]).key);
  const labels = keys.map((key, i) => ({id: `axis ${i}`, prefix: key, words: wordsOf(key), x: left + width * i / count, w: width / count - 4, align: 'left'}));
  return labels.filter((_, i) => keys[i] !== keys[i - 1]);
}
