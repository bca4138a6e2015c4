// Several servers and their logs, and what people do to them. Everything here was reported by the servers and by a client; only the
// write in slow motion is shown slower than it was.

import {News, isCurrent, isThere, leader, seconds} from './news.js';
import {CROWDED, StreamTurn} from './tabs.js';
import {count, fill, html, time} from './words.js';

const $ = (id) => document.getElementById(id);
const calm = matchMedia('(prefers-reduced-motion: reduce)');

/** Pixels from one column to the next. */
const COLUMN = 94;
/** Milliseconds that people need to see a step, and to read a sentence. */
const BEAT = 420, READING = 3500;

const news = new News(), heard = [], past = [];
let now = null, film = null, readUntil = 0, hasEnded = false;

// ── One write, slowed down ───────────────────────────────────────────────────────────────────────

const HAS = 1, COMMITTED = 2, APPLIED = 3, KINDS = ['', 'has', 'committed', 'applied'];

/** What happened to a write, one thing after the other. */
function stepsOf(w) {
  const steps = [], others = w.servers.flatMap(([has, , applied], i) => (i + 1 === w.leader ? [] : {node: i + 1, has, applied}));
  const [has, committed, applied] = w.servers[w.leader - 1], majority = Math.floor(w.servers.length / 2) + 1;
  const add = (us, node, reach, say) => us !== null && steps.push({us, node, reach, say});
  add(has, w.leader, HAS, `The leader, server ${w.leader}, appends the entry ${w.text} to its log`);
  for (const o of others) add(o.has, o.node, HAS, `Follower ${o.node} has appended the entry`);
  add(committed, w.leader, COMMITTED, `${majority} of ${w.servers.length} form a quorum (a majority), so the entry is committed, and no crash can undo it`);
  add(Math.max(applied, committed), w.leader, APPLIED, 'The leader applies the entry to its store, and answers the client');
  for (const o of others) add(o.applied, o.node, APPLIED, `Follower ${o.node} receives the new commit index, and applies the entry to its store`);
  return steps.sort((a, b) => a.us - b.us);
}

const isSlow = () => film && film.shown < film.steps.length;

/** Starts to show a new write in slow motion; the first one that a visitor sees is shown as done. */
function look(w) {
  if (!w || film?.write.index === w.index) return;
  const steps = stepsOf(w), isFirst = !film;
  clearTimeout(film?.timer);
  film = {write: w, steps, shown: isFirst || calm.matches ? steps.length : 0};
  if (isSlow()) step();
}

/** Shows the next step. */
function step() {
  const {steps, shown} = film;
  film.shown++;
  if (performance.now() > readUntil) say(`${time(steps[shown].us)}: ${steps[shown].say}.`);
  film.timer = setTimeout(() => (isSlow() ? step() : draw()), BEAT);
  draw();
}

/** How far a server is with a write. */
function reachOf({node, status}, w) {
  if (isSlow() && film.write.index === w.index) {
    return Math.max(0, ...film.steps.slice(0, film.shown).filter((s) => s.node === node).map((s) => s.reach));
  }
  if (!status) return 0;
  if (status.applied >= w.index) return APPLIED;
  if (status.committed >= w.index) return COMMITTED;
  return status.term >= w.term && status.last >= w.index ? HAS : 0;
}

// ── Drawing ──────────────────────────────────────────────────────────────────────────────────────

/** Whether a member has replied to its leader within the last second. */
const isInContact = (member) => (member.silent_ms ?? Infinity) <= 1000;

/** A server's role, and which servers it is in contact with. */
function describe(s, lead) {
  const {status, process} = s;
  if (hasEnded) return {role: 'no longer reports', contact: 'showing its last report'};
  if (!isCurrent(s)) return {role: process === 'up' ? 'has not replied yet' : `is ${process}`, contact: 'showing its last report'};

  if (status.role === 'leader') {
    const role = s === lead ? 'leader' : `stale leader of term ${status.term}`;
    const followers = status.members.filter((m) => m.node !== s.node && isInContact(m));
    if (s.is_cut) return {role, contact: 'partitioned; no quorum'};
    if (!followers.length) return {role, contact: 'no quorum'};
    return {role, contact: `in contact with ${followers.length > 1 ? 'both followers' : `follower ${followers[0].node}`}`};
  }

  if (s.is_cut) return {role: status.role, contact: 'partitioned; leader unreachable'};
  if (status.role === 'candidate') return {role: 'candidate', contact: 'asking for votes'};
  if (!status.leader) return {role: status.role, contact: 'no known leader'};
  if (status.leader !== lead?.node || !isThere(lead)) return {role: status.role, contact: 'leader unreachable'};

  const role = `follower of server ${lead.node}`;
  const member = lead.status.members.find((m) => m.node === s.node);
  if (isInContact(member)) return {role, contact: 'in contact with the leader'};
  return {role, contact: `no reply to the leader ${member.silent_ms ? `for ${seconds(member.silent_ms)}` : 'yet'}`};
}

/** A server's last index and commit index, and a note if it lags. */
function reachWords(s, lead) {
  const {status} = s;
  if (!status) return html``;
  return html`last index <b>${status.last.toLocaleString('en')}</b><br>commit index <b>${status.committed.toLocaleString('en')}</b><p>${lagWords(s, lead)}</p>`;
}

function lagWords(s, lead) {
  if (hasEnded) return '';
  const {node, role, last, committed, applied} = s.status;
  const isStuck = isCurrent(s) && role === 'leader' && last > committed && past.at(-8)?.committed[node] === committed;
  if (isStuck) return `${count(last - committed, 'entry', 'entries')} uncommitted`;
  const behind = lead ? lead.status.committed - committed : 0;
  if (behind > 100) return `${count(behind, 'entry', 'entries')} behind`;
  return isCurrent(s) && applied < committed - 100 ? 'applying entries' : '';
}

const ORDERS = [['kill', 'Kill', 'start', 'Start'], ['pause', 'Pause', 'continue', 'Resume'], ['pull', 'Partition', 'plug', 'Heal']];

function drawServer(s, i, columns, lead) {
  const row = $('rows').children[i], [name, , orders] = row.firstChild.children, {role, contact} = describe(s, lead);
  const kind = `server ${s.process} ${s.is_cut ? 'partitioned' : ''}`;
  if (row.className !== kind) row.className = kind;
  fill(name, html`Server ${s.node} <span class="${role === 'leader' ? role : ''}">${role}</span>`);
  fill(name.nextSibling, html`${s.status && `term ${s.status.term}; ${contact}`}`);
  const isDown = s.process === 'down', isPaused = s.process === 'paused';
  [isDown, isPaused, s.is_cut].forEach((isDone, j) => {
    const button = orders.children[j], [order, words, back, backWords] = ORDERS[j], text = isDone ? backWords : words;
    if (button.textContent !== text) button.textContent = text;
    button.dataset.order = isDone ? back : order;
    button.disabled = hasEnded || s.process === 'starting' || j > 0 && isDown || j === 2 && isPaused;
  });
  drawStrip(row.children[1], s, i, columns);
  fill(row.lastChild, reachWords(s, lead));
}

/** An entry keeps its element as long as it is shown, so that its moves are animated. */
function drawStrip(strip, s, i, columns) {
  const entries = strip.entries ??= new Map(), seen = new Set();
  columns.forEach((w, at) => {
    const reach = reachOf(s, w);
    if (!reach) return;
    seen.add(w.index);
    const kind = `entry ${KINDS[reach]}`, place = `translateX(${at * COLUMN}px)`;
    let entry = entries.get(w.index);
    if (!entry) {
      entries.set(w.index, entry = strip.appendChild(document.createElement('span')));
      const [key, value] = w.text.split('=');
      fill(entry, html`<span>${key}=<wbr>${value}</span>`);
      const from = s.node === w.leader ? [-120, 0] : [0, (w.leader - 1 - i) * strip.parentElement.offsetHeight];
      if (!calm.matches && heard.length) entry.animate([{transform: `translate(${at * COLUMN + from[0]}px,${from[1]}px)`}, {transform: place}], {duration: 380, easing: 'ease-out'});
    }
    if (entry.className !== kind) entry.className = kind;
    if (entry.style.transform !== place) entry.style.transform = place;
  });
  for (const [index, entry] of entries) {
    if (seen.has(index)) continue;
    entry.remove();
    entries.delete(index);
  }
}

function drawPlaces(columns) {
  fill($('places'), html`${columns.map((w, i) => html`<span data-at="${i * COLUMN}">${isSlow() && w.index === film.write.index ? html`slow motion<b>${time(film.steps[film.shown - 1].us)}</b>` : html`log index<b>${w.index.toLocaleString('en')}</b>${columns[i - 1]?.term !== w.term && `term ${w.term}`}`}</span>`)}`);
  for (const place of $('places').children) place.style.transform = `translateX(${place.dataset.at}px)`;
}

/** Answers per second, a graph of the last half minute, and how long the client has been waiting. */
function drawLoad({answered, unanswered, lost, waiting_ms: waiting}) {
  const rate = (i) => {
    const [a, b] = [past[Math.max(0, i - 5)], past[i]];
    return b.ms > a.ms ? (b.answered - a.answered) / (b.ms - a.ms) * 1000 : 0;
  };
  const rates = past.map((_, i) => rate(i)), max = Math.max(100, ...rates), isLate = waiting > 400;
  $('answers').className = isLate ? 'late' : '';
  fill($('answers'), hasEnded ? html`<b>no writes</b>since the demo ended` : isLate ? html`<b>no answer</b>for ${seconds(waiting)}` : html`<b>${Math.round(rates.at(-1))} writes/s</b>are answered`);
  $('pulse').firstChild.setAttribute('d', rates.length > 1 ? `M${rates.map((r, i) => `${300 - rates.length + i} ${(39 - r / max * 37).toFixed(1)}`).join('L')}` : '');
  fill($('counts'), html`${count(answered, 'answer')}, ${lost ? html`<span class="lost">${count(lost, 'write')} lost</span>` : 'nothing lost'}${unanswered > 0 && html`<br><span class="dim">${count(unanswered, 'write')} without an answer</span>`}`);
}

function draw() {
  if (!now) return;
  const lead = leader(now), {servers, load} = now;
  if ($('rows').childElementCount !== servers.length) {
    fill($('rows'), html`${servers.map(({node}) => html`<div class="server"><div><h3></h3><p></p><div class="do" data-node="${node}" role="group" aria-label="Server ${node}">${ORDERS.map(() => html`<button></button>`)}</div></div><div class="strip"></div><div class="reach"></div></div>`)}`);
  }
  const fit = Math.max(1, Math.floor(($('places').clientWidth + 6) / COLUMN)), columns = load.writes.slice(0, fit).reverse();
  drawPlaces(columns);
  servers.forEach((s, i) => drawServer(s, i, columns, lead));
  drawLoad(load);
}

// ── What is said ─────────────────────────────────────────────────────────────────────────────────

const say = (words) => { if ($('say').textContent !== words) $('say').textContent = words; };

function tell(words) {
  heard.unshift({words, at: new Date().toTimeString().slice(0, 8)});
  heard.length = Math.min(heard.length, 30);
  fill($('news'), html`${heard.map((it) => html`<li>${it.words} <time>${it.at}</time></li>`)}`);
  say(words);
  readUntil = performance.now() + READING;
  // People who have just done something watch its effect, not the slow motion.
  if (film) film.shown = film.steps.length;
}

let source = null;
const turn = new StreamTurn(() => {
  source.close();
  readUntil = Infinity;
  say(`Not connected: ${CROWDED}.`);
}, connect);

function connect() {
  if (turn.isLost) say('');
  readUntil = 0;
  turn.take();
  source = Object.assign(new EventSource('/v1/events'), {onmessage: hear, onerror: end});
}

function hear({data}) {
  const state = JSON.parse(data);
  if (state.ms < now?.ms) return location.reload(); // another demo has begun at the same address
  now = state;
  hasEnded = false;
  past.push({ms: now.ms, answered: now.load.answered, committed: Object.fromEntries(now.servers.map((s) => [s.node, s.status?.committed]))});
  if (past.length > 300) past.shift();
  look(now.load.writes[0]);
  news.tell(now).forEach(tell);
  draw();
}

function end() {
  hasEnded = true;
  clearTimeout(film?.timer);
  if (film) film.shown = film.steps.length;
  say('The demo has ended.');
  draw();
}

connect();

$('rows').onclick = async ({target}) => {
  const {order} = target.dataset;
  if (!order) return;
  const answer = await fetch(`/servers/${target.parentElement.dataset.node}/${order}`, {method: 'POST'}).catch(() => null);
  if (answer && !answer.ok) tell(`That did not work: ${(await answer.json()).error}.`);
};
addEventListener('resize', draw);
