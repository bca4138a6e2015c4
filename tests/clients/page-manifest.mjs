// A visit that steps through every edit on the page of `beach-manifest html`.

import {page, report, showAll, text} from './page-browser.mjs';

/** Runs in the page. It returns the faults of all pictures, and the SSTables of the last picture's L0 from the top down. */
function stepThroughEdits() {
  const bars = (level) => [...document.querySelectorAll(`#scene > .bar.l${level}:not([inert])`)].map((e) => ({n: e.what.table, box: e.getBoundingClientRect()}));
  const faults = [];
  let pictures = 0;
  for (let previous = null; previous !== document.getElementById('say').textContent; document.getElementById('step').click()) {
    previous = document.getElementById('say').textContent;
    pictures++;
    for (let level = 1; level <= 6; level++) {
      // An SSTable without any width on the axis is drawn one pixel wide.
      const run = bars(level).filter(({box}) => box.width > 1).sort((a, b) => a.box.left - b.box.left);
      run.slice(1).forEach(({n, box}, index) => {
        if (box.left < run[index].box.right) faults.push(`${previous} SSTables ${run[index].n} and ${n} overlap`);
      });
    }
    const edit = /edit \d+/.exec(previous)?.[0];
    const newest = document.querySelector('#edits [data-job]').textContent;
    if (edit && !newest.startsWith(`${edit}:`)) faults.push(`${previous} The list calls it "${newest}"`);
  }
  return {faults, pictures, l0: bars(0).sort((a, b) => a.box.top - b.box.top).map((it) => it.n)};
}

/** Runs in the page. For each SSTable, it returns its name and the labels of the axis that lie above it. */
function keysAboveTables() {
  const all = (selector) => [...document.querySelectorAll(`#scene > ${selector}:not([inert])`)];
  // The key of a label lies at its tick, or in the middle of its column.
  const placeOf = (label) => {
    const {left, right} = label.getBoundingClientRect();
    return label.matches('.tick-left') ? left + 1.5 : label.matches('.tick-right') ? right - 1.5 : (left + right) / 2;
  };
  const labels = all('.key').sort((a, b) => placeOf(a) - placeOf(b));
  return all('.bar.many').sort((a, b) => a.getBoundingClientRect().bottom - b.getBoundingClientRect().bottom).map((bar) => {
    const {left, right} = bar.getBoundingClientRect();
    const above = labels.filter((label) => left <= placeOf(label) && placeOf(label) <= right);
    return {has_name: bar.textContent !== '', keys: above.map((label) => label.textContent).join(' ')};
  });
}

export async function edits() {
  await page.emulateMediaFeatures([{name: 'prefers-reduced-motion', value: 'reduce'}]);
  Object.assign(report, await page.evaluate(stepThroughEdits), {holds: await text('#holds')});
  report.tables = await page.evaluate(keysAboveTables);
  await showAll('edits');
}
