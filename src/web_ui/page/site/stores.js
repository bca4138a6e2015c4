// What the page has to know of a store before it shows it, and a search through many of them, as in a browser's profile.

import {collect} from './engine.js';
import {VIEWS, beach, go} from './views.js';
import {bytes, count, fill, html} from '../words.js';

/** A search counts up to so many versions in a keyspace. */
const COUNTED_MAX = 100;

async function learn(store) {
  const ask = async (...words) => (store.isStore ? (await collect(store.files, beach(store, words)).ended).lines : []);
  const told = (await ask('keyspaces', '--json')).map((line) => JSON.parse(line));
  store.keyspaces = told.filter((it) => it.t === 'keyspace').map((it) => it.name);
  // Only a command that could open the store has a summary.
  store.engine = told.filter((it) => it.t === 'summary').map((it) => it.engine ?? 'beachdb')[0];
  // `--records` prints a count only for an IndexedDB, whatever its folder is named.
  store.isIndexedDb = store.engine === 'leveldb' && (await ask('scan', '--records', '--limit', '0', '--count')).length > 0;
  const hasPrefix = async (prefix) => store.engine === 'leveldb' && (await ask('scan', '--prefix', prefix, '--limit', '1', '--count'))[0] === '1';
  const isBrowsers = store.isIndexedDb || /(Local|Session) Storage|indexeddb/i.test(store.dir) || await hasPrefix('META:');
  return {decode: isBrowsers ? 'chromium' : '', keyspace: store.keyspaces.includes('default') ? '' : store.keyspaces[0] ?? ''};
}

/** Gives a store its `keyspaces` and its `engine`, and returns the settings to show it with. */
export const describe = (store) => (store.settings ??= learn(store));

const row = (store, to, words) => html`<li>${go(to, `${store.dir}${to.keyspace ? `, keyspace ${to.keyspace}` : ''}`)}<span>${words}</span></li>`;

/** Lists the stores, the largest first. */
export function list(section, stores) {
  const order = [...stores.keys()].sort((a, b) => stores[b].size - stores[a].size);
  section.querySelector('h2').textContent = `${count(stores.length, 'store')} among these files`;
  section.querySelector('[role=status]').textContent = '';
  fill(section.querySelector('ol'), html`${order.map((store) => row(stores[store], {store}, bytes(stores[store].size)))}`);
}

let searching = null;

export function stopSearch() {
  if (!searching) return;
  searching.job?.stop();
  searching.tell('The search was stopped before its end.');
  searching = null;
}

/** Lists the stores in which a version of a key has this text, and those that could not be searched to their end. */
export async function search(section, stores, has) {
  stopSearch();
  if (!has) return list(section, stores);
  const mine = searching = {tell: (words) => { section.querySelector('[role=status]').textContent = words; }}, rows = [];
  let hits = 0;
  for (const [index, store] of stores.entries()) {
    mine.tell(`Searching ${index + 1} of ${stores.length} …`);
    fill(section.querySelector('ol'), html`${rows}`);
    const settings = await describe(store), names = store.keyspaces.filter((it) => it !== 'default');
    for (const keyspace of ['', ...names]) {
      if (mine !== searching) return;
      mine.job = collect(store.inputs, VIEWS.find.ask(store, {...settings, keyspace}).line, {has, columns: store.isIndexedDb ? 6 : 4, take: COUNTED_MAX});
      const {lines, status} = await mine.job.ended, isWhole = status === 0 || status === 1;
      if (mine !== searching) return;
      const words = [lines.length > 0 && `${count(lines.length, 'version')}${lines.length === COUNTED_MAX ? ' or more' : ''}`, !isWhole && 'not all of it could be read'].filter(Boolean).join('; ');
      if (words) rows[lines.length ? 'unshift' : 'push'](row(store, {store: index, view: 'find', keyspace, has}, words));
      hits += lines.length;
    }
  }
  searching = null;
  if (rows.length) fill(section.querySelector('ol'), html`${rows}`);
  else list(section, stores);
  mine.tell(hits ? 'Found here:' : 'It is in none of them. Try a shorter word; data that a program has encrypted or compressed cannot be searched.');
}
