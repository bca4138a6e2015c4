// Visits that compare what the page says with what is true: in every frame of a lesson, in many tabs, and after a change.

import assert from 'node:assert/strict';
import {spawnSync} from 'node:child_process';
import path from 'node:path';
import {address, browser, click, home, open, page, report, says, text, type, until} from './page-browser.mjs';
import {place} from './page-lessons.mjs';

/** The pairs of the store `shop`, and the keys that it has deleted. */
const SHOP = {
  apple: '116', banana: '48', cherry: '91', date: null, fig: '9', grape: '64', kiwi: '31', lemon: '25', mango: '17', melon: '9',
  orange: '77', papaya: '6', peach: '33', pear: '50', plum: '70', quince: '4',
};

const beach = (...words) => spawnSync(process.env.BEACH, ['--db', path.join(process.env.BEACH_STORES, 'sand'), ...words], {encoding: 'utf8'});

/** Runs in the page. The model is a map that takes each write when it is acknowledged. */
async function compareLessonsWithModel(shop) {
  const [{Lesson}, {explainRead}, {newest, versions}] = await Promise.all(['lesson', 'reads', 'state'].map((it) => import(`/page/${it}.js`)));
  const faults = [];
  let compared = 0;
  for (let number = 1; number <= 6; number++) {
    const lesson = new Lesson(number);
    await lesson.record(() => {});
    const model = new Map(lesson.script.store === 'shop' ? Object.entries(shop) : []);
    const unacknowledged = [];

    for (const {event, state} of lesson.steps.flatMap((step) => step.frames)) {
      if (event.t === 'write') unacknowledged.push(event);
      if (event.t === 'synced') for (const {key, value} of unacknowledged.splice(0)) model.set(key, value);

      for (const [key, value] of model) {
        const {sentence} = explainRead(state, key);
        const wanted = value === null ? /^(Deleted: the newest version is a tombstone|No version)/ : new RegExp(`^(A read returns|The newest version,) ${value}[.,]`);
        const current = versions(state).filter((it) => it.key === key && it.seq >= newest(state).get(key));
        if (!wanted.test(sentence)) faults.push(`lesson ${number}, after ${event.t}: ${key} is ${value}, but: ${sentence}`);
        if (current.some((it) => it.value !== value)) faults.push(`lesson ${number}, after ${event.t}: an old ${key} is drawn as the newest`);
        compared++;
      }
    }
  }
  return {faults, compared};
}

export async function lessonModel() {
  const {faults, compared} = await page.evaluate(compareLessonsWithModel, SHOP);
  assert.deepEqual(faults, []);
  assert(compared > 1000, `only ${compared} explanations were compared`);

  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  await page.goto(`${address}#lesson=6`);
  const {last} = await place(6);
  for (let step = 1; step <= last; step++) {
    await page.click('#next');
    await click('#captions [aria-current=step]');
    await page.screenshot({path: path.join(home, `lesson-6-${step + 1}.png`)});
  }
  report.compared = compared;
}

/** The value panel follows the store, an error stays, and more tabs work than a browser has connections. */
export async function present() {
  page.expectedErrors = /404/;
  await until('a store', () => document.getElementById('store').textContent === 'sand');
  const panelHas = (words) => until(words, (it) => new RegExp(it, 's').test(document.getElementById('explained').textContent), words);
  const send = async (button, key, value = '') => {
    await type(key, value);
    await click(button);
  };

  await send('#put', 'mine', 'first');
  await says('put mine=first');
  await send('#list', 'mi');
  await panelHas('Keys in default');
  await click('#keys a');
  await panelHas('TTL.*first');
  await send('#put', 'mine', 'second');
  await panelHas('TTL.*second');
  assert.equal(beach('del', 'mine').status, 0);
  await panelHas('This key is absent');
  await page.goBack();
  await panelHas('Keys in default');

  // The error would give way to a newer caption after some seconds, so the page's clock stands still.
  await page.evaluate(() => {
    const nowMs = Date.now();
    window.realNow = Date.now;
    Date.now = () => nowMs;
  });
  await send('#get', 'c:\\users');
  await says('^That did not work');
  assert.equal(beach('put', 'later', '1').status, 0);
  await until('the later write', () => document.querySelector('#scene button.v:not(.wait)[aria-label*=later]'));
  assert.match(await text('#say'), /^That did not work/);
  await page.evaluate(() => { Date.now = window.realNow; });

  const tabs = [];
  for (let count = 0; count < 8; count++) {
    const tab = await browser.newPage();
    await tab.goto(address);
    await tab.waitForFunction(() => document.getElementById('store').textContent === 'sand', {polling: 50});
    tabs.push(tab);
  }
  await page.bringToFront();
  await send('#get', 'later');
  await says('^later is 1');
  await until('a connected page', () => !document.getElementById('holds').textContent.includes('Not connected'));
  await until('a paused picture', () => !document.getElementById('held').hidden);
  assert.match(await text('#say'), /^later is 1/);
  await Promise.all(tabs.map((tab) => tab.close()));
}

/** The practice store's count of lost writes follows keys, and a link of the manifest stays in its own store. */
export async function practiceTruth() {
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  await open(address);
  await until('a store', () => document.querySelector('#scene button.v'));
  await page.select('#speed', '4');
  for (const keys of ['abcd', 'wxyz']) {
    await click('#reset');
    await until('the empty store', () => !document.querySelector('#scene button.v:not([inert])'));
    for (const key of keys) {
      await type(key, '1');
      await click('#put');
      await says(`put ${key}=1 would survive`);
    }
    await says('is safe on disk');
  }
  await click('#scene [data-job]');
  await until('the past', () => document.getElementById('play').textContent === 'To now');
  assert.deepEqual(await page.$$eval('#scene button.v:not([inert])', (all) => [...new Set(all.map((e) => e.what.key))].sort()), [...'wxyz']);

  for (const [key, body] of [['user:1', 'old'], ['t?ttl=1h', 'brief']]) assert((await fetch(`${address}v1/keys/${key}`, {method: 'PUT', body})).ok);
  await type('user:1', 'new');
  await click('#put');
  await says('put user:1=new would survive');
  await click('#kill');
  await says('7 writes were acknowledged, and all are there');
}
