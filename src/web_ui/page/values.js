// The panel for a key's value, and the address that opens it.

import {escape, toText} from './escape.js';
import {bytes, count, cut, html, inKeyspace, keyspaceName, partsOf, percentEncoded, wholeName} from './words.js';

/**
 * @typedef {object} ShownValue
 * @property {string} bytes The value, or its beginning.
 * @property {boolean} isWhole
 * @property {number | null} size The size in bytes, if it is known.
 * @property {number | null} expiresMs The expiry time, if the key has a TTL.
 */

/** A longer key would push the rest of a panel out of view. */
const HEADING_LENGTH_MAX = 100;

/**
 * Returns a key for the top of a panel.
 * @param {string} key
 */
export const keyHeading = (key) => cut(wholeName(key), HEADING_LENGTH_MAX);

/**
 * Returns the whole key for the end of a panel, if its heading is shortened.
 * @param {string} key
 */
export const wholeKey = (key) => keyHeading(key) !== wholeName(key) && html`<h3>The whole key</h3><p class="shared">${wholeName(key)}</p>`;

/**
 * Returns the fragment of the address that shows a key's value.
 * @param {string} key
 */
export function linkTo(key) {
  const parts = partsOf(key);
  const keyspace = parts.keyspace === null ? '' : `in=${encodeURIComponent(keyspaceName(parts.keyspace))}&`;
  return `#${keyspace}key=${percentEncoded(parts.bytes).replace(/%2f/g, '/').replace(/%3a/g, ':')}`;
}

/**
 * Returns the key that the fragment of an address names, or null.
 * @param {string} fragment
 */
export function linkedKey(fragment) {
  const match = /^#(?:in=([^&]*)&)?key=(.*)$/.exec(fragment);
  if (!match) return null;
  const key = match[2].replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  return inKeyspace(new URLSearchParams(`in=${match[1] ?? 'default'}`).get('in'), key);
}

/**
 * Indents a JSON object or array. Numbers and strings keep their spelling, and any other text stays as it is.
 * @param {string} text
 */
export function indentedJson(text) {
  try {
    if (typeof JSON.parse(text) !== 'object') return text;
  } catch {
    return text;
  }
  let depth = 0;
  const newLine = () => `\n${'  '.repeat(Math.min(depth, 20))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|[{[]\s*[}\]]|\s+|[{}[\],:]/g, (token) => {
    if (token[0] === '"') return token;
    if (token.length > 1 || !token.trim()) return token.replace(/\s/g, '');
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    return token === ':' ? ': ' : token === '}' || token === ']' ? newLine() + token : token + newLine();
  });
}

/**
 * Describes the time that is left until a key expires.
 * @param {number | null} expiresMs
 */
function ttlText(expiresMs) {
  if (expiresMs === null) return 'none';
  const seconds = Math.max(0, Math.round((expiresMs - Date.now()) / 1000));
  /** @type {[number, string][]} */
  const units = [[86400, 'day'], [3600, 'hour'], [60, 'minute']];
  const [length, unit] = units.find(([it]) => seconds >= 2 * it) ?? [1, 'second'];
  const end = new Date(expiresMs);
  return `${count(Math.round(seconds / length), unit)}${Number.isNaN(+end) ? '' : `, until ${end.toISOString().replace(/T(.*)\..*/, ' $1 UTC')}`}`;
}

/**
 * Returns the panel for a key's value.
 * @param {{key: string, value: ShownValue | null, failure?: string}} shown The value is null if the key is absent or the read failed.
 */
export function valuePage({key, value, failure}) {
  const heading = html`<h2>${keyHeading(key)}</h2>`;
  if (failure) return html`${heading}<p class="plain">The value cannot be read: ${failure}.</p>${wholeKey(key)}`;
  if (!value) return html`${heading}<p class="plain">This key is absent.</p>${wholeKey(key)}`;

  const {isWhole, size, expiresMs} = value;
  const exact = size !== null && size >= 1024 && ` (${count(size, 'byte')})`;
  const lines = escape(value.bytes).replace(/\\./g, (it) => (it === '\\n' ? '\\n\n' : it));
  // Indenting hides the value's own spaces, so the stored bytes are shown too.
  const text = toText(value.bytes);
  const indented = isWhole ? indentedJson(text) : text;
  const json = indented !== text && !text.includes('\ufffd') && html`<h3>As indented JSON</h3><p class="value">${indented}</p><h3>As stored</h3>`;
  return html`${heading}<dl>${size !== null && html`<dt>size</dt><dd>${bytes(size)}${exact}</dd>`}<dt>TTL</dt><dd>${ttlText(expiresMs)}</dd></dl>
    ${json}<p class="value">${lines}${!isWhole && ' …'}</p><p><a href="${linkTo(key)}">Link to this key</a></p>${wholeKey(key)}`;
}
