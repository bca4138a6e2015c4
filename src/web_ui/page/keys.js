// The keyspace selector, and the list of keys with a prefix.

import {escape, ofText} from './escape.js';
import {longSharedStart} from './labels.js';
import {store} from './store.js';
import {keyHeading, linkTo} from './values.js';
import {fill, html, inKeyspace, keyIn, name, prefixName, wholeName} from './words.js';

/** The number of keys on a page of the list. */
const PAGE_KEYS = 50;

/** The number of bytes that the list shows of each value. */
const PREVIEW_SIZE = 80;

/**
 * @typedef {object} KeyQuery
 * @property {string} keyspace The name of the keyspace.
 * @property {string} prefix The bytes with which the keys begin.
 * @property {string[]} ends The last key of each earlier page.
 */

/** @typedef {{words: string, isValue: boolean, expiresMs?: number | null}} Preview The start of a value, or the reason why there is none. */
/** @typedef {KeyQuery & {keys: string[], previews: Preview[], hasMore: boolean, expiresMs: number, failure?: string}} KeyPage `expiresMs` is the earliest expiry time. */

/** Lets the user choose a keyspace, or name a new keyspace that the next put creates. */
export class KeyspaceSelector {
  /** @type {Record<string, string> | null} */
  #shown = null;

  /**
   * @param {HTMLSelectElement} select
   * @param {HTMLInputElement} input The field for a new name.
   * @param {boolean} canCreate
   */
  constructor(select, input, canCreate) {
    this.select = select;
    this.input = input;
    this.canCreate = canCreate;
    select.onchange = () => {
      input.hidden = select.value !== '';
      if (!input.hidden) input.focus();
    };
  }

  /** The name of the selected keyspace. It is empty while a new keyspace has no name yet. */
  get name() { return this.select.value || this.input.value; }

  /**
   * Offers these keyspaces, and keeps the selection if it is among them.
   * @param {Record<string, string>} keyspaces The name for each keyspace number.
   */
  show(keyspaces) {
    if (keyspaces === this.#shown) return;
    this.#shown = keyspaces;
    const selected = this.name, names = ['default', ...Object.values(keyspaces).sort()];
    const options = names.map((it) => html`<option value="${it}">${escape(ofText(it))}</option>`);
    fill(this.select, html`${options}${this.canCreate && html`<option value="">New keyspace …</option>`}`);
    this.select.value = names.includes(selected) ? selected : this.input.hidden ? 'default' : '';
    this.input.hidden = this.select.value !== '';
    if (this.input.hidden) this.input.value = '';
  }
}

/**
 * Reads the start of a value. A listing would send whole values, however large they are.
 * @param {string} key
 * @returns {Promise<Preview>}
 */
async function preview(key) {
  try {
    const value = await store.value(key, PREVIEW_SIZE);
    if (!value) return {words: 'absent by now', isValue: false, expiresMs: 0};
    return {words: escape(value.bytes) + (value.isWhole ? '' : '…'), isValue: true, expiresMs: value.expiresMs};
  } catch {
    return {words: 'cannot be read here', isValue: false};
  }
}

/**
 * Reads one page of keys from the store.
 * @param {KeyQuery} query
 * @returns {Promise<KeyPage>}
 */
export async function readKeys({keyspace, prefix, ends}) {
  // One extra key shows whether another page follows.
  /** @type {object[]} */
  const entries = await store.list(keyspace, prefix, ends.at(-1), PAGE_KEYS + 1);
  const keys = entries.slice(0, PAGE_KEYS).map((it) => keyIn(it));
  const previews = await Promise.all(keys.map((key) => preview(inKeyspace(keyspace, key))));
  const expiresMs = Math.min(...previews.map((it) => it.expiresMs ?? Infinity));
  return {keyspace, prefix, ends, keys, previews, hasMore: entries.length > PAGE_KEYS, expiresMs};
}

/**
 * Returns the query for the next or the previous page.
 * @param {KeyPage} page
 * @param {string} direction `next` or `previous`.
 * @returns {KeyQuery}
 */
export function turned({keyspace, prefix, ends, keys}, direction) {
  return {keyspace, prefix, ends: direction === 'next' ? [...ends, ...keys.slice(-1)] : ends.slice(0, -1)};
}

/**
 * Returns the panel for a page of keys.
 * @param {KeyPage} page
 */
export function keysPage({keyspace, prefix, ends, keys, previews, hasMore, failure}) {
  const heading = html`<h2>Keys in ${escape(ofText(keyspace))}</h2>`;
  if (failure) return html`${heading}<p class="plain">The keys cannot be read: ${failure}.</p>`;

  const before = ends.length * PAGE_KEYS, matching = prefix && ` that begin with "${name(prefix)}"`;
  const range = `${(before + 1).toLocaleString('en')} to ${(before + keys.length).toLocaleString('en')}`;
  const plain = keys.length ? `These are numbers ${range} of the keys${matching}. Click a key to watch its get, or a value to open it.` : `This keyspace has no ${before ? 'more ' : ''}keys${matching}.`;
  const shared = longSharedStart(keys);
  const rows = keys.map((key, i) => {
    const whole = inKeyspace(keyspace, key);
    const words = shared ? `…${prefixName(key.slice(shared.length))}` : name(key);
    const value = previews[i].isValue ? previews[i].words : html`<i>${previews[i].words}</i>`;
    // An attribute cannot hold every byte, so the key is percent-encoded.
    return html`<div><button data-get="${encodeURIComponent(whole)}" title="${wholeName(key)}">${words}</button><a href="${linkTo(whole)}">${value}</a></div>`;
  });
  return html`${heading}<p class="plain">${plain}</p>
    <p>${before > 0 && html`<button data-turn="previous">Previous</button> `}${hasMore && html`<button data-turn="next">Next</button>`}</p>
    ${shared && html`<p class="dim shared">… stands for ${keyHeading(shared)}</p>`}<div class="rows" id="keys">${rows}</div>`;
}
