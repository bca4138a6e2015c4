// The browser of `page.mjs`, and what its visits do with it.

import fs from 'node:fs';
import {createRequire} from 'node:module';
import path from 'node:path';
import puppeteer from 'puppeteer-core';

export const [, , what, address, home] = process.argv;
const executablePath = process.env.BEACH_BROWSER ?? process.env.CHROMIUM ?? '/usr/bin/chromium';
// Firefox writes to the home directory even if it has a profile elsewhere.
const FIREFOX = {browser: 'firefox', env: {...process.env, HOME: process.env.BEACH_STORES ?? home}, timeout: 180_000};
export const launch = (options, flags = []) => puppeteer.launch({
  ...options, executablePath, protocolTimeout: 3_600_000,
  ...path.basename(executablePath).startsWith('firefox') ? FIREFOX : {args: ['--no-sandbox', '--disable-gpu', '--disable-dev-shm-usage', ...flags]},
});
export const browser = await launch();
export const page = await browser.newPage(), complaints = [], report = {};
page.on('console', (m) => ['error', 'warn'].includes(m.type()) && !page.expectedErrors?.test(m.text()) && complaints.push(m.text()));
page.on('response', async (answer) => answer.status() >= 500 && !page.expectedFailures?.test(answer.url()) && complaints.push(`${answer.request().method()} ${answer.url()}: ${await answer.text()}`));
page.on('pageerror', (error) => complaints.push(String(error.stack ?? error)));
export const dialogs = [];
page.on('dialog', (dialog) => {
  dialogs.push(dialog.type());
  if (dialog.type() === 'beforeunload') dialog.accept();
  else complaints.push(`a dialog: ${dialog.message()}`);
});

export const wait = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });
export const text = (selector) => page.$eval(selector, (e) => e.textContent);
export const click = (selector) => page.$eval(selector, (e) => e.click());

/** This limit only ends a test that hangs. An animation needs many frames, and a busy machine draws only a few in a second. */
export const WAIT_MAX_MS = 180_000;

/** Waits until a function in the page returns something. */
export async function until(wanted, look, ...args) {
  try {
    return await (await page.waitForFunction(look, {timeout: page.patience ?? WAIT_MAX_MS, polling: 50}, ...args)).jsonValue();
  } catch {
    await page.screenshot({path: path.join(home, 'failed.png')});
    throw new Error(`${wanted} did not happen; the page says: ${await text('#say, #work')} ${complaints.join('\n')}`);
  }
}
/** Waits until the page has said something since the last time that it was waited for. */
export async function says(words) {
  heard = 1 + await until(words, (it, from) => {
    const index = window.heard.findIndex((said, i) => i >= from && new RegExp(it).test(said));
    return index >= 0 && [index];
  }, words, heard).then(([index]) => index);
}
let heard = 0;

/** Opens a page, and notes in `window.heard` all that it says. */
export async function open(url) {
  await page.goto(url);
  heard = 0;
  await page.evaluate(() => {
    const say = document.getElementById('say');
    window.heard = [say.textContent];
    new MutationObserver(() => window.heard.push(say.textContent)).observe(say, {childList: true});
  });
}

/** Everything that a rule for accessible pages has to say against it. */
export async function check(name) {
  const source = fs.readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
  await page.evaluate(source);
  const {violations} = await page.evaluate(() => window.axe.run({preload: false}));
  for (const v of violations) complaints.push(`${name}: ${v.id}: ${v.help}: ${v.nodes.slice(0, 3).map((n) => `${n.html.slice(0, 160)} ${n.any[0]?.message ?? ''}`).join(' | ')}`);
}

export async function show(name, width = 1280, height = 800, scheme = 'light') {
  await page.setViewport({width, height});
  await page.emulateMediaFeatures([{name: 'prefers-color-scheme', value: scheme}]);
  await wait(700);
  await page.screenshot({path: path.join(home, `${name}.png`)});
  await check(name);
}
export async function showAll(name) {
  await show(`${name}-dark`, 1280, 800, 'dark');
  await show(`${name}-phone`, 390, 844);
  await show(name);
}

export async function type(key, value) {
  for (const [id, words] of [['key', key], ['value', value]]) await page.$eval(`#${id}`, (e, it) => { e.value = it; }, words);
}
