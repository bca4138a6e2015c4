// The page that looks into somebody's own files: what is chosen, and the command that answers it.

import {ROW, showBytes, stopBytes} from './bytes.js';
import {practiceStore, run} from './engine.js';
import {chosen, dropped, nameOf, storesIn, toolOf} from './given.js';
import {save} from './saving.js';
import {describe, list, search, stopSearch} from './stores.js';
import {showValue} from './value.js';
import {VIEWS, beach, go, lineOf} from './views.js';
import {bytes, count, fill, html} from '../words.js';

const $ = (id) => document.getElementById(id);

/** Lines on a page. */
const PAGE = 200;

/** Choices that hold for every view. */
const SETTINGS = ['keyspace', 'decode', 'decodeKeys'];

const STATUSES = {1: 'Nothing found, or not the same', 2: 'Not understood', 3: 'Something is corrupt or missing', 5: 'Something could not be read', 6: 'Something is left out'};

const OPENING = 'Opening …';

const ENGINES = {beachdb: 'BeachDB', leveldb: 'LevelDB', rocksdb: 'RocksDB', pebble: 'Pebble'};

/** All files, the stores among them, and what is chosen. `at.given` tells these files from earlier ones in the browser's history. */
let files = [], stores = [], at = {given: Date.now()};

/** The command that fills the view, and the one that saves; and where the view's lines are among all that its command prints. */
let job = null, saving = null, places = [];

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
  const kind = store.isWhole ? `A store${store.engine in ENGINES ? ` of ${ENGINES[store.engine]}` : ''}` : store.isStore ? 'Part of a store' : 'No store';
  const lack = store.isStore && !store.isWhole ? ' Without its file CURRENT and the manifest, nothing says which versions still count. If you have the whole folder, choose that.'
    : !store.hasParts && !store.isStore ? ' None is named like a log, a table or a manifest. If this is an archive, unpack it and choose the folder.' : '';
  $('kind').textContent = `${kind}: ${count(store.files.length, 'file')}, ${bytes(store.size)}.${lack}`;
}

/** `status` is the command's, once it has ended. */
function showLines(view, store, lines, status) {
  const page = at.page ?? 0, shown = view.isWhole ? lines : lines.slice(0, PAGE), hasMore = shown.length < lines.length;
  const drawn = view.draw(shown, store, at), nothing = status === 0 || status === 1 ? view.nothing?.(at, store) : status > 2 && view.nothing && 'Nothing in what could be read.';
  fill($('answer'), html`${drawn || nothing && html`<p>${nothing}</p>`}${drawn && view.legend && html`<p class="dim">${view.legend}</p>`}`);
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

/** The beginning of a file that is text, like `LOG` and `OPTIONS`. */
async function showText(store) {
  const mine = at, text = await store.files.find(([path]) => path === at.file)[1].slice(0, 1 << 18).text().catch(() => '');
  if (mine === at && at.view === 'files' && !/[\0\ufffd]./s.test(text)) fill($('answer'), html`<pre>${text}</pre>`);
}

async function show() {
  job?.stop();
  stopBytes();
  const store = stores[at.store], view = VIEWS[at.view], asked = view.ask(store, at), lines = [], {name} = document.activeElement;
  showChoices(store);
  $('purpose').textContent = `${view.about} ${view.caveat?.(store) || ''}`;
  // What was typed but not sent is not in the HTML, so that is always replaced.
  const hadFocus = $('form').contains(document.activeElement);
  $('form').innerHTML = view.form(at, store).raw;
  if (hadFocus) ($('form').elements[name] ?? $('form').querySelector('.main'))?.focus();
  $('bytes').hidden = at.view !== 'files';
  if (at.view === 'files') showByte();
  $('line').textContent = asked ? piped(asked) : '';
  fill($('notes'), html``);
  [job, places] = [null, []];
  showLines(view, store, lines);
  fill($('state'), asked ? working('Working', 0, 'job') : html``);
  $('work').ariaBusy = String(!!asked);
  if (!asked) return showText(store);

  const {line, ...only} = asked, part = view.isWhole ? {} : {skip: (at.page ?? 0) * PAGE, take: PAGE + 1};
  const mine = job = run({files: at.view === 'command' ? files : store.inputs, line, only: {...only, ...part}}, (data) => {
    if (data.read) fill($('state'), working('Working', data.read, 'job'));
    lines.push(...data.lines ?? []);
    places.push(...data.places ?? []);
    if (data.lines && !view.isWhole) showLines(view, store, lines);
  });
  const {status, notes} = await mine.ended;
  if (mine !== job) return;
  showLines(view, store, lines, status);
  fill($('notes'), noted(notes));
  fill($('state'), html`${status > 0 && `${STATUSES[status] ?? 'It failed'} (exit status ${status}).`}`);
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

/** Shows one part of the page. */
function reveal(part) {
  job?.stop();
  job = null;
  stopBytes();
  stopSearch();
  $('whole').close();
  for (const id of ['welcome', 'many', 'work']) $(id).hidden = id !== part;
  $('again').hidden = false;
  $('all').hidden = stores.length < 2 || part === 'many';
  $('work').inert = false;
  if ($('told').textContent === OPENING) $('told').textContent = '';
}

/** Opens a store, in the view that suits it unless `wanted` has another. */
async function enter(index, wanted = {}) {
  const store = stores[index], mine = at = {given: at.given, store: index};
  job?.stop();
  job = null;
  $('work').ariaBusy = 'true';
  $('work').inert = true;
  $('told').textContent ||= OPENING;
  const settings = await describe(store), [file] = store.files.find(([path]) => toolOf(path)) ?? store.files[0];
  if (mine !== at) return;
  reveal('work');
  change({view: store.isWhole || store.engine && !nameOf(file).startsWith('MANIFEST') ? 'keys' : 'files', file, offset: 0, ...settings, ...store.isStore && wanted});
}

function showAll() {
  at = {given: at.given};
  reveal('many');
  $('work').ariaBusy = 'false';
}

function take(given, unread = []) {
  const lost = unread.length ? `The browser could not read ${unread[0]}${unread.length > 1 ? ` and ${unread.length - 1} more` : ''}. Try the button that chooses a folder.` : '';
  $('told').textContent = lost || (given.length ? '' : 'There are no files in that.');
  if (!given.length) return;
  [files, stores, at] = [given, storesIn(given), {given: at.given + 1}];
  fill($('folders'), html`${stores.map((it, index) => html`<option value="${index}">${it.dir}, ${bytes(it.size)}</option>`)}`);
  $('folders').labels[0].firstChild.textContent = stores.length > 1 ? `Folder, of ${stores.length.toLocaleString('en')}` : 'Folder';
  list($('many'), stores);
  if (stores.length === 1) return void enter(0);
  showAll();
  history.pushState(at, '');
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
$('folders').onchange = () => enter(+$('folders').value, ['keys', 'find'].includes(at.view) ? {view: at.view, has: at.has} : {}).then(() => $('folders').focus());
$('decodeKeys').append(...[...$('decode').options].map((it) => it.cloneNode(true)));
for (const id of SETTINGS) $(id).onchange = () => change({[id]: $(id).value});
$('work').onclick = ({target}) => {
  const {go: to, byte, save: what, stop, move, open} = target.closest('button, [data-byte]')?.dataset ?? {};
  if (to) {
    change(JSON.parse(to));
    if (!target.isConnected) $('views').querySelector('[aria-pressed=true]').focus();
  } else if (byte) {
    toByte(+byte);
    $('grid').scrollIntoView({block: 'nearest'});
  } else if (move) toByte(at.offset + +move);
  else if (what) keep(what);
  else if (open) showValue(stores[at.store], at, VIEWS[at.view], places[open]);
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
$('all').onclick = () => {
  showAll();
  history.pushState(at, '');
};
$('many').onsubmit = (event) => {
  event.preventDefault();
  search($('many'), stores, event.target.elements.has.value);
};
$('many').onclick = ({target}) => {
  const {store, ...wanted} = JSON.parse(target.dataset.go ?? '{}');
  if (store !== undefined) enter(store, wanted);
};
$('told').onclick = () => $('told').replaceChildren();
$('example').onclick = example;
addEventListener('dragover', (event) => event.dataTransfer.types.includes('Files') && event.preventDefault());
addEventListener('drop', async (event) => {
  if (!event.dataTransfer.types.includes('Files')) return;
  event.preventDefault();
  $('told').textContent = 'Looking through the folder …';
  take(...await dropped(event.dataTransfer));
});
addEventListener('popstate', ({state}) => {
  if (!stores.length || state?.given !== at.given) return;
  if (state.store === undefined) return showAll();
  if (!stores[state.store]?.keyspaces) return;
  at = state;
  reveal('work');
  show();
});
