// Visits that use named keyspaces.

import assert from 'node:assert/strict';
import {address, check, click, page, says, show, showAll, text, type, until} from './page-browser.mjs';

const HOSTILE = '<img src=x onerror=alert(1)> & "Ā"';

const texts = (selector) => page.$$eval(selector, (all) => all.map((e) => e.textContent));
const offers = (name) => until(`the keyspace ${name}`, (it) => [...document.getElementById('keyspace').options].some((option) => option.value === it), name);

/** Waits until the list begins with this key, and returns all of its keys. */
async function listed(first) {
  await until(`a list from ${first}`, (it) => document.querySelector('#keys button')?.textContent === it, first);
  return texts('#keys button');
}

async function put(keyspace, key) {
  assert((await fetch(new URL(`/v1/keys/${key}?in=${encodeURIComponent(keyspace)}`, address), {method: 'PUT', body: 'new'})).ok);
}

/** The store has one SSTable, with 1,000 keys in each of `users` and `orders`, and none in the default keyspace. */
export async function keyspaces() {
  await offers('users');
  assert.deepEqual(await texts('#keyspace option'), ['default', 'orders', 'users']);
  assert.match(await text('#holds'), /to \[orders\] order:0999/);

  await click('#scene .bar.many');
  await until('the entries of an SSTable', () => document.querySelectorAll('#panel .rows button').length === 64);
  assert.match((await texts('#panel .rows button')).at(-1), /\[users\] user:00/);
  assert(await page.$('#panel .rows ~ details:not([open])'), 'the bytes follow the entries, and are folded');

  await type('user:0043', '');
  await click('#get');
  await says('^user:0043 is absent');
  await page.select('#keyspace', 'users');
  await click('#get');
  await says('^\\[users\\] user:0043 is value 43');

  // The picture stays on the get and says so, while the gauges follow new writes.
  await until('a notice', () => document.getElementById('held').checkVisibility());
  await showAll('held');
  const isCut = (e) => e.scrollWidth > e.clientWidth;
  assert.deepEqual([await text('#calls .name'), await page.$eval('#calls .name', isCut)], ['user:0043', false]);
  assert.equal(await text('[data-gauge=writes] b'), '0.0');
  await page.evaluate(() => {
    const gauge = document.querySelector('[data-gauge=writes] b');
    new MutationObserver(() => { window.hasMoved = true; }).observe(gauge, {childList: true});
  });
  await put(HOSTILE, 'tide');
  await until('a live gauge', () => window.hasMoved);
  assert(await page.$('.tag.yes'), 'the steps of the get are still shown');
  await click('#resume');
  await until('a live picture', () => document.getElementById('held').hidden && !document.querySelector('.tag.yes'));

  await until('the write', () => document.getElementById('holds').textContent.includes('in memory'));
  assert.equal(await page.$eval('#holds', isCut), false);
  await show('summary');

  await type('user:01', '');
  await click('#list');
  assert.equal((await listed('user:0100')).length, 50);
  await showAll('keys-by-prefix');
  await click('[data-turn=next]');
  assert.equal((await listed('user:0150')).at(-1), 'user:0199');
  assert.equal(await page.$('[data-turn=next]'), null);
  await click('[data-turn=previous]');
  await listed('user:0100');
  await click('#keys button');
  await says('^\\[users\\] user:0100 is value 100');
  await click('#resume');

  // The list shows the start of each value, which leads to the value and to an address for it.
  assert.match(await text('#keys a'), /^value 100/);
  await click('#keys a');
  await until('the value', () => /^value 100/.test(document.querySelector('#explained .value')?.textContent ?? ''));
  assert.equal(new URL(page.url()).hash, '#in=users&key=user:0100');
  const json = '{"id":12345678901234567890,"tags":[],"note":"a, \\"b\\": {"}';
  assert((await fetch(new URL('/v1/keys/user/%ff?in=users&ttl=3h', address), {method: 'PUT', body: json})).ok);
  await page.goto(new URL('/#in=users&key=user/%ff', address).href);
  await until('the linked value', () => document.querySelector('#explained .value')?.textContent.startsWith('{'));
  assert.equal(await text('#explained .value'), '{\n  "id": 12345678901234567890,\n  "tags": [],\n  "note": "a, \\"b\\": {"\n}');
  assert.match((await texts('#explained dd')).join(' '), /^\d+ B 3 hours, until /);

  // The axis is labelled with prefixes, and a label lists its keys.
  await until('the labels', () => document.querySelectorAll('.key.prefix').length === 2);
  assert.deepEqual((await texts('.key.prefix')).sort(), ['[orders] order:', '[users] user:']);
  await click('.key.prefix');
  await until('the keys of a label', () => document.querySelector('#keys button'));

  // A keyspace that is created while the page is open appears too, and its name stays text.
  await offers(HOSTILE);
  await page.select('#keyspace', HOSTILE);
  await type('', '');
  await click('#list');
  assert.deepEqual(await listed('tide'), ['tide']);
  await click('#keys button');
  await says('\\] tide is new');
  assert.equal(await page.$('img'), null);
  assert.doesNotMatch(await text('#holds') + await text('#scene'), /\[#\d/);
}

/** In a practice store, a put creates a keyspace. Its keys are separate from the others, and survive a kill. */
export async function newKeyspace() {
  await until('a store', () => document.querySelector('#scene .v'));
  await click('#demo');
  await page.select('#speed', '4');
  await page.select('#keyspace', '');
  await page.type('#new-keyspace', 'my shop');
  for (const [key, value] of [['fig', '1'], ['fig', '2'], ['fir', '3'], ['oak', '4']]) {
    await type(key, value);
    await click('#put');
    await says(`\\[my shop\\] ${key}=${value} goes`);
  }
  assert.equal(await page.$eval('#keyspace', (e) => e.value), 'my shop');
  await type('fir', '');
  await click('#delete');
  await says('a tombstone for \\[my shop\\] fir');
  await click('#kill');
  await says('Recovered in .* and all are there');
  await type('fi', '');
  await click('#list');
  assert.deepEqual(await listed('fig'), ['fig']);
  await check('keys');
  await click('#keys button');
  await says('^\\[my shop\\] fig is 2');
  await page.select('#keyspace', 'default');
  await type('fig', '');
  await click('#get');
  await says('^fig is 9');
}
