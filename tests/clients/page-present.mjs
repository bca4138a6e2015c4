// The picture and its words describe the present state. `BEACH_STORES` is the directory of the processes that these visits started.

import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import {address, click, home, open, page, says, text, until, wait} from './page-browser.mjs';
import {stored, write} from './page-bytes.mjs';
import {place} from './page-lessons.mjs';

const {BEACH, BEACH_STORES} = process.env;

/** Returns the id of the process whose command line names this test's directory, and has these words. */
function processWith(words) {
  const lines = execFileSync('ps', ['-A', '-ww', '-o', 'pid=,command='], {encoding: 'utf8'}).split('\n');
  return parseInt(lines.find((line) => line.includes(BEACH_STORES) && line.includes(words)));
}

/** The process of the practice store is ended from outside, until its restarts stop. */
export async function restarts() {
  page.expectedFailures = /\/v1\/events/;
  page.expectedErrors = /502/;
  await until('a store', () => document.querySelector('#scene button.v'));
  await page.$eval('#speed', (select) => select.add(new Option('very fast', '1000')));
  await page.select('#speed', '1000');
  await write('#put', ['mine', 'precious'], ['mine', 'precious']);
  // A get of the demo can skip the captions of this write, so the test waits for the picture.
  await until('the write', () => document.querySelector('#scene button.v[aria-label*=precious]'));

  for (const signal of ['SIGKILL', 'SIGTERM', 'SIGKILL', 'SIGKILL', 'SIGKILL']) {
    process.kill(processWith('play --store'), signal);
    await says(signal === 'SIGKILL' ? '^Kill −9' : '^The process has ended');
    await says('^Recovered in .* all are there');
  }
  process.kill(processWith('play --store'), 'SIGKILL');
  await says('after 5 restarts, so it stays down');
  assert.match(await text('#holds'), /^Not connected/);
  await open(address);
  await says('after 5 restarts, so it stays down');

  await click('#kill');
  await until('the store', () => document.querySelector('#scene button.v[aria-label*=precious]'));
  assert.equal(await stored('mine'), 'precious');
}

/** No step of a lesson contradicts its picture. */
export async function lessonWords() {
  await page.goto(`${address}#lesson=6`);
  const labels = new Set();
  for (let left = (await place(6)).last; left > 0; left--) {
    await click('#next');
    await click('#captions [aria-current=step]');
    const [label, hasEntries] = await page.$eval('#gone', (e) => [e.checkVisibility() && e.textContent, !!document.querySelector('.v.mem:not([inert])')]);
    if (label) labels.add(`${label} ${hasEntries}`);
  }
  assert.deepEqual([...labels], ['The process is gone, and its memory with it. false', 'A new process replays the WAL into its memory. true']);

  await page.goto(`${address}#lesson=5`);
  for (let left = (await place(5)).last; left > 0; left--) {
    await click('#next');
    await click('#captions [aria-current=step]');
    const panels = await page.$$eval('#scene .bar[aria-label^=SSTable]:not([inert])', (bars) => bars.map((bar) => {
      bar.click();
      return document.getElementById('explained').textContent;
    }));
    for (const panel of panels) assert.match(panel, /magic|These bytes were not recorded/);
  }
}

/** The user `ann` loses her rights in three ways. The server has the users file `users.txt`. */
export async function refusals() {
  page.expectedErrors = /40[13]|ERR_/;
  const password = path.join(BEACH_STORES, 'password');
  const change = (secret, ...options) => {
    fs.writeFileSync(password, secret);
    execFileSync(BEACH, ['-q', 'user', path.join(BEACH_STORES, 'users.txt'), 'ann', '--password-file', password, ...options]);
    process.kill(processWith(' serve '), 'SIGHUP');
  };
  await page.authenticate({username: 'ann', password: 'secret'});
  await open(address);
  await says('An empty store');

  change('secret', '--prefix', 'shop:');
  await says('^The web UI needs a user who may read all keys');
  const front = await fetch(address, {headers: {accept: 'text/html', authorization: `Basic ${btoa('ann:secret')}`}});
  assert.deepEqual([front.status, await front.text()], [403, 'The web UI shows the whole store, so it needs a user who may read all keys.\n']);
  change('other');
  await says('^Your login is no longer valid');
  process.kill(processWith(' serve '), 'SIGKILL');
  await says('^The server does not answer');
}

/** The cluster demo is stopped while its page is open. `BEACH_STORES` has its process id in `pid`. */
export async function endedCluster() {
  page.expectedErrors = /ERR_/;
  await until('a write in slow motion', () => document.getElementById('places').textContent.includes('slow motion'));
  process.kill(+fs.readFileSync(path.join(BEACH_STORES, 'pid'), 'utf8'), 'SIGINT');
  await says('The demo has ended');
  await wait(1000); // The slow motion would have spoken again by now.
  assert.equal(await text('#say'), 'The demo has ended.');
  assert.doesNotMatch(await text('main'), /are answered|in contact with (both|the|follower)/);
  assert.equal(await page.$('#rows button:enabled'), null);

  // The counter keeps its distance from the edges of its cell, even after a day.
  const margins = await page.$eval('.strip .entry', (entry) => {
    const digits = document.evaluate('(.//text())[last()]', entry).iterateNext();
    digits.data = digits.data.replace(/\d+/, '138513000');
    const range = new Range();
    range.selectNodeContents(entry);
    const [inner, outer] = [range, entry].map((it) => it.getBoundingClientRect());
    return [inner.left - outer.left, outer.right - inner.right, inner.top - outer.top, outer.bottom - inner.bottom];
  });
  assert(Math.min(...margins) >= 2, `${margins}`);
  await page.screenshot({path: path.join(home, 'counter.png')});
}
