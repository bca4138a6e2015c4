// A visit to the published site: the manual as a book, with the browser demo in its folder `demo`.

import assert from 'node:assert/strict';
import path from 'node:path';
import {home, page} from './page-browser.mjs';
import {CHAPTERS, host, siteFile} from './page-host.mjs';
import {place} from './page-lessons.mjs';

const SCREENS = [{width: 1280, height: 720}, {width: 390, height: 844}];

/** Each search must have its page among the first three results. */
const SEARCHES = {
  'exit status': 'command-line.html',
  'Bloom filter': 'learn/3-sstable.html',
  'rolling upgrade': 'server/cluster.html',
  'restore backup': 'backup.html',
};

async function checkSearch(root) {
  for (const [words, wanted] of Object.entries(SEARCHES)) {
    await page.goto(`${root}index.html?search=${encodeURIComponent(words)}`);
    await page.waitForSelector('#mdbook-searchresults a');
    const results = await page.$$eval('#mdbook-searchresults a', (links) => links.slice(0, 3).map((link) => link.href));
    assert(results.some((result) => result.startsWith(root + wanted)), `${words}: ${results}`);
  }
}

/** Opens a chapter, and returns the frame of its lesson. */
async function openLesson(root, number) {
  await page.goto(`${root}learn/${CHAPTERS[number - 1]}.html`);
  const element = await page.$('iframe.lesson');
  await element.scrollIntoView();
  const frame = await element.contentFrame();
  await place(number, frame);
  return frame;
}

/** Steps through each embedded lesson, opens it on a page of its own, and follows its link back. */
async function checkLessons(root) {
  for (let number = 1; number <= CHAPTERS.length; number++) {
    const frame = await openLesson(root, number);
    const chapter = page.url();
    const {last} = await place(number, frame);
    for (let position = 0; position < last; position++) await frame.click('#next');
    assert.equal((await place(number, frame)).position, last);

    await Promise.all([page.waitForNavigation(), page.click('.lesson-link a')]);
    await place(number);
    await Promise.all([page.waitForNavigation(), page.click('#heading a')]);
    assert.equal(page.url(), chapter);
  }
}

/** No page is wider than the screen, and an embedded lesson has the colour scheme of its chapter. */
async function checkAppearance(root) {
  for (const screen of SCREENS) {
    for (const scheme of ['light', 'dark']) {
      await page.setViewport(screen);
      await page.emulateMediaFeatures([{name: 'prefers-color-scheme', value: scheme}]);
      const record = async (name) => {
        await page.screenshot({path: path.join(home, `book-${name}-${screen.width}-${scheme}.png`)});
        assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
      };

      for (const name of ['index', 'dumps']) {
        await page.goto(`${root}${name}.html`);
        await record(name);
      }
      const frame = await openLesson(root, 5);
      assert.equal(await frame.evaluate(() => matchMedia('(prefers-color-scheme: dark)').matches), scheme === 'dark');
      await record('lesson');
    }
  }
}

export async function book() {
  const root = await host(siteFile);
  await page.setViewport(SCREENS[0]);
  await checkSearch(root);
  await checkLessons(root);
  await checkAppearance(root);
}
