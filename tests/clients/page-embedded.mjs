// A visit to a page that embeds the static site's lessons, as a chapter of the manual does.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import {fileURLToPath} from 'node:url';
import {address, home, page} from './page-browser.mjs';
import {checkVisible, place} from './page-lessons.mjs';

const CHAPTERS = ['1-wal', '2-memtable', '3-sstable', '4-reads', '5-compaction', '6-recovery'];
const CONTENT_TYPES = {'.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript'};

/** The frame lies below the first screen, so that the chapter would scroll if the lesson took the focus. */
const chapterPage = (number) => `<!doctype html><link rel="icon" href="data:,"><body style="margin: 0"><p style="height: 1500px">A chapter</p>
  <iframe src="../demo/index.html#lesson=${number}" style="width: 100%; height: 620px; border: 0"></iframe><p style="height: 1500px"></p>`;

/** Serves the chapters in `learn/` and the site in `demo/`, both below a subdirectory, and returns that address. */
async function hostManual() {
  const site = path.dirname(fileURLToPath(address));
  const server = http.createServer(({url}, response) => {
    const name = path.basename(url);
    let content = null;
    if (url.startsWith('/manual/learn/')) content = chapterPage(parseInt(name));
    else if (url.startsWith('/manual/demo/')) content = fs.readFileSync(path.join(site, url.endsWith('/') ? 'index.html' : name), 'utf8');
    if (name === 'index.html') content = content.replace('data-mode="practice"', '$& data-manual="../"');
    response.writeHead(content === null ? 404 : 200, {'content-type': CONTENT_TYPES[path.extname(name)] ?? 'text/html'}).end(content);
  });
  await new Promise((resolve) => { server.listen(0, '127.0.0.1', resolve).unref(); });
  return `http://127.0.0.1:${server.address().port}/manual/`;
}

const outerState = () => page.evaluate(() => ({scrollY, focus: document.activeElement.tagName, history: history.length}));

export async function embedded() {
  const manual = await hostManual();
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  for (const width of [750, 350]) {
    await page.setViewport({width, height: 700});
    for (const [index, chapter] of CHAPTERS.entries()) {
      const number = index + 1;
      const chapterAddress = `${manual}learn/${chapter}.html`;
      await page.goto(chapterAddress);
      const frame = await (await page.$('iframe')).contentFrame();
      const {last} = await place(number, frame);
      const {scrollY, focus} = await outerState();
      assert.deepEqual([scrollY, focus], [0, 'BODY']);
      assert.deepEqual(await frame.$eval('#heading a', (e) => [e.href, e.target]), [chapterAddress, '_top']);

      // The frame's upper part is out of sight, and must stay there.
      await page.evaluate(() => scrollTo(0, 1900));
      await frame.focus('#next');
      const before = await outerState();
      for (let position = 0; position <= last; position++) {
        await frame.$eval('#captions [aria-current=step]', (e) => e.click());
        await checkVisible(frame);
        await page.keyboard.press('ArrowRight');
      }
      assert.equal((await place(number, frame)).position, last);
      for (const selector of ['#scene .label', '#close', '#learn', `[data-lesson="${number % 6 + 1}"]`]) await frame.$eval(selector, (e) => e.click());
      await place(number % 6 + 1, frame);
      const after = await outerState();
      assert.deepEqual([after.scrollY, after.history], [before.scrollY, before.history]);
    }
    await page.evaluate(() => scrollTo(0, 1480));
    await page.screenshot({path: path.join(home, `embedded-${width}.png`), captureBeyondViewport: false});
  }

  // A frame has no width while its chapter hides it.
  const frame = await (await page.$('iframe')).contentFrame();
  for (const width of [0, 350]) {
    await page.$eval('iframe', (e, it) => { e.style.width = `${it}px`; }, width);
    await frame.waitForFunction((it) => innerWidth === it, {polling: 20}, width);
    await frame.$eval('#next', (e) => e.click());
  }
  assert.equal((await place(1, frame)).position, 2);
}
