// Visits that hold the page against the command line. `BEACH` is the program, and `BEACH_STORES` the directory with the store in it.

import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import {WAIT_MAX_MS, address, browser, check, click, open, page, says, text, type, until} from './page-browser.mjs';

const {BEACH, BEACH_STORES} = process.env;

const lines = (program, ...words) => execFileSync(program, [...words, '--json'], {encoding: 'utf8', stdio: 'pipe'}).trim().split('\n').map((line) => JSON.parse(line));
const labels = (selector) => page.$$eval(`#scene > ${selector}:not([inert])`, (all) => all.map((e) => e.ariaLabel ?? ''));

/** Notes in `window.late` how many frames pass between an event's arrival and the caption that `window.awaited` names for it. */
function countFrames() {
  window.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      this.addEventListener('message', async ({data}) => {
        const [event, caption] = window.awaited ?? [];
        if (!event || !data.includes(event)) return;
        window.awaited = null;
        let frames = 0;
        for (const from = window.heard.length; !window.heard.slice(from).some((it) => it.includes(caption)); frames++) await new Promise(requestAnimationFrame);
        window.late = [frames];
      });
    }
  };
}

/** Presses a button. Frames are counted instead of time, since the machine may be busy. */
async function isPrompt(button, event, caption) {
  await page.evaluate((it) => { [window.awaited, window.late] = [it, null]; }, [event, caption]);
  await click(button);
  const [frames] = await until(caption, () => window.late);
  assert(frames <= 3, `"${caption}" came ${frames} frames late`);
}

/** Writes past the page, which then has seconds of it to play. */
async function putAll(words) {
  for (const word of words.split(' ')) assert((await fetch(new URL(`/v1/keys/${word}`, address), {method: 'PUT', body: word.length})).ok);
}

/** Repeats a comparison until the picture has caught up with the store. */
async function soon(compare) {
  for (const end = Date.now() + WAIT_MAX_MS; ; await page.evaluate(() => new Promise((resolve) => { setTimeout(resolve, 100); }))) {
    try {
      return await compare();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

async function compareLog(store) {
  const logs = (await labels('.logbar')).sort().map((it) => path.join(store, it.slice('WAL '.length)));
  const ops = logs.flatMap((log) => lines(`${BEACH}-walDump`, '--ops', log)).filter((it) => it.t === 'op');
  const frames = await page.$$eval('#scene > button.frame:not([inert])', (all) => all.sort((a, b) => a.getBoundingClientRect().x - b.getBoundingClientRect().x).map((e) => e.ariaLabel));
  assert(ops.some((op, i) => op.key < ops[i - 1]?.key), 'the keys have arrived in their order');
  assert.deepEqual(frames, ops.map((op) => `#${op.seqno}: WAL frame of put ${op.key}=${op.value}`));
}

async function compareTree(store) {
  const all = lines(BEACH, '--db', store, 'lsm'), tables = all.filter((it) => it.t === 'table'), summary = all.at(-1);
  const shown = (await labels('.bar')).filter((it) => it.startsWith('SSTable '));
  assert.deepEqual(shown.sort(), tables.map((t) => `SSTable ${String(t.number).padStart(6, '0')}.sst, ${t.bytes} B, in L${t.level}, ${t.smallest} … ${t.largest}`).sort());
  const gauges = await Promise.all(['write', 'read', 'space'].map(async (it) => +await text(`[data-gauge=${it}] b`)));
  [summary.write_amplification, summary.read_amplification, summary.space_amplification_estimate].forEach((figure, i) => assert(Math.abs(gauges[i] - figure) < .011, `${gauges}: ${figure}`));
  const keys = lines(BEACH, '--db', store, 'scan').flatMap((it) => it.key ?? []);
  const holds = await text('#holds');
  assert(holds.startsWith(`${keys.length} keys from ${keys[0]} to ${keys.at(-1)}.`) && holds.includes(` in ${tables.length} SSTables`), holds);
}

const OUTCOMES = {absent: 'not there', out_of_range: 'key range: skipped', filter_negative: 'Bloom filter: not here', false_positive: 'Bloom filter said maybe', found: 'found'};

async function compareGet(store, key) {
  await type(key, '');
  await click('#get');
  await says(`^${key} is `);
  const steps = lines(BEACH, '--db', store, 'explain', 'get', key).filter((it) => it.t === 'step');
  const wanted = steps.map((it) => `${it.path ? `SSTable ${+path.parse(it.path).name}` : it.where === 'level' ? `L${it.level}` : it.where}: ${OUTCOMES[it.outcome]}`);
  const tags = await page.$$eval('#scene .tag', (all) => all.map((e) => e.textContent));
  assert.deepEqual(tags.map((it, i) => it.slice(0, wanted[i]?.length)), wanted);
  const covered = await page.evaluate(() => {
    const boxes = (selector) => [...document.querySelectorAll(`#scene > ${selector}`)].map((e) => Object.assign(e.getBoundingClientRect(), {words: e.textContent}));
    return boxes('.tag').filter((a) => boxes('.v').some((b) => a.left < b.right && b.left < a.right && a.top < b.bottom - 1 && b.top < a.bottom - 1)).map((it) => it.words);
  });
  assert.deepEqual(covered, []);
}

/** Every part can be reached with the arrow keys and has a name; Enter explains it, and Escape leads back. */
async function useKeyboard() {
  await page.focus('#delete');
  for (let i = 0; i < 20 && !await page.$('#scene > .it:focus'); i++) await page.keyboard.press('Tab');
  const missed = await page.evaluate(() => {
    const left = new Set(document.querySelectorAll('#scene > button'));
    for (const key of ['ArrowLeft', 'ArrowRight']) {
      for (let last = null; last !== document.activeElement; last.dispatchEvent(new KeyboardEvent('keydown', {key, bubbles: true}))) left.delete(last = document.activeElement);
    }
    return [...left].map((e) => e.ariaLabel);
  });
  assert.deepEqual(missed, []);
  const names = (node) => [node.role === 'button' && node.name, ...(node.children ?? []).flatMap(names)];
  const heard = names(await page.accessibility.snapshot());
  for (const label of await labels('button.it')) assert(heard.includes(label), label);
  await page.focus('button.v.l6');
  await page.keyboard.press('Enter');
  assert.match(await text('#panel:focus'), /All versions, newest first/);
  await page.keyboard.press('Escape');
  assert(await page.$('button.v.l6:focus'), 'the focus is back');
}

/** The saved file says the same sentences and ends with the same picture, and asks for nothing. */
async function replay() {
  const picture = async () => [await text('#holds'), await text('[data-gauge=write] b'), ...(await labels('button.it')).sort()];
  const before = await picture(), said = await page.evaluate(() => window.heard), kept = path.join(BEACH_STORES, 'beachdb-practice.html');
  await (await browser.target().createCDPSession()).send('Browser.setDownloadBehavior', {behavior: 'allow', downloadPath: BEACH_STORES});
  await click('#keep');
  await soon(() => assert(fs.readFileSync(kept, 'utf8').endsWith('</html>\n')));
  const asked = [];
  page.on('request', (request) => /^(file|data):/.test(request.url()) || asked.push(request.url()));
  await open(`file://${kept}`);
  await says('A recording from');
  await page.select('#speed', '4');
  await click('#play');
  await until('a film that moves', () => window.heard.length > 2);
  const played = await page.evaluate(() => Array.from({length: 500}, () => {
    document.getElementById('step').click();
    return document.getElementById('say').textContent;
  }).concat(window.heard));
  assert.deepEqual(said.slice(1).filter((it) => !played.includes(it) && !it.startsWith('Memory is above')), []);
  assert.deepEqual(await picture(), before);
  await click('button.bar.l6:not([inert])');
  assert.match(await text('#explained'), /magic/);
  assert.equal(await page.$('#scene img, #holds img'), null);
  await check('recording');
  assert.deepEqual(asked, []);
}

export async function facts() {
  const store = path.join(BEACH_STORES, fs.readdirSync(BEACH_STORES).find((it) => it.startsWith('beach-')), 'practice');
  // Without motion, the page sends nothing by itself.
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  await page.evaluateOnNewDocument(countFrames);
  await putAll('apple');
  await open(address);
  await soon(() => compareLog(store));
  await soon(() => compareTree(store));
  for (const key of ['fig', 'quince', 'grape']) await compareGet(store, key);
  await useKeyboard();

  await putAll('wave tide sand reef pier oar');
  await type('</script><img src=x>$&é', 'a value');
  await isPrompt('#put', 'a value', '</script><img src=x>$&é=a value goes');
  assert.equal(await page.$eval('#client', (e) => e.querySelector('#key').value + e.querySelector('#value').value), '');
  lines(BEACH, '--db', store, 'compact');
  await putAll('net kelp dune');
  await isPrompt('#kill', '"killed"', 'Kill −9');
  assert.equal(await page.evaluate(() => document.getAnimations().filter((it) => it.effect.getTiming().duration > 10).length), 0, 'reduced motion');
  await page.select('#speed', '4');
  await says('Recovered in');
  await soon(() => compareLog(store));
  await soon(() => compareTree(store));
  await replay();

  await open(address);
  await says('small database');
  await putAll('a b c d e f');
  await isPrompt('#reset', '"hello"', 'An empty store');
}

export async function memory() {
  const holds = (words) => until(words, (it) => new RegExp(it).test(document.getElementById('holds').textContent), words);
  await holds('^5,500 entries from word0000 to word5499: all in memory \\(memtable <?1 % full\\)');
  assert.deepEqual(await labels('.key'), ['0000', '1375', '2750', '4125', '5499'].map((it) => `get word${it}`));
  await type('zebra', 'last');
  await click('#put');
  await holds('^5,501 entries from word0000 to zebra');
  lines(BEACH, '--db', path.join(BEACH_STORES, 'words'), 'flush');
  await holds('^5,501 entries from word0000 to zebra: all in 1 SSTable');
  await until('a table as wide as its keys', () => document.querySelector('#scene .bar.many:not([inert])')?.offsetWidth > 800);
  const {write_amplification: figure} = lines(BEACH, '--db', path.join(BEACH_STORES, 'words'), 'lsm').at(-1);
  assert(figure < 1);
  await soon(async () => assert.equal(+await text('[data-gauge=write] b'), figure));
  await soon(async () => assert.equal(await text('[data-gauge=writes] b'), '0.0'));
  await click('[data-gauge=write]');
  assert.match(await text('#explained'), new RegExp(`Compression has shrunk your data to ${Math.round(figure * 100)} %`));
  await click('#holds button');
  await says('word0000 is sand');
  await click('#calls [data-call]');
  await soon(async () => assert.match(await text('#explained .value'), /^sand/));
  await check('memory');
}
