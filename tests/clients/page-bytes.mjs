// Bytes reach the page, and come back, without loss. The visit needs a page that may write, on an empty store or a practice store.

import assert from 'node:assert/strict';
import {address, click, page, says, text, type, until} from './page-browser.mjs';
import {seeded} from './page-mixture.mjs';

/** Keys as the page shows them, with their bytes. Each is also stored as its own value. */
const NAMES = {
  'pad': 'pad',
  'pad\\x20': 'pad ',
  '\\x20pad': ' pad',
  'p a \\x20d': 'p a  d',
  'pad\\xc2\\xa0': 'pad\xc2\xa0',
  'pa\\xe2\\x80\\x8dd': 'pa\xe2\x80\x8dd',
  '\\xef\\xbb\\xbfpad': '\xef\xbb\xbfpad',
  '\\xff\\xfeh\\x00i\\x00': '\xff\xfeh\0i\0',
  '\\\\xff': '\\xff',
  'é\\xff': '\xc3\xa9\xff',
  'e\\xcc\\x81': 'e\xcc\x81',
  '""': '',
  '\\x22\\x22': '""',
  '<b>\\n&amp;': '<b>\n&amp;',
};

const percentEncoded = (bytes) => Buffer.from(bytes, 'latin1').toString('hex').replace(/../g, '%$&');

/** Returns the stored bytes of a key, or null. The request does not pass through the page's code. */
export const stored = (key) => page.evaluate(async (path) => {
  const answer = await (globalThis.nearby ?? globalThis).fetch(path);
  return answer.ok ? String.fromCharCode(...new Uint8Array(await answer.arrayBuffer())) : null;
}, `/v1/keys/${percentEncoded(key)}`);

/** Presses a button, and waits until the key has this value. */
export async function write(button, [typedKey, typedValue], [key, value]) {
  await type(typedKey, typedValue);
  await click(button);
  await until(`the write of ${typedKey}`, async (path, wanted) => {
    const answer = await (globalThis.nearby ?? globalThis).fetch(path);
    return (answer.ok ? String.fromCharCode(...new Uint8Array(await answer.arrayBuffer())) : null) === wanted;
  }, `/v1/keys/${percentEncoded(key)}`, value);
}

/** Opens a key's address, and returns the text of the panel. */
async function linked(key, heading) {
  await page.evaluate((it) => { location.hash = `#key=${it}`; }, percentEncoded(key));
  await until(`the panel of ${heading}`, (it) => document.querySelector('#explained h2')?.textContent === it, heading);
  return text('#explained');
}

/** Random bytes survive both functions, and no shortened text ends within a character or an escape. */
async function checkFunctions() {
  const below = seeded(1);
  const pieces = [' ', '\\', 'x', '"', 'f', '\n', '\0', '\xff', '\xc3', '\xa9', '\xcc\x81', '\xed\xa0\x80', '\xf0\x9f\x8c\x8a', '\xef\xbb\xbf'];
  const samples = Array.from({length: 5000}, () => Array.from({length: below(7)}, () => pieces[below(pieces.length)]).join(''));
  const wrong = await page.evaluate(async (all) => {
    const [{escape, unescape}, {cut}] = await Promise.all([import('/page/escape.js'), import('/page/words.js')]);
    return all.filter((bytes) => {
      const short = cut(escape(bytes), 6).replace(/…$/, '');
      return unescape(escape(bytes)) !== bytes || !short.isWellFormed() || !bytes.startsWith(unescape(short));
    });
  }, samples);
  assert.deepEqual(wrong, []);
}

export async function bytes() {
  page.expectedErrors = /404/;
  await until('a store', () => /\w/.test(document.getElementById('holds').textContent));
  assert.match(await text('#escapes'), /\\xff/);
  if (address.startsWith('http')) await checkFunctions();

  for (const [name, key] of Object.entries(NAMES)) await write('#put', [name, name], [key, key]);
  await type('', '');
  await click('#list');
  await until('the list', () => document.querySelector('#keys button'));
  const rows = await page.$$eval('#keys div', (all) => all.map((row) => [...row.children].map((e) => e.innerText)));
  for (const [name, key] of Object.entries(NAMES)) {
    assert.deepEqual(rows.filter(([shown]) => shown === name), [[name, name]]);
    await linked(key, name);
    assert.equal((await text('#explained .value')).replace('\n', ''), name);
  }
  assert.equal(await page.$('#explained b, #scene .v b'), null);

  // Nothing is trimmed, and an empty value is a value.
  await write('#delete', ['pad ', ''], ['pad ', null]);
  assert.equal(await stored('pad'), 'pad');
  assert.match(await linked('pad ', 'pad\\x20'), /This key is absent/);
  await write('#put', ['flag', ''], ['flag', '']);
  await type('flag', '');
  await click('#get');
  await says('^flag is ""');

  const long = `${'folder/'.repeat(12)}a.txt`;
  await write('#put', [long, 'v'], [long, 'v']);
  await linked(long, long);

  // A key that cannot be addressed changes nothing, and stays in its field.
  for (const [key, reason] of [['.', 'removes the key "." from a URL'], ['é'.repeat(11_000), 'too long for a URL'], ['C:\\dir', 'a backslash must start']]) {
    await type(key, 'lost');
    await click('#put');
    await says(reason);
    assert.equal(await page.$eval('#key', (e) => e.value), key);
  }
  assert.equal(await stored(''), '');
}
