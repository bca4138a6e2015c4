// Explains what a read of a key returns, from the entries that the page knows. It searches them in the engine's order.

import {isDeleted, isExpired} from './state.js';
import {file} from './words.js';

/** @typedef {import('./lesson_steps.js').StoreState} StoreState */
/** @typedef {{key: string, to: string | null, value: string | null, seq: number, expiresMs?: number, synced?: boolean}} Entry */
/** @typedef {{first: string, last: string}} KeyRange */
/** @typedef {{where: string, n?: number, list: Entry[] | null, corrupt?: KeyRange[]}} Place A memtable or an SSTable. */

const UNREPLAYED = 'WAL, not replayed yet';

/**
 * Returns the memtables and SSTables in the order in which a read searches them.
 * @param {StoreState} s
 * @returns {Place[]}
 */
function places(s) {
  const waiting = s.waiting.toReversed().map((/** @type {Place} */ memtable) => ({...memtable, where: 'immutable memtable'}));
  const levels = s.levels.map((/** @type {Place[]} */ tables, /** @type {number} */ level) => tables.map((table) => ({...table, where: `L${level}, SSTable ${table.n}`})));
  return [{where: UNREPLAYED, list: unreplayed(s)}, {...s.mem, where: 'memtable'}, ...waiting, ...levels.flat()];
}

/**
 * Returns the durable writes that are only in the WAL, between a kill and the end of its replay.
 * @param {StoreState} s
 * @returns {Entry[]}
 */
function unreplayed(s) {
  if (!s.down) return [];
  const replayed = new Set(s.mem.list.map((/** @type {Entry} */ entry) => entry.seq));
  /** @type {Entry[]} */
  const frames = s.logs.flatMap((/** @type {{frames: Entry[] | null}} */ log) => log.frames ?? []);
  return frames.filter((frame) => frame.synced && !replayed.has(frame.seq));
}

/**
 * Returns the first SSTable with a corrupt part that a read of this key can reach.
 * @param {Place[]} searched
 * @param {string} key
 */
function corruptOnPath(searched, key) {
  for (const place of searched) {
    if (place.corrupt?.some(({first, last}) => first <= key && key <= last)) return place;
    if (place.list?.some((entry) => entry.key === key && !entry.to)) return undefined;
  }
  return undefined;
}

/**
 * Returns a sentence about a read of the key, and the key's versions with what the read makes of each.
 * @param {StoreState} s
 * @param {string} key
 */
export function explainRead(s, key) {
  const searched = places(s);
  const found = searched.flatMap(({where, list}) => (list ?? []).filter((entry) => entry.key === key).map((entry) => ({...entry, where})));
  found.sort((a, b) => b.seq - a.seq);
  // A range delete is listed under its first key, but it is no version of that key.
  const top = found.find((entry) => !entry.to);
  const result = (/** @type {string} */ sentence, /** @type {string} */ topFate, otherFate = 'hidden') => ({
    sentence,
    versions: found.map((version) => ({...version, fate: version.to ? '' : version === top ? topFate : otherFate})),
  });

  const corrupt = corruptOnPath(searched, key);
  if (corrupt) {
    const cause = `SSTable ${file(corrupt.n)} is corrupt, and may hold the newest version of this key.`;
    return result(`${cause} A read fails if it needs the corrupt part. Get the key to find out.`, 'uncertain', 'uncertain');
  }
  if (found.length === 0) return result('No version of this key is left.', '');
  const ranges = searched.flatMap(({list}) => list ?? []).filter((entry) => entry.to && entry.key <= key && key < entry.to);
  if (!top || ranges.some((range) => range.seq > top.seq)) return result('Deleted, with a whole range of keys: a read returns none of its versions.', 'hidden');
  if (isDeleted(top)) return result('Deleted: the newest version is a tombstone, which hides everything below it.', 'found');
  if (isExpired(s, top)) return result('Expired: the TTL of the newest version has ended, so a read returns nothing.', 'expired');
  if (top.where === UNREPLAYED) return result(`The newest version, ${top.value}, is safe in the WAL. A read returns it once the WAL is replayed.`, 'awaits replay');

  const count = found.filter((entry) => !entry.to).length;
  if (count === 1) return result(`A read returns ${top.value}. No other version of the key is left.`, 'returned');
  return result(`A read returns ${top.value}, the newest of ${count} versions. The others wait for a compaction to drop them.`, 'returned');
}
