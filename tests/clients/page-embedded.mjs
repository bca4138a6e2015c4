// A visit to a page that embeds the static site's lessons, as a chapter of the manual does.

import assert from 'node:assert/strict';
import path from 'node:path';
import {home, page} from './page-browser.mjs';
import {CHAPTERS, host, siteFile} from './page-host.mjs';
import {checkVisible, place} from './page-lessons.mjs';

/** The frame lies below the first screen, so that the chapter would scroll if the lesson took the focus. */
const chapterPage = (number) => `<!doctype html><link rel="icon" href="data:,"><body style="margin: 0"><p style="height: 1500px">A chapter</p>
  <iframe src="../demo/index.html#lesson=${number}" style="width: 100%; height: 620px; border: 0"></iframe><p style="height: 1500px"></p>`;

/** Returns a chapter in `learn/`, or a file of the site in `demo/`. */
function manualFile(name) {
  const fileName = path.basename(name);
  if (name.startsWith('learn/')) return chapterPage(parseInt(fileName));
  if (name === 'demo/index.html') return siteFile(fileName).toString().replace('data-mode="practice"', '$& data-manual="../"');
  return siteFile(fileName);
}

const outerState = () => page.evaluate(() => ({scrollY, focus: document.activeElement.tagName, history: history.length}));

export async function embedded() {
  const manual = await host(manualFile);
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
