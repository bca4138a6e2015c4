// The panels and the captions are complete and current. `BEACH` is the program, and `BEACH_STORES` has the store.

import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import {address, browser, click, open, page, says, show, showAll, text, type, until} from './page-browser.mjs';

const {BEACH, BEACH_STORES} = process.env;

const panelHas = (words) => until(words, (it) => new RegExp(it, 's').test(document.getElementById('explained').textContent), words);

async function put(key, body) {
  assert((await fetch(`${address}v1/keys/${key}`, {method: 'PUT', body})).ok);
}

/** Whether the element begins in the part of the panel that needs no scrolling. */
const isInView = (selector) => page.$eval(selector, (e) => e.getBoundingClientRect().top < document.getElementById('panel').getBoundingClientRect().bottom);

/** The store has one SSTable with the keys 000000 to 019999, each with the value 1. */
export async function blocks() {
  await until('an SSTable', () => document.querySelector('#scene .bar.many'));
  await click('#scene .bar.many');
  await panelHas('The first 64 entries.*magic.*count: \\d+');
  const count = await page.$$eval('#explained .hex i', (all) => +all.map((e) => /^count: (\d+)/.exec(e.textContent)).find(Boolean)[1]);
  assert(count > 200);
  await panelHas(`value of entry ${count - 1}`);
  assert.doesNotMatch(await text('#explained'), /Only the first/);
  await page.$eval('#explained summary', (e) => {
    e.click();
    e.scrollIntoView();
  });
  assert(await isInView('#explained form'), 'the field for another block is out of view');
  await show('bytes');

  await type('012345', '');
  await click('#get');
  await says('^012345 is 1');
  const [, block] = /block (\d+)/.exec(await text('.tag.yes'));
  await page.click('.tag.yes');
  await panelHas(`^Block ${block} of SSTable.*12345`);
  await showAll('block');
}

/** Opens the practice store without its demo. */
async function openPractice() {
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  await open(address);
  await says('small database');
  await page.$eval('#speed', (select) => select.add(new Option('very fast', '1000')));
  await page.select('#speed', '1000');
}

/** The list of keys and the value follow writes and expiries. */
export async function following() {
  page.expectedErrors = /404/;
  await openPractice();
  const store = path.join(BEACH_STORES, fs.readdirSync(BEACH_STORES).find((it) => it.startsWith('beach-')), 'practice');
  // A panel may read the key before or after it expires, and must end without it either way.
  const expireSoon = (key) => execFileSync(BEACH, ['-q', '--db', store, 'expire', key, '3s']);
  const listIs = (rows) => until(rows, (it) => [...document.querySelectorAll('#keys div')].map((e) => e.textContent).join() === it, rows);

  await put('x1', 'old');
  await type('x', '');
  await click('#list');
  await listIs('x1old');
  await put('x1', 'new');
  await put('x2', 'added');
  await listIs('x1new,x2added');
  expireSoon('x1');
  await listIs('x2added');

  await click('#keys a');
  await panelHas('TTLnone.*added');
  expireSoon('x2');
  await panelHas('This key is absent');
  await page.goBack();
  await panelHas('This keyspace has no keys');
}

/** The captions return after a notice. A very long key has a readable panel, and a verdict after a kill. */
export async function noticesAndLongKeys() {
  await openPractice();
  await (await browser.target().createCDPSession()).send('Browser.setDownloadBehavior', {behavior: 'deny'});
  await page.evaluate(() => {
    window.nowMs = Date.now();
    Date.now = () => window.nowMs;
  });
  await click('#keep');
  await says('^Your browser saves');
  await put('later', '1');
  await until('the write', () => document.querySelector('#scene button.v:not(.wait)[aria-label*=later]'));
  assert.match(await text('#say'), /^Your browser saves/);
  await page.evaluate(() => { window.nowMs += 7000; });
  await says('put later=1 would survive');

  const key = '-'.repeat(30_000);
  await put(key, 'tide');
  await page.evaluate((it) => { location.hash = `#key=${it}`; }, key);
  await panelHas('TTLnone.*tide.*-{30000}');
  assert(await isInView('#explained .value'), 'the value is out of view');
  await show('long-key');
  await click('#kill');
  await says('^Recovered in .* and all are there');
}

/** The user `ann` has the role `read`, on a server whose page may write. */
export async function reader() {
  page.expectedErrors = /403/;
  await page.authenticate({username: 'ann', password: 'secret'});
  await open(address);
  await says('An empty store');
  assert.equal(await page.$eval('#put', (e) => e.checkVisibility()), false);
  assert.match(await page.$eval('#hint', (e) => e.innerText), /^Read-only for this user/);

  // A page keeps its buttons if the role changes while it is open.
  await type('tide', 'low');
  await click('#put');
  await says('^That did not work: your user has no permission for this\\.$');
}
