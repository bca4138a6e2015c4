// The scenario in which Chromium writes a profile, for `tests/it/foreign/chromium_profile.rs`.

import {once} from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import {launch, report} from './page-browser.mjs';

/** Runs `profile-page.mjs` in a browser with a new profile, and reports the data that it stored. */
export async function writeProfile() {
  const script = fs.readFileSync(new URL('profile-page.mjs', import.meta.url));
  const server = http.createServer((request, response) => {
    const isScript = request.url === '/script.mjs';
    response.setHeader('Content-Type', isScript ? 'text/javascript' : 'text/html');
    response.end(isScript ? script : '<!doctype html>');
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const userDataDir = path.join(process.env.BEACH_STORES, 'profile');
  const browser = await launch({userDataDir}, ['--disable-features=IdbSqliteBackingStore']);
  try {
    const page = await browser.newPage();
    report.port = server.address().port;
    await page.goto(`http://127.0.0.1:${report.port}/`);
    Object.assign(report, JSON.parse(await page.evaluate(async () => (await import('/script.mjs')).fill())));
  } finally {
    await browser.close();
    server.close();
  }
}
