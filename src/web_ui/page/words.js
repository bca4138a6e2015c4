// Formats text, numbers and keys for people. What comes from a store is escaped, so it is never run.

import {escape, ofText} from './escape.js';

export const raw = (text) => ({raw: text});

const escaped = (text) => String(text).replace(/[&<>"']/g, (c) => `&#${c.charCodeAt(0)};`);
const part = (value) => value?.raw ?? (value === undefined || value === null || value === false ? '' : escaped(value));

/** Builds HTML from a template, and escapes each value that is not HTML already. */
export const html = (parts, ...values) =>
  raw(parts.reduce((all, text, i) => all + [values[i - 1]].flat(2).map(part).join('') + text));

/** Sets an element's HTML if it has changed. */
export function fill(element, content) {
  if (element.content !== content.raw) element.innerHTML = element.content = content.raw;
}

/** Has the browser save a file. */
export function download(blob, name) {
  const link = Object.assign(document.createElement('a'), {href: URL.createObjectURL(blob), download: name});
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** A byte beside its digits. */
export const letter = (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '·');

/** Shortens an escaped text to at most `max` characters, without splitting a character or an escape. */
export function cut(words, max) {
  if (words.length <= max) return words;
  let kept = '';
  for (const [unit] of words.matchAll(/\\x..|\\.|./gsu)) {
    if (kept.length + unit.length >= max) break;
    kept += unit;
  }
  return `${kept}…`;
}

export const count = (n, one, many = `${one}s`) => `${n.toLocaleString('en')} ${n === 1 ? one : many}`;

export function bytes(n) {
  let unit = 0;
  for (; n >= 1024 && unit < 4; unit++) n /= 1024;
  return `${unit && n < 100 ? n.toFixed(1) : Math.round(n)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][unit]}`;
}

/** How full something is. */
export const percent = (part, whole) => (part > 0 && part < whole / 200 ? '<1 %' : `${Math.round(100 * part / whole)} %`);

export const time = (us) =>
  // A browser's clock is no finer.
  us === 0 ? '<0.1 ms' : us < 1000 ? `${us.toFixed(us < 100 ? 1 : 0)} µs` : us < 1e6 ? `${(us / 1000).toFixed(1)} ms` : `${(us / 1e6).toFixed(1)} s`;

export const file = (n, kind = 'sst') => `${String(n).padStart(6, '0')}.${kind}`;

// ── Keys ─────────────────────────────────────────────────────────────────────────────────────────
// A key is a string with one character per byte, so that keys sort here as they do in the store.
// Outside the default keyspace, it begins with the keyspace between two marks: its number (#2) if the key comes from
// an event, and its name if the key was typed or listed.

const MARK = '\u0100';

/** Pads the number of a keyspace, so that keys sort as they are stored: `#10` comes after `#2`. */
const sortable = (keyspace) => keyspace.replace(/^#(\d+)$/, (_, number) => `#${number.padStart(10, '0')}`);

/** The bytes in an object's field of this name, or in `…_b64` if they are not text; null if it has neither. */
export function bytesIn(object, name) {
  const text = object[name] ?? null, base64 = object[`${name}_b64`];
  return text !== null ? ofText(text) : base64 === undefined ? null : atob(base64);
}

/** The key in an object's field of this name, or in `…_b64` if it is not text. */
export function keyIn(object, name = 'key') {
  const key = bytesIn(object, name) ?? '';
  return object.keyspace ? MARK + sortable(object.keyspace) + MARK + key : key;
}

/** The end of the range that an object deletes, or null; an empty end is the end of the keyspace. */
export function endIn({keyspace, to, to_b64}) {
  if (to === undefined && to_b64 === undefined) return null;
  return to === '' ? (keyspace ? `${MARK}${sortable(keyspace)}\u0101` : MARK) : keyIn({keyspace, to, to_b64}, 'to');
}

/** The keyspace and the bytes of a key. */
export function partsOf(key) {
  const end = key.lastIndexOf(MARK); // a name may contain the mark, but bytes cannot
  return end > 0 ? {keyspace: key.slice(1, end).replace(/^#0+(?=\d+$)/, '#'), bytes: key.slice(end + 1)} : {keyspace: null, bytes: key};
}

/** Whether a key is one of the store's own, like those that name keyspaces. */
export const isInternal = (key) => partsOf(key).keyspace === '#1';

const shown = new Map();
let names = {};

/** Sets the names that are shown for keyspace numbers, such as `{'#2': 'users'}`. */
export function useNames(keyspaces) {
  if (keyspaces !== names) shown.clear();
  names = keyspaces;
}

/** The name of a keyspace, or its number if the name is unknown. */
export const keyspaceName = (keyspace) => (keyspace === '#1' ? 'internal' : keyspace[0] === '#' && names[keyspace] || keyspace);

/** A whole key for display. Typing its bytes as they are shown reaches this key. */
export function wholeName(key) {
  const {keyspace, bytes} = partsOf(key);
  // A key in the default keyspace must not look as if it had another.
  return keyspace === null ? escape(bytes).replace(/^\[(?=.*\] )/, '\\x5b') : `[${escape(ofText(keyspaceName(keyspace)))}] ${escape(bytes)}`;
}

/** A key for display, shortened if it is long. */
export function name(key) {
  if (shown.has(key)) return shown.get(key);
  const words = cut(wholeName(key), partsOf(key).keyspace === null ? 60 : 90);
  if (shown.size > 5000) shown.clear();
  shown.set(key, words);
  return words;
}

/** The name of a prefix. The prefix of a whole keyspace has no bytes, but it is not the empty key. */
export const prefixName = (prefix) => (partsOf(prefix).bytes === '' ? name(prefix).slice(0, -2) : name(prefix));

/** Percent-encodes the bytes of a key. */
export const percentEncoded = (bytes) => bytes.replace(/[^A-Za-z0-9_-]/g, (c) => `%${c.charCodeAt(0).toString(16).padStart(2, '0')}`);

/** The URL of a key below a path. */
export function addressOf(path, key, query = '') {
  const {keyspace, bytes} = partsOf(key);
  if (bytes === '.' || bytes === '..') throw new Error(`a browser removes the key "${bytes}" from a URL, so the page sent nothing; use the command line for this key`);
  const escapes = percentEncoded(bytes);
  const words = [keyspace !== null && `in=${encodeURIComponent(isInternal(key) ? keyspace : keyspaceName(keyspace))}`, query].filter(Boolean).join('&');
  return `${path}/${escapes}${words && `?${words}`}`;
}

/** The key with these bytes in the keyspace with this name. */
export const inKeyspace = (keyspace, bytes) => (keyspace === 'default' ? bytes : MARK + sortable(keyspace) + MARK + bytes);
