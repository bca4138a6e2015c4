// Updates the page to match a plan, and touches only what has changed. Sizes are read beforehand, so drawing never waits for them.

import {sourceOf} from './state.js';
import {TAG, heads, layout} from './scene.js';
import {fill, html, name, prefixName, time, wholeName} from './words.js';

const $ = (id) => document.getElementById(id);
const calm = matchMedia('(prefers-reduced-motion: reduce)');
const EASE = 'cubic-bezier(.3, .6, .2, 1)';

const shown = new Map();
let seen = new Set();

/** The element of an item, which stays the same as long as the item is shown. */
function one(id, tag = 'div') {
  seen.add(id);
  let element = shown.get(id);
  if (!element) {
    element = $('scene').appendChild(document.createElement(tag));
    shown.set(id, element);
  }
  return element;
}

function put(element, css, kind, content) {
  if (element.css !== css) element.style.cssText = element.css = css;
  if (element.kind !== kind) element.className = element.kind = kind;
  if (content?.raw !== element.content) {
    fill(element, content ?? html``);
    for (const part of element.querySelectorAll('[data-css]')) part.style.cssText = part.dataset.css;
  }
}

const box = (i) => `transform:translate(${i.x.toFixed(1)}px,${i.y.toFixed(1)}px);width:${i.w.toFixed(1)}px;height:${i.h.toFixed(1)}px`;

/** Draws a state. `motion` is how fast things move to their new places; 0 is at once. */
export function draw(s, view, motion) {
  const p = layout(s, view), speed = calm.matches ? 0 : motion;
  seen = new Set();
  document.body.classList.toggle('dead', s.down);
  document.body.classList.toggle('still', !speed);
  ground(p);
  words(p, view);
  for (const i of p.items) {
    const element = one(i.id, i.what ? 'button' : 'div'), isNew = element.css === undefined;
    element.what = i.what;
    put(element, box(i), `it ${i.kind}`, i.content);
    if (element.label !== i.label) element.ariaLabel = element.title = element.label = i.label ?? '';
    // The picture is one stop for Tab; the arrow keys go on from there.
    if (isNew && i.what) element.tabIndex = i.id === 'memtable' ? 0 : -1;
    if (isNew && !i.what) element.ariaHidden = true;
    if (isNew && speed) appear(element, i, p, speed);
  }
  if (s.trace) trace(p, view);
  for (const [id, element] of shown) {
    if (seen.has(id)) continue;
    shown.delete(id);
    if (element === document.activeElement) (shown.get('label memtable') ?? shown.get('label L0')).focus({preventScroll: true});
    if (speed && element.kind.startsWith('it')) vanish(element);
    else element.remove();
  }
  fill($('wires'), html`${p.paths}`);
  return p;
}

/** A new version comes from the client, a replayed one from the log, and a copy from its original; what is flushed falls through the line. */
function appear(element, i, p, speed) {
  const from = i.isAgain ? [p.slim ? p.left : 60, p.logs] : i.isFrame || i.isVersion ? p.slim ? [p.width / 2, -30] : [118, 91] : null;
  const to = `translate(${i.x}px,${i.y}px)`;
  if (i.original) element.animate([{transform: `translate(${i.original.x}px,${i.original.y}px)`}, {transform: to}], {duration: 520 / speed, easing: EASE});
  else if (from) element.animate([{transform: `translate(${from[0]}px,${from[1]}px) scale(.3)`, opacity: .4}, {transform: to, opacity: 1}], {duration: 480 / speed, easing: EASE});
  else if (i.isFlushed && !p.hasCells) element.animate([{transform: `translate(${i.x}px,${p.shelves[1]}px)`}, {transform: to}], {duration: 500 / speed, easing: 'ease-in'});
  else element.animate([{opacity: 0}, {}], 250);
}

function vanish(element) {
  element.inert = true;
  const to = {opacity: 0, transform: `${element.style.transform} translateY(10px) scale(.7)`};
  element.animate([{}, to], {duration: 380, easing: 'ease-in'}).onfinish = () => element.remove();
}

/** The answer goes back to the client. */
export function answer(p, seq, speed) {
  const frame = p.items.find((i) => i.id === `f${seq}`);
  if (!frame || calm.matches || p.slim) return;
  const dot = $('scene').appendChild(Object.assign(document.createElement('i'), {className: 'dot'}));
  const steps = [{transform: `translate(${frame.x + frame.w / 2}px,${frame.y}px)`}, {transform: 'translate(205px,152px)'}];
  dot.animate(steps, {duration: 420 / speed, easing: 'ease-out'}).onfinish = () => dot.remove();
}

// ── The ground: memory, the waterline, disk, and the bottom ──────────────────────────────────────

function ground(p) {
  const left = p.slim ? 0 : 236;
  $('scene').style.height = p.slim ? `${p.height}px` : '';
  $('scene').style.minHeight = p.slim ? '' : `${p.end + 24}px`;
  $('memory').style.cssText = `left:${left}px;right:0;height:${p.water}px`;
  $('disk').style.cssText = `top:${p.water}px;right:0;bottom:0`;
  $('floor').style.cssText = `top:${p.rows[6] - 7}px;left:${left}px`;
  $('gone').textContent = p.s.replaying === null ? 'The process is gone, and its memory with it.' : 'A new process replays the WAL into its memory.';
  $('gone').style.cssText = `left:${p.left + 8}px;top:${p.shelves[1] + p.u * .3}px`;
}

function words(p, view) {
  for (const l of p.labels) {
    const element = one(`label ${l.id}`, l.what ? 'button' : 'div');
    element.what = l.what;
    put(element, `transform:translate(${l.x ?? (p.slim ? 8 : 250)}px,${l.y}px)`, `label ${l.isMemory ? 'memlabel' : ''} ${p.hasGutter ? 'beside' : ''}`, html`${l.heading && html`<b>${l.heading}</b>`}${l.note}`);
  }
  const isTall = p.keyStyle === 'sideways', {trace} = p.s;
  const keys = heads(p, view.zoom);
  for (const [i, h] of keys.entries()) {
    const css = p.keyStyle === 'staggered' ? `transform:translate(${h.x - h.w / 2}px,${2 + i % 2 * 15}px);width:${2 * h.w}px;height:15px;line-height:15px`
      : `transform:translate(${h.x}px,2px);width:${h.w}px;text-align:${h.align ?? 'center'}${isTall ? `;writing-mode:vertical-rl;height:48px;line-height:${h.w}px` : ''}`;
    const element = one(h.id, 'button');
    put(element, css, `key ${p.hasColumns ? h.w < 46 && !isTall ? 'tight' : '' : `tick-${h.align}`} ${h.key === undefined ? 'prefix' : trace?.key === h.key ? 'asked' : ''}`, html`${h.words}`);
    element.what = {ask: h.key, prefix: h.prefix};
    element.tabIndex = -1;
    element.ariaLabel = element.title = !view.canAsk ? h.words : h.key === undefined ? `list ${prefixName(h.prefix)}` : `get ${p.hasColumns ? wholeName(h.key) : h.words}`;
  }
  if (p.slim) return;
  const side = (id, x, y, content) => put(one(id), `transform:translate(${x}px,${y}px)`, 'side', content);
  if (!p.s.down && p.hasMemory) {
    if (view.canAsk && keys.length) side('ask', 250, 5, html`click to ${keys[0].key === undefined ? 'list' : 'get'}`);
    side('above', p.left, p.water - 19, html`<b>Memory</b> is gone when the process dies`);
    side('below', p.left, p.water + 4, html`<b>Disk</b> stays`);
  }
  if (p.s.logs.length) side('log', 16, p.water + 10, html`<b>WAL</b> (write-ahead log)<br>every write, in order of arrival`);
  const edits = p.s.edits.slice(0, 5).map((e) => html`<button data-job="${e.number ?? e.job}" title="Go back to it">${e.number === undefined ? `job ${e.job}` : `edit ${e.number}`}: ${e.text}</button>`);
  side('manifest', 16, p.logs + (p.s.logs.length ? 158 : -30), html`<div id="edits"><button data-manifest><b>Manifest</b></button>${edits.length ? 'what changed the tree, newest first' : 'no change since it was opened'}${edits}</div>`);
  put(one('legend'), `left:${p.left}px;top:auto;bottom:9px`, 'side', p.hasCells ? CELLS : BARS(p, view));
}

const sample = (kind, text, meaning) => html`<span><span class="${kind}">${text}</span>${meaning}</span>`;
const CELLS = html`<div id="legend"><span class="wide">Across is the key, down is the age:</span>${[sample('v', '9', 'newest version'), sample('v old', '12', 'hidden or expired'), sample('v del', 'del', 'tombstone'), sample('frame unsynced', '', 'not fsynced yet')]}</div>`;
const BARS = (p, {zoom: [a, b]}) => html`<div id="legend"><span class="wide">Across is the key, down is the age.</span>${p.paths.length > 0 && html`<span>Height: how much data is there. Scroll or press + for single SSTables.</span>`}${b - a < 1 && html`<button data-whole>Whole store</button>`}</div>`;

// ── A read is a line dropped at its key: it ends at the first version it meets ───────────────────

const OUTCOMES = {out_of_range: 'key range: skipped', too_new: 'newer than this read: skipped', filter_negative: 'Bloom filter: not here', absent: 'not there', false_positive: 'Bloom filter said maybe: not there', failed: 'could not be read'};

/** A row has room for one tag. The step for a range tombstone replaces the one that passed its row, but not the one that found the version. */
function taggedSteps({steps, deleted_by: deletedBy}) {
  const rowOf = (step) => step.level || (step.number ?? step.where), last = steps.at(-1);
  const passed = deletedBy && steps.find((step) => step !== last && rowOf(step) === rowOf(last));
  return steps.filter((step) => !passed || step !== (passed.outcome === 'found' ? last : passed));
}

function trace(p, view) {
  const {trace: t} = p.s, steps = taggedSteps(t), x = p.hasCells ? p.at(t.key) + p.cell / 2 : p.at(t.p), isLeft = x < p.left + p.width / 2, room = (isLeft ? view.width - x : x - p.left) - 10, gap = 6;
  let end = p.head;
  steps.forEach((step, i) => {
    const item = step.number && p.items.find((it) => it.id === `t${step.number}`), goal = step.outcome === 'found' && p.items.find((it) => it.seq === step.seqno);
    const shelf = p.shelves[{memtable: 0, immutable: 1}[step.where]], row = item?.y ?? shelf ?? p.rows[step.level] ?? p.end;
    // Among cells, it has a line of its own above them.
    const y = p.hasCells ? row + TAG / 2 : row + (item?.h ?? p.u) / 2;
    const isDeciding = !!t.deleted_by && step === t.steps.at(-1);
    if (!isDeciding) end = goal ? goal.y : y;
    const found = step.outcome === 'found', words = isDeciding ? 'this range delete hides it' : found ? t.isFound ? `found ${t.found}` : t.expired ? 'found: expired' : t.isRangeDeleted ? 'found: hidden by a range delete' : 'tombstone: deleted' : OUTCOMES[step.outcome];
    const spent = sourceOf(step) ? ` · block ${step.block} from ${sourceOf(step)}, ${time(step.us)}` : step.us > 100 ? ` · ${time(step.us)}` : '', cost = p.slim ? '' : spent + (step.opened && spent ? sourceOf(step) ? ' with opening the SSTable' : ' to open the SSTable' : ''), isAbsent = i === steps.length - 1 && !found;
    const css = `--i:${i};${isLeft ? `left:${x + gap}px` : `left:auto;right:${view.width - x + gap}px`};top:${y - 8}px;max-width:${room}px`;
    // A step that has read a block leads to its bytes.
    const tag = one(`tag ${t.id} ${i}`, sourceOf(step) ? 'button' : 'div');
    if (sourceOf(step)) Object.assign(tag, {what: {block: [step.number, step.block]}, tabIndex: -1, title: `Show the bytes of block ${step.block}`});
    put(tag, css, `tag ${found ? 'yes' : 'skip'}`, html`<span class="spoken">${step.number ? `SSTable ${step.number}` : step.where === 'level' ? `L${step.level}` : step.where}: </span>${words}${cost}${isAbsent ? ' · so it is absent' : ''}`);
  });
  put(one(`read ${t.id}`), `left:${x - 1}px;top:${p.head - 4}px;height:${Math.max(0, end - p.head + 4)}px;--n:${steps.length}`, 'read', html``);
  one(`read ${t.id}`).title = `get ${name(t.key)}`;
}
