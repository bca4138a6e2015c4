// The page that looks into somebody's own files: what is chosen, and the command that answers it.

import {ROW, showBytes, stopBytes} from './bytes.js';
import {practiceStore, run} from './engine.js';
import {chosen, dropped, nameOf, storesIn, toolOf} from './given.js';
import {save} from './saving.js';
import {VIEWS, beach, go, lineOf} from './views.js';
import {bytes, count, fill, html} from '../words.js';

const $ = (id) => document.getElementById(id);

/** Lines on a page. */
const PAGE = 200;

/** Choices that hold for every view. */
const SETTINGS = ['keyspace', 'decode', 'decodeKeys'];

const ENGINES = {leveldb: 'LevelDB', rocksdb: 'RocksDB', pebble: 'Pebble'};

/** All files, the stores among them, and what is chosen. `at.given` counts how often files were given. */
let files = [], stores = [], at = {given: 0};

/** The command that fills the view, and the one that saves. */
let job = null, saving = null;

// ── Showing ──────────────────────────────────────────────────────────────────────────────────────

/** The pipe that a shell would need behind the command. */
const piped = ({line, has, lacks}) => [line, has && lineOf('grep', '-iF', '--', has), lacks && lineOf('grep', '-vF', lacks)].filter(Boolean).join(' | ');

const noted = (notes) => html`${notes.split('\n').filter(Boolean).map((line) => html`<p class="${/^error/.test(line) ? 'bad' : ''}">${line}</p>`)}`;
const working = (words, read, stop) => html`${words}${read ? `: ${bytes(read)} read` : ''} … <button type="button" data-stop="${stop}">Stop</button>`;

function showChoices(store) {
  const views = Object.entries(VIEWS).filter(([view]) => store.isStore || view === 'files' || view === 'command');
  fill($('views'), html`${views.map(([view, {title}]) => html`<button type="button" data-go="${JSON.stringify({view})}" aria-pressed="${String(view === at.view)}">${title}</button>`)}`);
  fill($('keyspace'), html`${store.keyspaces.map((it) => html`<option value="${it === 'default' ? '' : it}">${it}</option>`)}`);
  $('keyspace').parentElement.hidden = store.keyspaces.length < 2;
  for (const id of SETTINGS) $(id).value = at[id] ?? '';
  $('folders').value = at.store;
  const kind = store.isWhole ? `A store of ${ENGINES[store.engine] ?? store.engine ?? 'BeachDB'}` : store.isStore ? 'Part of a store' : 'No store';
  const lack = store.isStore && !store.isWhole ? ' Without its file CURRENT and the manifest, nothing says which versions still count. If you have the whole folder, choose that.' : '';
  $('kind').textContent = `${kind}: ${count(store.files.length, 'file')}, ${bytes(store.size)}.${lack}`;
}

function showLines(view, store, lines, isEnded) {
  const page = at.page ?? 0, shown = view.isWhole ? lines : lines.slice(0, PAGE), hasMore = shown.length < lines.length;
  const drawn = view.draw(shown, store, at);
  fill($('answer'), html`${drawn || isEnded && html`<p>${view.nothing?.(at)}</p>`}${drawn && view.legend && html`<p class="dim">${view.legend}</p>`}`);
  // The policy of the page allows no styles within HTML.
  for (const {style, dataset} of $('answer').querySelectorAll('[data-place], [data-lanes]')) {
    const [left, width, lane] = dataset.place?.split(' ') ?? [];
    Object.entries({left, width, lane, lanes: dataset.lanes}).forEach(([key, value]) => value && style.setProperty(`--${key}`, value));
  }
  fill($('pages'), html`${page > 0 && go({page: page - 1}, '‹ Earlier')}${(page > 0 || hasMore) && html`<span>${(page * PAGE + 1).toLocaleString('en')} to ${(page * PAGE + shown.length).toLocaleString('en')}</span>`}${hasMore && go({page: page + 1}, 'Further ›')}`);
}

function showByte() {
  $('offset').value = `0x${at.offset.toString(16)}`;
  showBytes($('grid'), $('meaning'), files.find(([path]) => path === at.file), at);
}

async function show() {
  job?.stop();
  stopBytes();
  const store = stores[at.store], view = VIEWS[at.view], asked = view.ask(store, at), lines = [], {name} = document.activeElement;
  showChoices(store);
  $('purpose').textContent = view.about;
  // What was typed but not sent is not in the HTML, so that is always replaced.
  const hadFocus = $('form').contains(document.activeElement);
  $('form').innerHTML = view.form(at, store).raw;
  if (hadFocus) ($('form').elements[name] ?? $('form').querySelector('.main'))?.focus();
  $('bytes').hidden = at.view !== 'files';
  if (at.view === 'files') showByte();
  $('line').textContent = asked ? piped(asked) : '';
  fill($('notes'), html``);
  job = null;
  showLines(view, store, lines, false);
  fill($('state'), asked ? working('Working', 0, 'job') : html``);
  $('work').ariaBusy = String(!!asked);
  if (!asked) return;

  const {line, ...only} = asked, part = view.isWhole ? {} : {skip: (at.page ?? 0) * PAGE, take: PAGE + 1};
  const mine = job = run({files: at.view === 'command' ? files : store.files, line, only: {...only, ...part}}, (data) => {
    if (data.read) fill($('state'), working('Working', data.read, 'job'));
    for (const it of data.lines ?? []) lines.push(it);
    if (data.lines && !view.isWhole) showLines(view, store, lines, false);
  });
  const {status, notes} = await mine.ended;
  if (mine !== job) return;
  showLines(view, store, lines, status !== null && status !== 2);
  fill($('notes'), noted(notes));
  fill($('state'), html`${status > 0 && `Exit status ${status}.`}`);
  $('work').dataset.status = status;
  $('work').ariaBusy = 'false';
}

// ── Choosing ─────────────────────────────────────────────────────────────────────────────────────

function change(to) {
  at = {...at, page: 0, ...to, file: to.file ?? at.file};
  history.pushState(at, '');
  if (!saving) fill($('saved'), html``);
  show();
}

/** All that a command prints, for what the page needs to know itself. */
async function ask(store, ...words) {
  const lines = [];
  await run({files: store.files, line: beach(store, words), only: {}}, (data) => data.lines?.forEach((it) => lines.push(it))).ended;
  return lines;
}

async function enter(index) {
  const store = stores[index], mine = at = {given: at.given, store: index};
  job?.stop();
  job = null;
  $('work').ariaBusy = 'true';
  const [spaces, origins] = store.isStore ? await Promise.all([ask(store, 'keyspaces', '--json'), ask(store, 'scan', '--prefix', 'META:', '--limit', '1', '--count')]) : [[], []];
  if (mine !== at) return;
  const told = spaces.map((line) => JSON.parse(line)), names = told.filter((it) => it.t === 'keyspace').map((it) => it.name ?? `#${it.number}`);
  Object.assign(store, {keyspaces: names, engine: told.at(-1)?.engine});
  const isBrowsers = store.engine && (origins[0] === '1' || /indexeddb/i.test(store.dir)), [file] = store.files.find(([path]) => toolOf(path)) ?? store.files[0];
  $('welcome').hidden = true;
  $('work').hidden = $('again').hidden = false;
  change({view: store.isWhole || store.engine && !nameOf(file).startsWith('MANIFEST') ? 'keys' : 'files', file, offset: 0, decode: isBrowsers ? 'chromium' : '', keyspace: names[0] === 'default' ? '' : names[0]});
}

function take(given, unread = []) {
  const lost = unread.length ? `The browser could not read ${unread[0]}${unread.length > 1 ? ` and ${unread.length - 1} more` : ''}. Try the button that chooses a folder.` : '';
  $('told').textContent = lost || (given.length ? '' : 'There are no files in that.');
  if (!given.length) return;
  [files, stores, at] = [given, storesIn(given), {given: at.given + 1}];
  fill($('folders'), html`${stores.map((it, index) => html`<option value="${index}">${it.dir}, ${bytes(it.size)}</option>`)}`);
  $('folders').labels[0].firstChild.textContent = stores.length > 1 ? `Folder, of ${stores.length.toLocaleString('en')}` : 'Folder';
  enter(0);
}

/** The files of a practice store, with a delete in its log. */
async function example() {
  const store = practiceStore();
  try {
    await store.fetch('/v1/keys/fig', {method: 'DELETE'});
    const all = await (await store.fetch('/practice/files')).json();
    take(Object.entries(all).map(([name, hex]) => [`shop/${name}`, new File([Uint8Array.from(hex.match(/../g) ?? [], (it) => parseInt(it, 16))], name)]));
  } catch (error) {
    $('told').textContent = `That did not work: ${error.message}.`;
  }
  store.end();
}

// ── Saving ───────────────────────────────────────────────────────────────────────────────────────

async function keep(what) {
  const store = stores[at.store], now = {...at, ...typed()}, {line, ...only} = VIEWS[at.view].ask(store, now), base = nameOf(at.view === 'files' ? at.file : store.dir);
  const [wanted, name] = {
    list: [{line, only: only.has || only.lacks ? only : null}, `${base}-${at.view}.txt`],
    dump: [{line: beach(store, 'dump')}, `${base}.ndjson`],
  }[what];
  saving?.stop();
  const tell = (content) => fill($('saved'), content);
  // It fails if somebody closes the dialog.
  const mine = saving = await save({...wanted, files}, name, store.size, ({read}) => tell(working(`Saving ${name}`, read, 'saving'))).catch(() => null);
  if (!mine) return;
  tell(working(`Saving ${name}`, 0, 'saving'));
  const {status, notes, size} = await mine.ended;
  if (mine !== saving) return;
  saving = null;
  tell(html`<p><b>${!size ? 'Nothing was saved.' : `${name} is saved, ${bytes(size)}${status > 1 ? `, but may lack something: exit status ${status}` : ''}.`}</b></p>${noted(notes)}`);
}

// ── Controls ─────────────────────────────────────────────────────────────────────────────────────

/** What the form says. */
const typed = () => Object.fromEntries([...$('form').elements].filter((it) => it.name).map((it) => [it.name, it.type === 'checkbox' ? it.checked : it.value]));

function toByte(offset) {
  at.offset = Math.max(0, Math.min(offset, files.find(([path]) => path === at.file)[1].size - 1));
  history.replaceState(at, '');
  showByte();
}

$('form').onsubmit = (event) => {
  event.preventDefault();
  change(typed());
};
$('form').onchange = ({target}) => target.matches('select, [type=checkbox]') && change({...typed(), offset: 0});
$('folders').onchange = () => enter(+$('folders').value);
$('decodeKeys').append(...[...$('decode').options].map((it) => it.cloneNode(true)));
for (const id of SETTINGS) $(id).onchange = () => change({[id]: $(id).value});
$('work').onclick = ({target}) => {
  const {go: to, byte, save: what, stop, move} = target.closest('button, [data-byte]')?.dataset ?? {};
  if (to) {
    change(JSON.parse(to));
    if (!target.isConnected) $('views').querySelector('[aria-pressed=true]').focus();
  } else if (byte) {
    toByte(+byte);
    $('grid').scrollIntoView({block: 'nearest'});
  } else if (move) toByte(at.offset + +move);
  else if (what) keep(what);
  else if (stop) ({job, saving})[stop]?.stop();
};
$('offset').onchange = () => toByte(Math.floor(+$('offset').value) || 0);
$('grid').onkeydown = (event) => {
  const move = {ArrowLeft: -1, ArrowRight: 1, ArrowUp: -ROW, ArrowDown: ROW}[event.key];
  if (!move) return;
  event.preventDefault();
  toByte(at.offset + move);
};
for (const id of ['folder', 'loose']) {
  $(id).onchange = () => {
    take(chosen($(id).files));
    $(id).value = '';
  };
  for (const button of document.querySelectorAll(`[data-choose=${id}]`)) button.onclick = () => $(id).click();
}
$('example').onclick = example;
addEventListener('dragover', (event) => event.dataTransfer.types.includes('Files') && event.preventDefault());
addEventListener('drop', async (event) => {
  if (!event.dataTransfer.types.includes('Files')) return;
  event.preventDefault();
  $('told').textContent = 'Looking through the folder …';
  take(...await dropped(event.dataTransfer));
});
addEventListener('popstate', ({state}) => {
  if (state?.given !== at.given || !stores[state.store]?.keyspaces) return;
  at = state;
  show();
});
