// Converts bytes to text and back, with the escapes of `--enc escape`. Bytes are a string with one character per byte.
//
// Invariant: `unescape(escape(bytes))` returns the bytes. A page has no quotes or columns around a key, so `escape` also writes
// as `\xNN` what only a page would hide: spaces at the ends, repeated spaces and all invisible characters.

/** The text that stands for no bytes. */
const EMPTY = '""';

/** One character in UTF-8 that has several bytes. Overlong forms and surrogates are not valid. */
const MULTIBYTE = [
  '[\xc2-\xdf][\x80-\xbf]',
  '\xe0[\xa0-\xbf][\x80-\xbf]',
  '\xed[\x80-\x9f][\x80-\xbf]',
  '[\xe1-\xec\xee\xef][\x80-\xbf]{2}',
  '\xf0[\x90-\xbf][\x80-\xbf]{2}',
  '[\xf1-\xf3][\x80-\xbf]{3}',
  '\xf4[\x80-\x8f][\x80-\xbf]{2}',
].join('|');
const TEXT_OR_BYTE = new RegExp(`((?:[\0-\x7f]|${MULTIBYTE})+)|[^]`, 'g');

/** The backslash, controls, blanks other than a single space, and characters that are drawn as nothing or as an error. */
const HIDDEN = /[\\\p{C}\p{Default_Ignorable_Code_Point}\u2800\ufffd]|(?! )\p{Z}|(?<= ) /gu;

/** Characters beyond ASCII, with the character that they may combine with. */
const COMBINING = /\p{ASCII}?\P{ASCII}+/gu;

/** @type {Record<string, string>} */
const SHORT_ESCAPES = {'\\': '\\\\', '\t': '\\t', '\n': '\\n'};

/** @type {Record<string, string>} */
const SHORT_BYTES = {'\\': '\\', t: '\t', n: '\n', r: '\r', 0: '\0'};

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', {ignoreBOM: true});

/** @param {Uint8Array} array */
export const ofArray = (array) => Array.from(array, (byte) => String.fromCharCode(byte)).join('');

/** @param {string} bytes */
export const toArray = (bytes) => Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));

/** @param {string} text */
export const ofText = (text) => ofArray(encoder.encode(text));

/** @param {string} bytes */
export const toText = (bytes) => decoder.decode(toArray(bytes));

/** @param {string} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`).join('');

/** @param {string} text */
function escapeText(text) {
  const visible = text.replace(HIDDEN, (character) => SHORT_ESCAPES[character] ?? hex(ofText(character)));
  // A letter and its accent look like the composed letter, so only the composed form stays readable.
  return visible.replace(COMBINING, (run) => (run.normalize() === run ? run : ofText(run).replace(/[\x80-\xff]/g, hex)));
}

/**
 * Returns the text that stands for these bytes.
 * @param {string} bytes
 */
export function escape(bytes) {
  if (bytes === '') return EMPTY;
  if (bytes === EMPTY) return hex(bytes);
  const text = bytes.replace(TEXT_OR_BYTE, (byte, run) => (run ? escapeText(toText(run)) : hex(byte)));
  return text.replace(/^ | $/g, hex);
}

/**
 * Returns the bytes that a typed text stands for. Throws an error if a backslash starts no escape.
 * @param {string} text
 */
export function unescape(text) {
  if (text === EMPTY) return '';
  return ofText(text).replace(/\\(?:x([0-9a-fA-F]{2})|([\\tnr0]))?/g, (_, digits, letter) => {
    if (digits) return String.fromCharCode(parseInt(digits, 16));
    if (letter) return SHORT_BYTES[letter];
    throw new Error('a backslash must start one of the escapes \\\\, \\t, \\n, \\r, \\0 and \\xNN; type \\\\ for a backslash itself');
  });
}
