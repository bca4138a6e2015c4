// User input, and the clock that drives the animation.

import {answer, draw} from './draw.js';
import {escape, unescape} from './escape.js';
import {Film, recording} from './film.js';
import {showGauges} from './gauges.js';
import {neighbour} from './keyboard.js';
import {KeyspaceSelector, keysPage, readKeys, turned} from './keys.js';
import {Lesson, lessonLink, linkedLesson} from './lesson.js';
import {lessonList, showLesson} from './lesson_view.js';
import {explain, partsShown, summary} from './panels.js';
import {Parts} from './parts.js';
import {Player} from './player.js';
import {PLUG, plugPage} from './plug.js';
import {Script, run} from './practice.js';
import {TICKS_KEPT, contents, isListed, nextExpiry} from './state.js';
import {again, demoStore, store} from './store.js';
import {CROWDED, StreamTurn} from './tabs.js';
import {showTimeline} from './timeline.js';
import {linkTo, linkedKey, valuePage} from './values.js';
import {bytesIn, cut, download, fill, html, inKeyspace, isInternal, keyspaceName, name, partsOf, prefixName, time, useNames} from './words.js';

const $ = (id) => document.getElementById(id);

/** `watch` for a store in use, `write` if the page may change it, `practice` for a practice store, `film` without a store. */
const {mode: MODE, entries: ENTRIES = 0, disk: DISK} = document.documentElement.dataset;
const isPractice = MODE === 'practice', isFilm = MODE === 'film', canWrite = isPractice || MODE === 'write';

const player = isFilm ? new Film(JSON.parse($('film').textContent)) : new Player(), {recorded} = player;
const view = {zoom: [0, 1], entries: recorded?.entries ?? +ENTRIES, canAsk: !isFilm, hasMemory: !isFilm || !!recorded};
const parts = new Parts(store, recorded?.parts);
const keyspace = new KeyspaceSelector($('keyspace'), $('new-keyspace'), canWrite);
if (recorded) document.documentElement.dataset.mode = 'recording';

/** What is explained beside the picture: something in it, or the list of lessons. `opener` has had the focus before. */
let chosen = null, opener = null, plan = null;

/** The open lesson. It takes the place of the player, which gets no events meanwhile. */
let lesson = null;

/** An error, or another answer to the user. It hides the captions until the user acts again, or until it could be read and a newer caption waits. */
let notice = null;
const NOTICE_MS = 6000;

/** A page that another page embeds must not scroll that page, take its focus or add to its history. */
const isEmbedded = window.top !== window;
document.body.classList.toggle('embedded', isEmbedded);

// ── Showing ──────────────────────────────────────────────────────────────────────────────────────

/** The size of the window that the practice page is designed for. In a larger window, the whole page is enlarged. */
const DESIGN = {width: 1280, height: 720};

function measure() {
  view.scale = view.entries ? Math.max(1, Math.min(innerWidth / DESIGN.width, innerHeight / DESIGN.height)) : 1;
  document.body.style.zoom = view.scale;
  document.body.classList.toggle('scaled', view.scale > 1);
  view.slim = matchMedia(`(max-width: ${lesson ? 1060 : 760}px)`).matches;
  view.width = $('tree').clientWidth;
  view.isTight = !!chosen || !!lesson;
  view.height = $('tree').clientHeight - (view.slim ? $('client').offsetHeight : 0);
  view.time = $('time').clientWidth;
}

/** Whether the picture is paused on a get, so that its steps can be read. */
const isHeld = () => !isFilm && !lesson && player.isFrozen && player.position === null && !!player.state.trace?.holds;

/** The state that is shown. While the picture is paused on a get, it still has the newest figures for the gauges. */
const withLiveGauges = () => (isHeld() ? {...player.state, ticks: [...player.state.ticks, ...player.waitingTicks].slice(-TICKS_KEPT)} : lesson?.frame.state ?? player.current);

function show(motion = 0) {
  const s = withLiveGauges();
  useNames(s.keyspaces);
  keyspace.show((isFilm ? s : player.state).keyspaces);
  $('held').hidden = !isHeld();
  plan = draw(s, view, motion);
  if (notice && s.say !== notice.hides) notice.isOutdated = true;
  const caption = lesson?.step.caption ?? notice?.words ?? s.say;
  if ($('say').textContent !== caption) $('say').textContent = caption;
  $('store').textContent = `${recorded ? 'a recording of ' : ''}${view.entries ? 'a practice store' : s.name}`;
  fill($('holds'), summary(s, view));
  if (view.hasMemory) showGauges($('gauges'), s);
  const slowest = s.slowest && !isPractice && !isFilm && html`<li><button type="button" data-slowest>slowest in 1 min<span>${time(s.slowest.us)} ›</span></button></li>`;
  fill($('calls'), html`${slowest}${s.calls.map(callLine)}`);
  const {events} = player.tape;
  showTimeline($('time'), events, player.position ?? events.length - 1, view.time);
  $('time').lastElementChild.ariaValueText = s.say;
  $('play').textContent = player.position !== null && !isFilm ? 'To now' : player.isFrozen ? 'Play' : 'Pause';
  $('demo').ariaPressed = isBusy;
  if (lesson) showLesson(lesson);
  refresh();
}

function notify(words) {
  notice = words === null ? null : {words, hides: player.current.say, untilMs: Date.now() + NOTICE_MS, isOutdated: false};
  show();
}

/** A get that has found something leads to the whole value. */
function callLine(call, index) {
  const {keyspace, bytes} = partsOf(call.key ?? ''), whole = call.key === undefined ? '' : name(call.key);
  const key = whole && html`${keyspace !== null && html`<span class="keyspace">${prefixName(call.key.slice(0, call.key.length - bytes.length))}</span>`}<span class="name"><bdi dir="ltr">${keyspace === null ? whole : name(bytes)}</bdi></span>`;
  const words = html`<span>${call.text}</span>${key}${call.result && html`<span class="result">${call.result}</span>`}<span class="answer">${call.waits ? 'fsync …' : call.answer}</span>`;
  return html`<li title="${call.text}${whole}${call.result}">${call.found !== undefined && view.canAsk ? html`<button type="button" data-call="${index}">${words}</button>` : words}</li>`;
}

function refresh() {
  if (!chosen) return;
  const hadFocus = $('explained').contains(document.activeElement);
  fill($('explained'), chosen.lessons ? lessonList(lesson?.number) : chosen.plug ? plugPage(chosen.plug) : chosen.keys ? keysPage(chosen.keys) : 'value' in chosen ? valuePage(chosen) : explain(withLiveGauges(), chosen, view.hasMemory && read));
  if (hadFocus && !$('explained').contains(document.activeElement)) $('panel').focus({preventScroll: isEmbedded});
}

/** The regions of a part of a file. Those of an earlier practice store, of a lesson and of a film are known or lost. */
function read(name, query) {
  const s = withLiveGauges(), known = (lesson ? lesson.parts : parts)?.get(s, name, query);
  if (lesson) return known?.length ? known : lesson.isReady ? null : undefined;
  if (known || isFilm || s.epoch !== player.state.epoch) return known ?? null;
  parts.read(s, name, query).then(refresh);
  return undefined;
}

function choose(what) {
  const hadFocus = $('panel').contains(document.activeElement);
  if (what && !hadFocus) opener = document.activeElement;
  chosen = what;
  const isValue = what && 'value' in what;
  if (isValue || linkedKey(location.hash) !== null) history.replaceState(null, '', isValue ? linkTo(what.key) : location.pathname + location.search);
  $('panel').hidden = !what;
  document.body.classList.toggle('explaining', !!what);
  refresh();
  measure();
  show();
  if (what) ($('explained').querySelector('.main') ?? $('panel')).focus({preventScroll: isEmbedded});
  else if (hadFocus) opener?.focus({preventScroll: isEmbedded});
}

// ── Time ─────────────────────────────────────────────────────────────────────────────────────────

/** Whether the page sends requests to the practice store by itself. */
let isBusy = isPractice && !matchMedia('(prefers-reduced-motion: reduce)').matches;

function goTo(index) {
  const isNear = Math.abs(index - (player.position ?? player.tape.events.length - 1)) < 2;
  player.goTo(index);
  show(isNear ? player.speed : 0);
}

function goOn() {
  player.goOn();
  if (!isFilm && player.state.trace) player.take({t: 'looked'});
  if (!isFilm && hasEnded()) connect();
}

/** Redraws the page after events were played, at most once a frame. */
function redraw(played) {
  const {trace} = player.current, isHere = !trace || plan?.hasCells || trace.p >= view.zoom[0] && trace.p <= view.zoom[1];
  if (!isHere) view.zoom = [0, 1];
  if (isWelcome && player.current.name) {
    isWelcome = false;
    player.take(WELCOME);
  }
  show(played.some((e) => e.t === 'hello') ? 0 : player.speed);
  if (view.slim && !chosen && !isBusy && played.some((e) => e.asked)) [...$('scene').querySelectorAll('.tag')].at(-1)?.scrollIntoView({block: 'nearest'});
  if (played.some((e) => e.t === 'synced')) answer(plan, player.current.seq, player.speed);
  if (isFilm || !trace?.holds || !played.some((e) => e.holds || e.t === 'hello')) return;
  // A page that connects again must not wait with its outdated picture.
  if (player.current.isSilent) return;
  player.isFrozen = true;
  show();
}

let before = performance.now(), retry = 0;
requestAnimationFrame(function frame(now) { // hidden pages get no frames, so they cost nothing
  const passed = now - before;
  before = now;
  requestAnimationFrame(frame);
  if (lesson) {
    // A lesson waits while the learner reads an explanation.
    if (!chosen && lesson.pass(Math.min(250, passed) * player.speed)) animateLesson();
    return;
  }
  const played = player.pass(Math.min(60, passed));
  if (isPractice) practise(passed);
  if (!isFilm) followClock();
  followStore(now);
  if (notice?.isOutdated && Date.now() > notice.untilMs) notify(null);
  if (played.length) redraw(played);
  if (!isFilm && !player.isFrozen && hasEnded() && !turn?.isLost && now > retry) connect();
});

// ── The store ────────────────────────────────────────────────────────────────────────────────────

const RETRY_MS = 3000;
let hasEnded = () => true, watching = null;

/** Why the events have stopped, if they have. */
let silence = null;

/** How far the store's clock is ahead of the browser's. */
let clockOffset = 0;

/** A key expires without an event of the store, so the page adds one. */
function followClock() {
  const ms = Date.now() + clockOffset;
  if (!player.waiting && nextExpiry(player.state) <= ms) player.take({t: 'clock', ms});
}

/** Subscribes to the store's events. A page that was hidden for long, or refused, starts over. */
function connect() {
  if (lesson) return;
  retry = performance.now() + RETRY_MS;
  watching?.abort();
  watching = new AbortController();
  turn?.take();
  hasEnded = store.watch(hear, fallSilent, watching.signal);
}

function fallSilent(why) {
  if (why === silence || lesson) return;
  silence = why;
  if (isHeld()) player.goOn();
  player.take({t: 'silent', why});
}

/** A store in the browser needs no connection. */
const turn = isFilm || DISK ? null : new StreamTurn(() => {
  watching?.abort();
  fallSilent(CROWDED);
}, connect);

/** Counts the changes of the store. A panel that has read the store notes the count before its read, as its `version`. */
let version = 0, heardSeq = null;

/** A panel reads the store again at most this often. */
const FOLLOW_MS = 1000;
let followAt = 0;

/** Keeps the open value or list of keys current. It is outdated after a write, and when one of its keys expires. */
async function followStore(now) {
  const shown = chosen;
  if (shown?.version === undefined || now < followAt) return;
  const hasExpired = ((shown.keys ?? shown.value)?.expiresMs ?? Infinity) <= Date.now() + clockOffset;
  if (shown.version !== version || hasExpired) {
    followAt = Infinity;
    Object.assign(shown, await (shown.keys ? readList(shown.keys).catch((error) => ({version, keys: {...shown.keys, failure: error.message}})) : readValue(shown.key)));
  }
  followAt = performance.now() + FOLLOW_MS;
  // A TTL counts down even if nothing was read.
  refresh();
}

function hear(event) {
  silence = null;
  if (event.t === 'hello') clockOffset = event.state.now_ms - Date.now();
  if (event.t === 'hello' || event.t === 'tick' && event.seq !== heardSeq) {
    heardSeq = event.seq;
    version++;
  }
  const isTaken = player.take(event);
  if (!isHeld()) return isTaken;
  // Too many events are waiting. The page reconnects only while it plays, and the gauges would stop until then.
  if (!isTaken) player.goOn();
  else if (event.t === 'tick') {
    showGauges($('gauges'), withLiveGauges());
    refresh();
  }
  return isTaken;
}

/** Runs a request to the store, and says so if it fails. */
async function act(what) {
  goOn();
  try {
    const trace = await what();
    if (trace?.steps) player.take(trace);
  } catch (error) {
    notify(`That did not work: ${error.message}.`);
  }
}

/** A get that somebody has asked for. The picture waits with it, unless nothing else is going to happen. */
function get(key) {
  if (!view.canAsk) return isListed(withLiveGauges()) && choose({key});
  isBusy = false;
  if (isInternal(key)) return notify(`${name(key)} is the store's own metadata, which clients cannot get.`);
  return act(() => store.get(key, !isPractice));
}

/** The key whose value was asked for last. An earlier answer that arrives late is not shown. */
let wantedKey = null;

const readValue = async (key) => ({version, ...await store.value(key).then((value) => ({value, failure: undefined}), (error) => ({value: null, failure: error.message}))});
const readList = async (query) => ({version, keys: await readKeys(query)});

/** `origin` is the list of keys to which the browser's Back button returns. */
const showValue = (key, origin = null) => act(async () => {
  wantedKey = key;
  const result = await readValue(key);
  if (wantedKey === key) choose({key, origin, ...result});
});

/** Opens the lesson, or shows the value of the key, that the address names. */
function followLink() {
  const number = isPractice ? linkedLesson(location.hash) : null;
  if (number !== null || lesson) setLesson(number);
  const key = linkedKey(location.hash);
  if (key !== null && view.canAsk) showValue(key, chosen?.keys ? chosen : chosen?.origin);
  else if (chosen && 'value' in chosen) choose(chosen.origin ?? null);
}

const listKeys = (query) => act(async () => choose(await readList(query)));

function listPrefix(prefix) {
  const parts = partsOf(prefix);
  if (view.canAsk && !isInternal(prefix)) listKeys({keyspace: keyspaceName(parts.keyspace ?? 'default'), prefix: parts.bytes, ends: []});
}

function ask(what) {
  if (!keyspace.name) return $('new-keyspace').focus();
  const fields = {key: $('key').value, value: $('value').value};
  if (what !== 'list' && !fields.key) return $('key').focus();
  return act(async () => {
    const bytes = unescape(fields.key), key = inKeyspace(keyspace.name, bytes);
    if (what === 'list') return listKeys({keyspace: keyspace.name, prefix: bytes, ends: []});
    if (what === 'get') return get(key);
    const value = what === 'put' ? unescape(fields.value) : null;
    $('key').value = $('value').value = '';
    if (document.activeElement === $('value')) $('key').focus();
    return write(key, value).catch((error) => {
      if (!$('key').value) [$('key').value, $('value').value] = [fields.key, fields.value];
      throw error;
    });
  });
}

/** Puts a value, or with null deletes the key. */
async function write(key, value) {
  const {isSilent} = player.state;
  isBusy = false;
  ownKeys.add(key);
  player.expect((event) => event.t === 'write' && partsOf(event.key).bytes === partsOf(key).bytes);
  // Only a practice store writes a tombstone for an absent key. If this get fails, the delete reports its own outcome.
  const isAbsent = value === null && !isPractice && await store.get(key, false).then((it) => bytesIn(it, 'value') === null, () => false);
  await (value === null ? store.remove(key) : store.put(key, value));
  if (isAbsent) notify(`${name(key)} is absent, so the server wrote no tombstone for it.`);
  // The picture of a large store does not show each write, and a page without events misses it.
  else if (isSilent || !isListed(player.state)) player.take({t: 'note', say: `Done: ${value === null ? `delete ${name(key)}` : `put ${name(key)}=${cut(escape(value), 30)}`}.`});
}

// ── The practice store ───────────────────────────────────────────────────────────────────────────

const script = new Script();
let pause = 6000, isAsking = false;

/** The keys that were written from this page since the store was reset. */
const ownKeys = new Set();

// A store in the browser does not outlast its page, so the browser asks before it leaves.
if (DISK) addEventListener('beforeunload', (event) => ownKeys.size && event.preventDefault());

if (isBusy && !DISK) store.allowsDemo().then((isAllowed) => isAllowed || stopDemo(), () => {});

function stopDemo() {
  isBusy = false;
  show();
}

/** Sends a request of the demo. The store refuses the demo's writes after a user's first write. */
const demonstrate = (line) => act(() => run(demoStore, line).catch((error) => {
  stopDemo();
  throw error;
}));

const WELCOME = {t: 'note', say: `This is a small database at work${DISK ? ' in your browser, on a simulated disk' : ': every write, file and byte of it is real'}. Watch it, try it, or begin with the lessons.`};
let isWelcome = isPractice;

/** Sends the next request as soon as the picture has room for it. */
async function practise(ms) {
  pause -= player.isFrozen ? 0 : ms * player.speed;
  const s = player.state, hasRoom = player.isIdle && !s.down && !s.waiting.length && (s.mem.list?.length ?? 0) < view.entries;
  if (pause > 0 || isAsking || !hasRoom || !isBusy || player.position !== null) return;
  const line = script.line();
  isAsking = true;
  await demonstrate(line);
  pause = line.startsWith('get') ? 2300 : 700;
  isAsking = false;
}

function reset() {
  isBusy = false;
  ownKeys.clear();
  script.again();
  player.finish();
  player.show({t: 'note', say: 'A new store is being created …'});
  player.expect((event) => event.t === 'hello');
  act(() => store.begin('empty'));
}

async function pullThePlug() {
  const plug = Object.fromEntries([...$('cut').querySelectorAll('select')].map((it) => [it.name, it.value])), value = String(10 + player.state.seq % 90);
  isBusy = false;
  player.finish();
  player.expect((event) => event.t === 'write');
  let key = 'kiwi';
  for (let number = 2; ownKeys.has(key); number++) key = `kiwi${number}`;
  const report = await store.pullThePlug(plug, key, value);
  if (chosen?.plug) choose({plug: {...plug, report, put: `${key}=${value}`}});
}

// ── Lessons ──────────────────────────────────────────────────────────────────────────────────────

/** Opens a lesson. With null, it returns to the live picture. */
function setLesson(number) {
  lesson?.stopRecording();
  watching?.abort();
  const opened = number === null ? null : new Lesson(number);
  lesson = opened;
  [isBusy, isWelcome] = [false, false];
  view.canAsk = !lesson;
  document.body.classList.toggle('lesson', !!lesson);
  player.finish();
  choose(null);
  if (!isEmbedded) $(lesson ? 'next' : 'learn').focus();
  if (!lesson) {
    player.expect((event) => event.t === 'hello');
    return goOn();
  }

  const showIfOpen = () => lesson === opened && show();
  opened.record(showIfOpen).then(showIfOpen);
}

/** Goes to the address of a lesson, or with null to that of the live picture. */
function visitLesson(number) {
  const address = number === null ? location.pathname + location.search : lessonLink(number);
  if (isEmbedded || number === lesson?.number) history.replaceState(null, '', address);
  else history.pushState(null, '', address);
  followLink();
}

function animateLesson() {
  show(player.speed);
  const {event, state} = lesson.frame;
  if (event.t === 'synced') answer(plan, state.seq, player.speed);
}

/** Closes any explanation, so that the picture is visible, and then moves within the lesson. Only a single step forward is animated. */
function moveLesson(move) {
  if (chosen) choose(null);
  const from = lesson.position;
  move();
  if (lesson.position === from + 1) animateLesson();
  else show();
}

// ── Keeping ──────────────────────────────────────────────────────────────────────────────────────

/** Asked for in advance, so that a recording can be kept when the server is gone. */
let emptyFilm = isFilm ? null : store.emptyFilm().catch(() => null);

/** Saves the tape as a film. A store that is drawn entry by entry takes the bytes of its files along. */
async function keep() {
  player.finish();
  const s = player.state;
  if (isListed(s) && !s.isSilent) await Promise.all(partsShown(s).map((part) => parts.read(s, ...part)));
  emptyFilm = await emptyFilm ?? await store.emptyFilm();
  const page = new Blob([recording(emptyFilm, player.tape, {entries: view.entries, parts: parts.all})], {type: 'text/html'});
  const name = `beachdb-${isPractice ? 'practice' : s.name}.html`;
  download(page, name);
  notify(`Your browser saves ${name}: it plays all this again without a server, keys and values included.`);
}

// ── Controls ─────────────────────────────────────────────────────────────────────────────────────

$('client').onsubmit = (event) => {
  event.preventDefault();
  ask(canWrite && $('value').value ? 'put' : 'get');
};
$('put').onclick = () => ask('put');
$('get').onclick = () => ask('get');
$('delete').onclick = () => ask('remove');
$('list').onclick = () => ask('list');
$('resume').onclick = () => {
  $('play').click();
  $('play').focus();
};
$('play').onclick = () => {
  if (lesson) return moveLesson(() => lesson.togglePlay());
  if (player.isFrozen) goOn();
  else player.isFrozen = true;
  show();
};
$('demo').onclick = () => {
  [isBusy, pause] = [!isBusy, 0];
  if (isBusy) goOn();
  show();
};
$('keep').onclick = () => act(keep);
$('step').onclick = () => {
  if (player.position !== null && !isFilm) return goTo(player.position + 1);
  player.isFrozen = true;
  const played = player.step();
  if (played.length) redraw(played);
  else if (isPractice && !isAsking) stepDemo();
  if (!played.length) show();
};

/** Gives the next step something to show, unless the store has the user's own keys. */
async function stepDemo() {
  const isAllowed = !ownKeys.size && (DISK || await store.allowsDemo().catch(() => false));
  if (!isAllowed) return notify('No event is waiting. Drag along the timeline to step through the earlier ones.');
  await demonstrate(script.line());
  player.isFrozen = true;
  return show();
}
$('speed').onchange = (event) => {
  player.speed = +event.target.value;
  document.documentElement.style.setProperty('--t', `${.55 / player.speed}s`);
};
$('reset').onclick = () => {
  choose(null);
  reset();
};
$('kill').onclick = () => act(() => store.kill());
$('plug').onclick = () => choose({plug: PLUG});
$('learn').onclick = () => choose({lessons: true});
$('next').onclick = () => moveLesson(() => lesson.next());
$('back').onclick = () => moveLesson(() => lesson.back());
$('repeat').onclick = () => visitLesson(lesson.number);
$('next-lesson').onclick = () => visitLesson(lesson.number + 1);
$('leave').onclick = () => visitLesson(null);
$('captions').onclick = ({target: {dataset}}) => dataset.step && moveLesson(() => lesson.goTo(+dataset.step));
$('holds').onclick = ({target: {dataset}}) => dataset.ask && get(contents(player.current)[dataset.ask]);
$('time').lastElementChild.oninput = (event) => goTo(+event.target.value);
$('calls').onclick = (event) => {
  const key = player.current.calls[event.target.closest('[data-call]')?.dataset.call]?.found;
  if (key !== undefined) showValue(key);
  if (!event.target.closest('[data-slowest]')) return;
  goOn();
  player.take(again(player.current.slowest));
};
$('show-gauges').onclick = ({target}) => target.setAttribute('aria-expanded', target.getAttribute('aria-expanded') === 'false');
$('gauges').onclick = (event) => {
  const gauge = event.target.closest('[data-gauge]');
  if (gauge) choose({gauge: gauge.dataset.gauge});
};
$('scene').onclick = (event) => {
  // After a click with the mouse, the arrow keys still move through the lesson.
  if (lesson && event.detail > 0) $('next').focus({preventScroll: true});
  const {job} = event.target.dataset, what = event.target.closest('.it, .key, .label, .tag')?.what;
  if (event.target.closest('[data-manifest]')) choose({manifest: true});
  else if (event.target.closest('[data-whole]')) zoomBy(Infinity);
  else if (job) { // what the manifest says, as it happened
    const {events} = player.tape, start = events.findLastIndex((e, i) => e.t === 'hello' && i <= (player.position ?? i));
    const next = events.findIndex((e, i) => e.t === 'hello' && i > start), end = next < 0 ? events.length : next;
    const index = lesson ? -1 : events.findIndex((e, i) => start < i && i < end && String(e.number ?? e.job) === job);
    if (index >= 0) goTo(index);
    else choose({manifest: true});
  } else if (what?.ask !== undefined) get(what.ask);
  else if (what?.prefix !== undefined) listPrefix(what.prefix);
  else if (what) choose(what);
};
$('panel').onclick = (event) => {
  const button = event.target.closest('button');
  if (button && 'close' in button.dataset) choose(null);
  else if (button?.dataset.table) choose({table: +button.dataset.table});
  else if (button?.dataset.key !== undefined && isListed(withLiveGauges())) choose({key: decodeURIComponent(button.dataset.key)});
  else if ((button?.dataset.get ?? button?.dataset.key) !== undefined) get(decodeURIComponent(button.dataset.get ?? button.dataset.key));
  else if (button?.dataset.turn) listKeys(turned(chosen.keys, button.dataset.turn));
  else if (button?.dataset.lesson) visitLesson(+button.dataset.lesson);
  else if (button && 'pull' in button.dataset) act(pullThePlug);
};

$('panel').onsubmit = (event) => {
  event.preventDefault();
  choose({block: [+event.target.dataset.blocks, +event.target.elements.block.value]});
};

// Selecting the text of a notice, or correcting a key, is no new action.
for (const [action, controls] of [['click', 'button, a'], ['submit', 'form'], ['input', '#time']]) {
  addEventListener(action, ({target}) => notice !== null && target.closest(controls) && notify(null), {capture: true});
}

/** `shift` moves the view to the right, by that part of its width. */
function zoomBy(factor, middle = (view.zoom[0] + view.zoom[1]) / 2, shift = 0) {
  if (plan.hasColumns) return;
  const [a, b] = view.zoom, wanted = (b - a) * factor, width = wanted > .95 ? 1 : Math.max(.0005, wanted), from = Math.max(0, Math.min(1 - width, middle - ((middle - a) / (b - a) - shift) * width));
  view.zoom = [from, from + width];
  show();
}
$('scene').addEventListener('wheel', (event) => {
  if (plan.hasColumns) return;
  event.preventDefault();
  const place = ((event.clientX - $('scene').getBoundingClientRect().x) / view.scale - plan.left) / plan.width;
  zoomBy(event.deltaY > 0 ? 1.2 : 1 / 1.2, view.zoom[0] + place * (view.zoom[1] - view.zoom[0]));
}, {passive: false});

addEventListener('keydown', (event) => {
  if (event.key === 'Escape') choose(null);
  if (event.target.matches('input:not([type=range]), select') || event.metaKey || event.ctrlKey || event.altKey) return;
  const here = document.activeElement;
  if (event.key.startsWith('Arrow') && here.parentElement === $('scene')) {
    neighbour($('scene'), here, event.key)?.focus();
    event.preventDefault();
  } else if (lesson && (event.key === 'ArrowLeft' || event.key === 'ArrowRight')) {
    $(event.key === 'ArrowLeft' ? 'back' : 'next').click();
    event.preventDefault();
  } else if (event.key === ' ' && !here.matches('button, summary')) {
    $('play').click();
    event.preventDefault();
  } else if (event.key === '.') $(lesson ? 'next' : 'step').click();
  else if (event.key === '<' || event.key === '>') zoomBy(1, undefined, event.key === '<' ? -.5 : .5);
  else if (event.key === '+' || event.key === '-') zoomBy(event.key === '+' ? .6 : 1.6);
});
// The browser would leave the page, and its store, for a file that is dropped.
for (const kind of DISK ? ['dragover', 'drop'] : []) {
  addEventListener(kind, (event) => {
    if (!event.dataTransfer.types.includes('Files')) return;
    event.preventDefault();
    if (kind === 'drop') notify('To look into your own files, go to Examine, at the top, and drop them there.');
  });
}
function resize() {
  measure();
  show();
}
addEventListener('resize', resize);
// A long summary takes a second line from the picture.
new ResizeObserver(resize).observe($('about'));

measure();
show();
addEventListener('hashchange', followLink);
followLink();
if (!isFilm && hasEnded()) connect();
