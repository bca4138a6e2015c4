// A visit to the page in a headless browser: `node page.mjs VISIT ADDRESS DIRECTORY`, with one of `visits`. Fails with what did
// not happen, or with anything the browser complains of; leaves screenshots in the directory.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import {address, browser, click, complaints, home, open, page, report, says, show, showAll, text, type, until, wait, what} from './page-browser.mjs';
import {book} from './page-book.mjs';
import {bytes} from './page-bytes.mjs';
import {embedded} from './page-embedded.mjs';
import {facts, memory} from './page-facts.mjs';
import {keyspaces, newKeyspace} from './page-keyspaces.mjs';
import {learner} from './page-learner.mjs';
import {lessonVisits} from './page-lessons.mjs';
import {edits} from './page-manifest.mjs';
import {mixture} from './page-mixture.mjs';
import {blocks, following, noticesAndLongKeys, reader} from './page-panels.mjs';
import {endedCluster, lessonWords, refusals, restarts} from './page-present.mjs';
import {expiry, reads} from './page-reads.mjs';
import {lessonModel, practiceTruth, present} from './page-truth.mjs';
import {writeProfile} from './profile.mjs';
import {siteVisits} from './site.mjs';

/** The picture is a function of the events: here are some that seldom come. */
async function checkPicture() {
  const wrong = await page.evaluate(async () => {
    const [{apply, blank, contents, newest, read, tables}, {layout}, {Player}] = await Promise.all(['state', 'scene', 'player'].map((it) => import(`/page/${it}.js`)));
    const play = (...events) => events.map(read).reduce(apply, blank());
    const table = (n, ...list) => ({n, size: 10, entries: 1, tombstones: 0, first: 'b', last: 'b', lo: 0, hi: 1, thick: 1, list});
    const one = table(5, {key: 'b', value: '1', seq: 1}), none = [[], [], [], [], [], [], []], jobs = [{t: 'compaction_begun', job: 3, inputs: [5], output: 6}];
    const hello = {t: 'hello', state: {name: 'it', seq: 1, memtable: {entries: 0, bytes: 0, full: 1}, memtables: [{entries: 0, bytes: 0, keys: []}], immutable: 0, logs: [], levels: none.with(0, [one]), jobs, edits: []}};
    const moved = play({t: 'changed', gone: [], levels: none.with(4, [one])}, {t: 'changed', gone: [5], levels: none.with(5, [one])});
    const ranged = play(hello, {t: 'write', key: 'a', to: 'c', value: null, seq: 2, log: 1, at: 0, size: 1}, {t: 'synced', seq: 2, us: 1});
    const many = Array.from({length: 1000}, (_, i) => ({...table(i + 10), first: `k${1000 + i}`, last: `k${1000 + i}`, list: undefined, lo: i / 1000, hi: (i + 1) / 1000}));
    const view = {width: 1200, height: 700, zoom: [0, 1], canAsk: true};
    // The end of a flush is reported after the compaction that it has caused.
    const begun = {t: 'compaction_begun', job: 8, inputs: [5, 7], output: 6}, player = new Player();
    [hello, begun, {t: 'flush_ended', job: 7, n: 7, table: table(7)}].forEach((event) => player.take(event));
    player.finish();
    const truths = {
      'a compaction begins with all its tables': player.state.levels[0].length === 2 && player.state.say.startsWith('L0 has 2 SSTables'),
      'its caption counts those that are still to be reported': play(hello, begun).say.startsWith('L0 has 2 SSTables'),
      'a beginning during a merge is drawn': layout(play(hello), view).items.length > 3,
      'a thousand tables are one shape': layout(play({t: 'changed', gone: [], levels: none.with(6, many)}), view).paths.some((path) => path.raw.includes('depth')),
      'a table that moves stays': moved.levels[5].length === 1 && tables(moved).length === 1,
      'a split flush adds all its SSTables': tables(play(hello, {t: 'flush_split', job: 8, tables: [table(8), table(9)]})).length === 3,
      'a table that the beginning told of is there once': tables(play(hello, {t: 'flush_ended', job: 2, table: one, us: 1})).length === 1,
      'keys that are deleted or the store\'s own are not counted': contents(ranged).keys === 0 && contents(play(hello, {t: 'write', keyspace: '#1', key: 'k', value: '2', seq: 2}, {t: 'synced', seq: 2, us: 1})).keys === 1,
      'a range delete hides what it deletes': newest(ranged).get('b') === 2,
    };
    return Object.keys(truths).filter((it) => !truths[it]);
  });
  if (wrong.length) throw new Error(`not so: ${wrong.join('; ')}`);
}

const visits = {
  mixture,
  writeProfile,
  facts,
  memory,
  keyspaces,
  newKeyspace,
  edits,
  book,
  embedded,
  bytes,
  reads,
  expiry,
  learner,
  restarts,
  lessonWords,
  refusals,
  endedCluster,
  lessonModel,
  practiceTruth,
  present,
  blocks,
  following,
  noticesAndLongKeys,
  reader,
  ...lessonVisits,
  ...siteVisits,

  async practice() {
    await until('a store', () => document.querySelectorAll('#scene .v').length > 15);
    if (address.startsWith('http')) await checkPicture();
    await click('#demo'); // nothing but what is asked here
    for (const isShown of [false, true]) {
      assert.equal(await page.$eval('#gauges', (e) => e.checkVisibility()), isShown);
      await click('#show-gauges');
    }
    await page.select('#speed', '4');
    await type('fig', '10');
    await click('#put');
    await says('The WAL is fsynced: put fig=10');
    await type('<img src=x onerror=alert(1)>', '<b>bold</b>');
    await click('#put');
    await says('SSTable \\d+ is safe on disk');
    for (const fruit of ['kiwi', 'lemon', 'melon', 'plum']) { // the fourth table of L0
      await type(fruit, '1');
      await click('#put');
    }
    await says(' became ');
    await until('an idle tree', () => ['L00 SSTables', 'L50 SSTables'].every((it) => [...document.querySelectorAll('.label')].some((e) => e.textContent.startsWith(it))));
    await page.evaluate(() => [...document.querySelectorAll('.label')].find((e) => e.textContent === 'L1–L4 empty').click());
    await until('an explanation of the numbering', () => document.getElementById('explained').textContent.includes('always numbered L0 to L6'));
    await page.keyboard.press('Escape');
    if (await page.$('#scene img, #scene b b')) throw new Error('markup of a key was taken for the page\'s own');
    await page.evaluate(() => [...document.querySelectorAll('.key')].find((e) => e.textContent === 'fig').click());
    await says('fig is 10');
    await until('the steps of a get', () => document.querySelector('.tag.yes'));
    await showAll('get');
    await type('fig', '');
    await click('#delete');
    await says('The WAL is fsynced: delete fig');

    // A panel has the bytes of the real files.
    for (const [thing, part] of [['button.frame', 'key "fig"'], ['button.bar.l6', 'magic']]) {
      await click(thing);
      await until(`the bytes of ${thing}`, (it) => document.querySelector('#panel .hex')?.parentElement.textContent.includes(it), part.replace('key ', ''));
    }
    await showAll('panel');
    await page.keyboard.press('Escape');
    await until('a closed panel', () => document.getElementById('panel').hidden);

    await click('#kill');
    await until('a dead process', () => document.body.classList.contains('dead'));
    await show('killed');
    await says('Recovered in');
    report.recovered = await text('#say');

    // Back in time, and to now again.
    const before = await text('#say');
    await page.$eval('#time input', (e) => { e.value = 4; e.dispatchEvent(new Event('input')); });
    await until('an older picture', (it) => document.getElementById('say').textContent !== it && document.getElementById('play').textContent === 'To now', before);
    await click('#step');
    await click('#play');
    await until('the present', () => document.getElementById('play').textContent !== 'To now');

    await click('#reset');
    await says('An empty store');
    await click('#demo');
    await until('a store that is played with', () => document.querySelectorAll('#scene .v').length > 2);
  },

  async watch() {
    await until('tables', () => document.querySelector('#scene .depth, #scene .bar.many'));
    if (await page.$eval('#put', (e) => e.checkVisibility())) throw new Error('a store in use can be changed');
    assert(await page.$eval('#gauges', (e) => e.checkVisibility()), 'the gauges of a server are hidden');
    await until('gauges', () => /\d/.test(document.querySelector('[data-gauge=writes] b')?.textContent));
    report.draw_ms = await page.evaluate(async () => { // the whole picture, in each of a hundred frames
      const times = [];
      for (let i = 0; i < 100; i++) {
        await new Promise(requestAnimationFrame);
        const began = performance.now();
        dispatchEvent(new Event('resize'));
        times.push(performance.now() - began);
      }
      times.sort((a, b) => a - b);
      return {p50: times[50], p95: times[95]};
    });
    await showAll('load');
    await until('the slowest get', () => document.querySelector('[data-slowest]'));
    await click('[data-slowest]');
    await until('its steps', () => document.querySelector('.tag.yes, .tag.skip'));
    report.slowest = await text('#say');
    await show('slowest');
    await click('#play');
    for (let i = 0; i < 12; i++) await page.keyboard.press('+');
    await until('single tables', () => document.querySelector('#scene .bar.many.l6'));
    await show('zoomed');
    report.bars = await page.$$eval('#scene > *', (all) => all.length);
    fs.writeFileSync(path.join(home, 'seen'), '');
    const levels = () => page.$$eval('#scene .label', (all) => all.map((e) => e.textContent).join());
    for (let last = '', now = await levels(); last !== now; now = await levels()) { // until nothing is merged any more
      last = now;
      await wait(3000);
    }
    report.holds = await text('#holds');
    report.gauges = await page.$$eval('[data-gauge]', (all) => Object.fromEntries(all.map((e) => [e.dataset.gauge, e.querySelector('b').textContent])));
    report.levels = await page.$$eval('#scene .label', (all) => all.map((e) => e.textContent));
  },

  async write() {
    await until('a store', () => document.getElementById('store').textContent === 'sand');
    if (await page.$eval('#kill', (e) => e.checkVisibility())) throw new Error('a store in use can be killed');
    await type('tide', 'low');
    await click('#put');
    await says('The WAL is fsynced: put tide=low');
    await type('dune', '');
    await click('#delete');
    await says('The WAL is fsynced: delete dune');
    await type('ghost', '');
    await click('#delete');
    await says('ghost is absent, so the server wrote no tombstone');
    await show('write');
  },

  async cluster() {
    const happened = (words) => until(words, (it) => [...document.querySelectorAll('#news li')].some((e) => new RegExp(it).test(e.textContent)), words);
    const leader = await until('a leader', () => document.querySelector('.server:has(.leader) [data-node]')?.dataset.node);
    await until('a write that all have', () => [...document.querySelectorAll('.server')].every((e) => e.querySelector('.entry.applied')));
    await until('a write in slow motion', () => document.getElementById('places').textContent.includes('slow motion'));
    await showAll('cluster');
    assert.match(await text('#store'), /Raft/);
    assert.match(await text('.reach'), /^last index [\d,]+commit index [\d,]+/);
    const order = (words, node = leader) => click(`[data-node="${node}"] [data-order=${words}]:enabled`);
    await order('kill');
    await happened(`^Server ${leader} is down. It was the leader`);
    await happened('became a candidate, .* leader for term');
    await happened('none is lost');
    await show('cluster-killed');
    await until('a button', (it) => document.querySelector(`[data-node="${it}"] [data-order=start]`), leader);
    await order('start');
    await happened(`^Server ${leader} has caught up`);

    // A partitioned leader becomes stale, and its row keeps its font and wraps its text.
    const next = await until('a leader', () => document.querySelector('.server:has(.leader) [data-node]')?.dataset.node);
    const row = `.server:nth-child(${next})`;
    const shows = (words) => until(words, (it, pattern) => new RegExp(pattern).test(document.querySelector(it).textContent), row, words);
    const style = () => page.$eval(row, (e) => [getComputedStyle(e).fontFamily, getComputedStyle(e).whiteSpace]);
    const before = await style();
    await order('pull', next);
    await shows('stale leader of term \\d+term \\d+; partitioned; no quorum.*Heal');
    await happened(`^Server ${next} is a stale leader`);
    assert.deepEqual(await style(), before);
    await showAll('cluster-partitioned');
    await order('plug', next);
    await shows('follower of server \\dterm \\d+; in contact with the leader');
    await order('pause', next);
    await shows('is paused.*its last report.*Resume');
  },

  async film() {
    await until('a first picture', () => document.getElementById('say').textContent.includes('the oldest known tree') && document.querySelector('#scene .bar.many, #scene .depth'));
    if ((await text('#scene')).includes('memtable')) throw new Error('a manifest has no memtable');
    await page.$eval('#time input', (e) => { e.value = e.max; e.dispatchEvent(new Event('input')); });
    report.last = await text('#say');
    report.levels = await page.$$eval('#scene .label', (all) => all.map((e) => e.textContent));
    await showAll('film');
    await page.select('#speed', '4');
    await click('#play');
    await until('an end', (it) => document.getElementById('say').textContent === it, report.last);
  },
};

try {
  await page.setViewport({width: 1280, height: 800});
  if (what !== 'facts' && what !== 'book' && what !== 'refusals' && what !== 'reader' && what !== 'following' && what !== 'noticesAndLongKeys' && what !== 'lessonWords' && what !== 'embedded' && what !== 'writeProfile' && !(what in siteVisits) && !(what in lessonVisits)) await open(address);
  await visits[what]();
  if (complaints.length) throw new Error(complaints.join('\n'));
  console.log(JSON.stringify(report));
} catch (error) {
  console.error(error.stack);
  process.exitCode = 1;
} finally {
  await browser.close();
}
