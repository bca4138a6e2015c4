// The page explains a read as the engine performs it. `BEACH` is the program, and `BEACH_STORES` has the served store `shop`.

import assert from 'node:assert/strict';
import {spawnSync} from 'node:child_process';
import path from 'node:path';
import {click, page, report, says, showAll, text, type, until} from './page-browser.mjs';

const KEYS = Array.from({length: 16}, (_, index) => `k${String(index).padStart(2, '0')}`).concat('last');

const beach = (...words) => spawnSync(process.env.BEACH, ['--db', path.join(process.env.BEACH_STORES, 'shop'), ...words], {encoding: 'utf8'});

/** Returns the sentence about a key, or null if no cell of the picture has the key. */
const explanation = (key) => page.evaluate((it) => {
  const cell = [...document.querySelectorAll('#scene button.v:not([inert])')].find((e) => e.what.key === it);
  cell?.click();
  return cell ? document.querySelector('#explained .plain').textContent : null;
}, key);

/** Compares the answer and the explanation for each key with `beach get`, and reports the kinds of outcome. */
export async function reads() {
  page.expectedFailures = /\/v1\/explain\//;
  page.expectedErrors = /500/;
  await until('a store', () => document.querySelector('#scene button.v'));
  const isCorrupt = beach('check').status !== 0;
  assert.equal(/corrupt/.test(await text('#holds')), isCorrupt);
  if (!isCorrupt) assert.match(await text('#holds'), new RegExp(`^${beach('scan', '--count').stdout.trim()} keys`));

  const kinds = new Set();
  for (const key of KEYS) {
    const {status, stdout} = beach('get', key, '--enc', 'escape');
    const value = stdout.replace(/\n$/, '') || '""';
    const sentence = await explanation(key);
    const isUncertain = /is corrupt, and may hold/.test(sentence);
    await type(key, '');
    await click('#get');

    if (status > 1) {
      await says('^That did not work: .*corrupt');
      assert(sentence === null || isUncertain, `${key}: ${sentence}`);
      if (isUncertain) kinds.add('corrupt');
    } else if (status === 0) {
      await says(`^${key} is ${value.replaceAll('\\', '\\\\')}\\. `);
      assert(isUncertain || sentence.startsWith(`A read returns ${value}`), `${key} is ${value}: ${sentence}`);
      kinds.add(value === '""' ? 'empty' : 'live');
    } else {
      await says(`^${key} (is absent|has expired)`);
      const caption = await text('#say');
      const causes = {'expired': [/has expired/, /^Expired/], 'range-deleted': [/range delete/, /whole range/], 'deleted': [/tombstone/, /tombstone/]};
      const [kind, [, wanted]] = Object.entries(causes).find(([, [said]]) => said.test(caption)) ?? ['absent', [null, /whole range/]];
      assert(isUncertain || sentence === null || wanted.test(sentence), `${caption} ${sentence}`);
      kinds.add(kind);
    }
  }
  report.kinds = [...kinds];

  if (!isCorrupt) return;
  await click('#scene .bar.corrupt');
  assert.match(await text('#explained'), /This SSTable is corrupt at offset 0x0: .*checksum/);
  await showAll('corrupt');
}

/** A key expires while the page is open. */
export async function expiry() {
  await until('a store', () => document.querySelector('#scene button.v'));
  assert.equal(beach('put', 'session', 'ada', '--ttl', '1h').status, 0);
  await until('the key', () => document.querySelector('#scene button.v:not(.wait)[aria-label*=session]'));
  assert.match(await explanation('session'), /^A read returns ada/);
  await page.evaluate(() => {
    const {now} = Date;
    Date.now = () => now() + 3_600_000;
  });
  await until('the expiry', () => document.querySelector('#explained .plain').textContent.startsWith('Expired'));
}
