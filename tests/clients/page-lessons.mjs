// Visits in which a learner controls the lessons. They work with `beach play` and with the static site.

import assert from 'node:assert/strict';
import {WAIT_MAX_MS, address, check, click, open, page, report, says, show, text, type, until} from './page-browser.mjs';
import {seeded} from './page-mixture.mjs';

/** For each lesson, the captions that it must show in this order. */
const CAPTIONS = [
  [/kiwi=29 goes to the end of the WAL/, /put kiwi=29 would survive/, /put apple=115 would survive/],
  [/The memtable is full/, /4 entries become an SSTable/, /is safe on disk/],
  [/quince is 4\. .* ruled out 2 SSTables and read 1 block/, /grape is 64\. .* ruled out 2 SSTables and read 1 block/, /lime is absent\. .* read 0 blocks/],
  [/pear is 50/, /a tombstone for pear/, /pear is absent: the newest version is a tombstone/],
  [/merges them into L5/, /the tombstone is copied/, /4 SSTables became/, /of L5 with \d of L6/, /the tombstone (is|are) left out/, /grape is 64/],
  [/put kiwi=29 would survive/, /Kill −9/, /put kiwi=29 is in memory again/, /and all are there/],
];

const RANDOM_ACTIONS = 30;

/** Durations are the only part of a caption that differs between runs. */
const withoutTimes = (caption) => caption.replace(/<?[\d.]+ [µm]?s\b/g, 'some time');

const lessonAddress = (number) => `${address}#lesson=${number}`;

/** Waits until a lesson has all its steps, and returns the position that it shows, from 0, and the last position. */
export async function place(number, frame = page) {
  const found = await frame.waitForFunction((it) => {
    const isOpen = document.getElementById('heading').textContent.includes(`Lesson ${it} of 6`);
    return isOpen && /^(\d+) of (\d+)$/.exec(document.getElementById('position').textContent)?.slice(1).map(Number);
  }, {polling: 20, timeout: WAIT_MAX_MS}, number);
  const [shown, count] = await found.jsonValue();
  return {position: shown - 1, last: count - 1};
}

/** Returns every entry in the picture, with its place. */
const entries = () => page.$$eval('#scene button.v:not([inert])', (all) => all.map((e) => e.ariaLabel).sort());

/** Shows the final picture of the current step at once, as a click on its caption in the transcript does. */
const finishStep = (frame = page) => frame.$eval('#captions [aria-current=step]', (e) => e.click());

/** Presses Next up to a lesson's end, and returns each step's caption and entries. */
async function readThrough(number, inspect = async () => {}) {
  const {position, last} = await place(number);
  assert.equal(position, 0);
  const steps = [];
  for (let index = 0; index <= last; index++) {
    if (index > 0) await page.click('#next');
    await finishStep();
    assert.equal((await place(number)).position, index);
    steps.push({caption: withoutTimes(await text('#say')), entries: await entries()});
    await inspect(steps.at(-1).caption);
  }

  let from = 0;
  for (const wanted of CAPTIONS[number - 1]) {
    from = steps.findIndex(({caption}, index) => index > from && wanted.test(caption));
    assert(from > 0, `lesson ${number} lacks ${wanted}:\n${steps.map((it) => it.caption).join('\n')}`);
  }
  steps.slice(1).forEach(({caption}, index) => assert.notEqual(caption, steps[index].caption, 'a press left the caption unchanged'));
  const countAt = (pattern, place) => steps.find((it) => pattern.test(it.caption)).entries.filter((it) => it.includes(place)).length;
  if (number === 1) assert.deepEqual([/end of the WAL/, /is fsynced/].map((it) => countAt(it, 'the memtable')), [0, 1]);
  if (number === 2) assert.deepEqual([/entries become/, /safe on disk/].map((it) => countAt(it, 'immutable')), [4, 0]);
  if (number === 5) assert.equal(await text('#tally b'), '3 → 4 → 1');
  return steps;
}

/** The caption, the controls and the whole picture are in the window, and nothing covers them. */
export async function checkVisible(frame = page) {
  const hidden = await frame.evaluate(() => {
    const parts = [...document.querySelectorAll('#heading h2, #say, #back, #next, #repeat, #scene > :is(.bar, .label, .tag):not([inert])')];
    return parts.filter((e) => {
      const {left, top, bottom} = e.getBoundingClientRect();
      const area = e.closest('#tree, header, footer');
      const isClipped = e.matches('#say, #heading h2, footer button') && (e.scrollHeight > e.clientHeight + 1 || e.scrollWidth > e.clientWidth + 1);
      return isClipped || [top + 1, bottom - 1].some((y) => !area.contains(document.elementFromPoint(left + 2, y)));
    }).map((e) => e.ariaLabel || e.textContent);
  });
  const caption = await frame.$eval('#say', (e) => e.textContent);
  assert.deepEqual(hidden, [], `out of sight at "${caption}"`);
  const sideways = await frame.$$eval('#scene .key', (all) => all.filter((e) => getComputedStyle(e).writingMode !== 'horizontal-tb').length);
  assert.equal(sideways, 0, `keys are sideways at "${caption}"`);
}

/** Runs in the page. It plays a lesson in simulated time, and returns the least time that any caption had for each of its words. */
async function leastTimePerWord() {
  const {Lesson} = await import('/page/lesson.js');
  const lesson = new Lesson(1);
  lesson.steps = [3, 12, 30, 1].map((words) => ({caption: 'word '.repeat(words).trim(), frames: lesson.steps[0].frames}));
  lesson.isReady = true;
  lesson.togglePlay();
  const times = [0, 0, 0];
  while (lesson.isPlaying) {
    times[lesson.position] += 10;
    lesson.pass(10);
  }
  return Math.min(...times.map((ms, index) => ms / lesson.steps[index].caption.split(' ').length));
}

/** One lesson, with each control once. */
async function lesson() {
  await page.goto(lessonAddress(2));
  const steps = await readThrough(2);
  const transcript = await page.$$eval('#captions button', (all) => all.map((e) => e.textContent));
  assert.deepEqual(transcript, steps.map((it) => it.caption));
  assert.match(await text('#heading'), /docs\/learn\/2-memtable\.md/);
  assert.equal(await page.$('#heading a'), null);

  await page.focus('#next');
  await page.keyboard.press('ArrowLeft');
  await page.keyboard.press('ArrowLeft');
  const earlier = steps.at(-3);
  assert.deepEqual({caption: await text('#say'), entries: await entries()}, earlier);

  await click('#scene button.bar.l6');
  assert.match(await text('#explained'), /magic/);
  await page.keyboard.press('Escape');
  assert.equal(await text('#say'), earlier.caption);

  await page.click('#repeat');
  assert.deepEqual(await readThrough(2), steps);
  if (address.startsWith('http')) assert(await page.evaluate(leastTimePerWord) >= 250, 'automatic play is too fast to read');

  // The live picture has the learner's store, and the browser's Back button returns to the lesson.
  await page.click('#leave');
  await until('the live picture', () => document.getElementById('holds').textContent.includes('in 4 SSTables') && document.getElementById('key').checkVisibility());
  assert.equal(new URL(page.url()).hash, '');
  await page.goBack();
  assert.equal((await place(2)).position, 0);
}

/**
 * Returns the actions of a learner. Each gets the position, and returns the position that must follow. Those in `atOnce` may also
 * come while a new store is being created.
 */
function learnerActions(number, last, below) {
  const press = async (key) => {
    await page.focus('#next');
    await page.keyboard.press(key);
  };
  const move = (by, act) => async (position) => {
    await act();
    return Math.max(0, Math.min(last, position + by));
  };
  const restart = (act) => move(-Infinity, act);
  const chooseLesson = async (it) => {
    await page.click('#learn');
    await page.click(`#lessons [data-lesson="${it}"]`);
  };
  const clickAny = (selector) => page.$$eval(selector, (all, choice) => all[choice % all.length].click(), below(1000));

  const atOnce = {
    next: move(1, () => page.click('#next')),
    rightArrow: move(1, () => press('ArrowRight')),
    enter: move(1, () => press('Enter')),
    dot: move(1, () => press('.')),
    back: move(-1, () => page.click('#back')),
    leftArrow: move(-1, () => press('ArrowLeft')),
    escape: move(0, () => page.keyboard.press('Escape')),
    list: move(0, () => page.click('#learn')),
  };
  const restarts = {
    repeat: restart(() => page.click('#repeat')),
    reload: restart(() => page.reload()),
    chooseAgain: restart(() => chooseLesson(number)),
    otherLessonAndBack: restart(async () => {
      await chooseLesson(number % 6 + 1);
      await page.goBack();
      await until('the earlier lesson', (it) => document.getElementById('heading').textContent.includes(`Lesson ${it} `), number);
    }),
  };
  const whenReady = {
    explain: move(0, () => clickAny('#scene button:not([inert])')),
    async reread() {
      await clickAny('#captions button');
      return +await page.$eval('#captions [aria-current=step]', (e) => e.dataset.step);
    },
    async playAndPause(position) {
      await page.select('#speed', '4');
      await page.click('#play');
      const from = position === last ? 0 : position;
      // The page pauses itself here, so that the position does not depend on the test's speed.
      await until('the next caption', (it) => {
        const play = document.getElementById('play');
        const hasMoved = parseInt(document.getElementById('position').textContent) > it + 1;
        if (hasMoved && play.textContent === 'Pause') play.click();
        return hasMoved;
      }, from);
      return (await place(number)).position;
    },
  };
  return {atOnce, restarts, whenReady};
}

/** Whatever the learner does, each position shows the same caption and entries as in a run with only Next. */
async function randomLessons() {
  const seed = Number(process.env.BEACH_LESSON_SEED ?? 1);
  const used = new Set();
  for (let number = 1; number <= 6; number++) {
    await page.goto(lessonAddress(number));
    const steps = await readThrough(number);
    const last = steps.length - 1;
    const below = seeded(seed * 1_000_003 + number * 7919);
    const {atOnce, restarts, whenReady} = learnerActions(number, last, below);
    const done = [];
    const compare = async (position) => {
      const message = `lesson ${number} with seed ${seed}, after ${done.join(', ')}`;
      assert.equal((await place(number)).position, position, message);
      assert.equal(withoutTimes(await text('#say')), steps[position].caption, message);
    };

    let position = last;
    for (let count = 0; count < RANDOM_ACTIONS; count++) {
      const choice = below(100);
      const group = choice < 60 ? atOnce : choice < 73 ? restarts : whenReady;
      const [name, action] = Object.entries(group)[below(Object.keys(group).length)];
      if (group === whenReady || position === last) await compare(position);
      position = await action(position);
      done.push(name);
      used.add(name);
    }

    for (; position < last; position++) {
      await compare(position);
      await page.click('#next');
    }
    await compare(last);
    await finishStep();
    assert.deepEqual(await entries(), steps[last].entries);
    if (number === 5) assert.equal(await text('#tally b'), '3 → 4 → 1');
  }
  report.kinds_of_action = used.size;
}

/**
 * Runs in the page. It compares each picture with the one before, and collects the faults in `window.compactions`. An input must
 * keep its own cells until all inputs vanish.
 */
function watchCompactions() {
  const all = (selector) => [...document.querySelectorAll(`#scene > ${selector}:not([inert])`)];
  const seen = {ended: 0, copies: 0, faults: []};
  let inputs = [];
  let cells = [];
  const isDrawn = (e) => e.isConnected && !e.inert;
  new MutationObserver(() => {
    if (inputs.length === 0) {
      inputs = all('.bar.input');
      cells = all('.v').filter((cell) => inputs.some((input) => cell.ariaLabel.includes(`in SSTable ${input.what.table} `)));
    }
    const parts = [...inputs, ...cells];
    const left = parts.filter(isDrawn).length;
    if (left > 0 && left < parts.length) seen.faults.push(`${left} of ${parts.length} parts of the inputs are drawn`);
    if (left > 0) seen.copies = Math.max(seen.copies, all('.v').filter((e) => e.ariaLabel.includes('being written')).length);
    if (left === 0 && parts.length > 0) {
      seen.ended++;
      inputs = [];
      cells = [];
    }
  }).observe(document.getElementById('scene'), {childList: true, attributes: true, subtree: true});
  window.compactions = seen;
}

/** The picture follows the rules that the course teaches. */
async function pictureRules() {
  await page.goto(lessonAddress(5));
  await place(5);
  await page.evaluate(watchCompactions);
  await page.$eval('#speed', (select) => select.add(new Option('very fast', '1000')));
  await page.select('#speed', '1000');
  await page.click('#play');
  await until('the end', () => document.getElementById('next').ariaDisabled === 'true');
  const {ended, copies, faults} = await page.evaluate(() => window.compactions);
  assert.deepEqual(faults, []);
  assert(ended >= 2 && copies >= 8, `${ended} compactions ended, and the largest output had ${copies} entries`);

  // A delete is a write even if the key is absent, and its WAL frame differs from that of a put.
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  await page.goto('about:blank');
  await open(address);
  await until('a store', () => document.querySelector('#scene button.v'));
  await click('#reset');
  // The page also calls the store empty before its first event, so that caption does not prove the reset.
  await until('the empty store', () => !document.querySelector('#scene button.v:not([inert])'));
  await type('fig', '1');
  await click('#put');
  await says('put fig=1 would survive');
  await type('ghost', '');
  await click('#delete');
  await says('delete ghost would survive');
  assert.match(await page.$eval('#scene button.v.del', (e) => e.ariaLabel), /delete ghost, in the memtable/);
  const [put, remove] = await page.$$eval('#scene button.frame', (all) => all.map((e) => ({words: e.textContent, colour: getComputedStyle(e).color})));
  assert.deepEqual([put.words, remove.words], ['fig', 'delete ghost']);
  assert.notEqual(put.colour, remove.colour);
}

/** Every step of every lesson fits into a laptop's window and into a phone's. */
async function lessonLayouts() {
  for (const [width, height] of [[1280, 720], [390, 664]]) {
    await page.setViewport({width, height});
    await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
    for (let number = 1; number <= 6; number++) {
      await page.goto(lessonAddress(number));
      await readThrough(number, () => checkVisible());
    }
    await page.goto(lessonAddress(4));
    await readThrough(4);
    for (const scheme of ['light', 'dark']) await show(`lesson-${width}-${scheme}`, width, height, scheme);
    await page.click('#learn');
    await check('the list of lessons');
  }
}

export const lessonVisits = {lesson, randomLessons, pictureRules, lessonLayouts};
