// A learner's keys stay until the learner discards them.

import assert from 'node:assert/strict';
import {address, browser, click, dialogs, open, page, says, text, until} from './page-browser.mjs';
import {stored, write} from './page-bytes.mjs';
import {place} from './page-lessons.mjs';

/** Opens a lesson in a new tab, and returns all its captions. */
async function captions(number) {
  const context = await browser.createBrowserContext();
  const tab = await context.newPage();
  await tab.goto(`${address}#lesson=${number}`);
  const {last} = await place(number, tab);
  const all = await tab.evaluate((count) => Array.from({length: count}, () => {
    document.getElementById('next').click();
    return document.getElementById('say').textContent;
  }), last);
  await context.close();
  return all;
}

export async function learner() {
  page.expectedErrors = /409/;
  await until('a store', () => document.querySelector('#scene button.v'));
  await page.click('#learn');
  await page.click('[data-lesson="1"]');
  await place(1);
  await page.click('#leave');
  await write('#put', ['kiwi', 'mine'], ['kiwi', 'mine']);

  await page.goBack();
  await place(1);
  await page.goForward();
  await until('the live picture', () => document.querySelector('#scene button.v[aria-label*="kiwi=mine"]'));
  assert.equal(await stored('kiwi'), 'mine');

  // The demo's first request is a put of kiwi.
  await click('#demo');
  await says('the demo writes only to a store that nobody else has written to');
  assert.equal(await page.$eval('#demo', (e) => e.ariaPressed), 'false');
  assert.equal(await stored('kiwi'), 'mine');

  if (!address.startsWith('http')) {
    // This store lives in the page, so the browser asks first.
    await page.reload();
    assert.deepEqual(dialogs, ['beforeunload']);
    return;
  }
  await open(address);
  await until('a demo that stays off', () => document.getElementById('demo').ariaPressed === 'false');

  const alone = [await captions(1), await captions(4)];
  assert.deepEqual(await Promise.all([captions(1), captions(4)]), alone);
  assert.equal(await stored('kiwi'), 'mine');

  await click('#reset');
  await until('an empty store', () => document.getElementById('holds').textContent === 'No keys yet');
  await click('#demo');
  await says('kiwi=29 goes');
  assert.doesNotMatch(await text('#say'), /did not work/);
}
