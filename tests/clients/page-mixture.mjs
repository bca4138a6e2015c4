// Runs a seeded mixture of operations on a practice store, and compares the picture with the store after each step.

import assert from 'node:assert/strict';
import {WAIT_MAX_MS, address, click, page, report, until, wait} from './page-browser.mjs';

const STEPS = 100;
const KEYS = 'apple banana cherry date fig grape kiwi lemon mango melon orange papaya peach pear plum quince'.split(' ');

/** Returns a function that draws numbers below its argument, the same ones in every run. */
export function seeded(seed) {
  let state = seed;
  return (bound) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor(state / 2 ** 32 * bound);
  };
}

async function send(method, path, body) {
  const answer = await fetch(new URL(path, address), {method, body});
  assert.ok(answer.ok, `${method} ${path}: ${await answer.text()}`);
}

/** Returns the store's state, which the server reads from the files for each new observer. */
async function storeState() {
  const reading = new AbortController();
  const answer = await fetch(new URL('/v1/events', address), {signal: reading.signal});
  let text = '';
  for await (const chunk of answer.body.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    const hello = text.split('\n').slice(0, -1).find((line) => line.includes('"t":"hello"'));
    if (hello) {
      reading.abort();
      return JSON.parse(hello.slice('data:'.length)).state;
    }
  }
  throw new Error('the events ended before the state came');
}

/** Returns every entry of a store and its place, in the words of the picture's labels. */
function storedEntries({logs, levels}) {
  const describe = (entry, place) => `#${entry.seq}: ${entry.value === null ? `delete ${entry.key}` : `put ${entry.key}=${entry.value}`}, in ${place}`;
  const inMemory = logs.flatMap((log) => log.list.map((entry) => describe(entry, 'the memtable')));
  const onDisk = levels.flatMap((tables, level) => tables.flatMap((table) => table.list.map((entry) => describe(entry, `SSTable ${table.n} of L${level}`))));
  return [...inMemory, ...onDisk].sort();
}

function drawnEntries() {
  return page.$$eval('#scene button.v:not([inert])', (cells) => cells.map((cell) => cell.ariaLabel.replace(/^\S+ /, '').replace(', hidden by a newer version', '')).sort());
}

/** Waits until the store is idle and the picture has caught up with it. Returns the store's state. */
async function compare(step) {
  const deadline = Date.now() + WAIT_MAX_MS;
  for (;;) {
    const state = await storeState().catch(() => null); // A killed store does not answer.
    const drawn = await drawnEntries();
    const isIdle = state && state.jobs.length === 0 && state.memtables.length === 1 && state.memtable.entries < 4;
    if (isIdle && drawn.join() === storedEntries(state).join()) return state;
    if (Date.now() > deadline) assert.deepEqual(drawn, state && storedEntries(state), `after ${step}`);
    if (Date.now() > deadline) assert.fail(`the store is not idle after ${step}`);
    await wait(20);
  }
}

/**
 * Runs in the page. It plays the store's events a second time, one by one, and lays out the picture after each. The newest put of
 * every key must always be in it, also in the moments between a flush and a compaction.
 */
async function watchEveryEvent() {
  const [{Player}, {layout}, {isListed, versions}] = await Promise.all(['player', 'scene', 'state'].map((name) => import(`/page/${name}.js`)));
  const view = {width: 1280, height: 600, zoom: [0, 1], entries: 4, hasMemory: true};
  const player = new Player();
  const newest = new Map();
  window.watched = {events: 0, missing: [], outputs: []};

  const check = (event) => {
    const known = event.t === 'hello' ? versions(player.state).sort((a, b) => a.seq - b.seq) : event.t === 'write' ? [event] : [];
    for (const entry of known) newest.set(entry.key, entry);
    if (event.t === 'compaction_ended') window.watched.outputs.push(event.output);
    if (player.state.down || !isListed(player.state)) return;

    const drawn = new Set(layout(player.state, view).items.map((item) => item.seq));
    for (const {key, value, seq} of newest.values()) {
      if (value !== null && !drawn.has(seq)) window.watched.missing.push(`${key} #${seq} after ${event.t}`);
    }
    window.watched.events++;
  };
  new EventSource('/v1/events').onmessage = ({data}) => {
    player.take(JSON.parse(data));
    while (player.waiting) player.step().forEach(check);
  };
}

export async function mixture() {
  await until('a store', () => document.querySelectorAll('#scene .v').length > 15);
  await click('#demo');
  await page.$eval('#speed', (select) => select.add(new Option('very fast', '1000')));
  await page.select('#speed', '1000');
  await compare('the start');
  await page.evaluate(watchEveryEvent);
  await until('a second observer', () => window.watched.events > 0);

  const below = seeded(1);
  for (let step = 1; step <= STEPS; step++) {
    const key = KEYS[below(KEYS.length)];
    const choice = below(100);
    if (choice < 75) await send('PUT', `/v1/keys/${key}`, String(1 + below(99)));
    else if (choice < 88) await send('DELETE', `/v1/keys/${key}`);
    else if (choice < 97) await page.evaluate((it) => [...document.querySelectorAll('.key')].find((e) => e.textContent === it)?.click(), key);
    else await send('POST', '/practice/kill');
    await compare(`step ${step}`);
    // The server shows only 16 writes between two of its ticks. Stay below that rate.
    await wait(40);
  }

  const {events, missing, outputs} = await page.evaluate(() => window.watched);
  assert.deepEqual(missing.slice(0, 5), []);
  assert.ok(outputs.includes(5) && outputs.includes(6), `compactions wrote to ${outputs}`);
  Object.assign(report, {events, compactions: outputs.length});
}
