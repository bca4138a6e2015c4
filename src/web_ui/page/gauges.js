// The store's own metrics.

import {isListed, isWorking} from './state.js';
import {bytes, count, fill, html, raw} from './words.js';

const digits = (n) => (n < 10 ? n.toFixed(1) : n < 10000 ? Math.round(n).toLocaleString('en') : `${Math.round(n / 1000)} k`);
const ms = (n) => (n < 10 ? n.toFixed(2) : n.toFixed(0));

/** Title, what it means, the figure of a tick, and how it is written. */
export const GAUGES = {
  writes: ['writes/s', 'How many writes are acknowledged per second, on average over the last two seconds.', (t) => t.writes, (t) => digits(t.writes)],
  sync: ['fsync p50 / p99', 'How long an fsync of the WAL takes: the median and the 99th percentile. An fsync forces data to disk, so that it survives a power cut. Every durable write waits for an fsync.', (t) => t.p99, (t) => `${ms(t.p50)} / ${ms(t.p99)} ms`],
  write: ['write amp.', 'Write amplification: how many bytes have been written to SSTables for each byte of keys and values, since the store was created: first by a flush, then again by each compaction. Compression makes it smaller, even less than 1.', (t) => t.wa, (t) => t.wa.toFixed(2)],
  read: ['read amp.', 'Read amplification: how many sorted runs a get may have to check. Bloom filters rule out most of them without reading them.', (t) => t.ra, (t) => t.ra],
  space: ['space amp. est.', 'Space amplification: the size of the SSTables, divided by their size after a full compaction. This figure is an estimate, and no bound. It assumes that every entry outside the largest sorted run replaces or deletes an average entry in that run. If those entries are new keys, the true figure is close to 1. Changes in compression are not counted. The command "beach du" measures how much space older versions and tombstones really take.', (t) => t.sa, (t) => t.sa.toFixed(2)],
  debt: ['debt', 'Compaction debt: an estimate of how much data compactions still have to read to catch up. If it keeps growing, writers are slowed down.', (t) => t.debt, (t) => bytes(t.debt)],
  cache: ['cache hits', 'How many of the blocks that reads needed were already in memory. The others came from disk; with more memory, there are fewer of them.', (t) => t.hits, (t) => `${t.hits.toFixed(t.hits < 100 ? 1 : 0)} %`],
};

const isKnown = (value) => value !== null && value !== undefined;

/** The figures of the last tick. A small store is ahead of its picture, so those of the tree wait until a job has been played. */
function latest(s) {
  const last = s.ticks.at(-1);
  if (!last || !isListed(s)) return last;
  const {writes, p50, p99, hits} = last, ra = s.levels[0].length + s.levels.slice(1).filter((level) => level.length).length;
  return {...(isWorking(s) && s.ticks.findLast((t) => !t.isAhead)) || last, writes, p50, p99, hits, ra};
}

/** The sum behind the write amplification, and why it begins below or far above 1. */
function written({user_bytes: user, flushed_bytes: flushed, compacted_bytes: merged}) {
  if (!user) return html`<p class="dim">Nothing has been flushed yet.</p>`;
  const why = flushed < user ? `Compression has shrunk your data to ${Math.round(100 * flushed / user)} %.` : flushed > 2 * user && 'These SSTables are so small that their Bloom filters, indexes and footers outweigh the data.';
  return html`<h3>The sum</h3><dl><dt>keys and values</dt><dd>${bytes(user)}</dd><dt>flushes wrote</dt><dd>${bytes(flushed)}</dd><dt>compactions wrote</dt><dd>${bytes(merged)}</dd></dl><p class="dim watch">${why} The WAL is not counted.</p>`;
}

function reading(tick, id) {
  const [, , value, words] = GAUGES[id];
  return tick && isKnown(value(tick)) ? String(words(tick)) : '–';
}

function line(s, id, last, height) {
  const list = s.ticks.slice(-last).map(GAUGES[id][2]).filter(isKnown), max = Math.max(...list), min = last > 40 ? 0 : Math.min(...list);
  const y = (v) => (max > min ? height - (v - min) / (max - min) * (height - 1) : height).toFixed(1);
  return list.length > 3 ? `M${list.map((v, i) => `${i + last - list.length} ${y(v)}`).join('L')}` : '';
}

/** Brings the gauges up to date; their buttons stay, so that somebody can press them. */
export function showGauges(element, s) {
  fill(element, html`${Object.entries(GAUGES).map(([id, [title]]) => html`<button data-gauge="${id}"><span>${title}</span><b></b><svg viewBox="0 0 40 15" preserveAspectRatio="none" aria-hidden="true"><path d=""/></svg></button>`)}`);
  const tick = latest(s);
  for (const button of element.children) {
    const {gauge} = button.dataset, [, figure, graph] = button.children, now = reading(tick, gauge), path = line(s, gauge, 40, 14);
    if (figure.textContent !== now) figure.textContent = now;
    if (graph.firstChild.getAttribute('d') !== path) graph.firstChild.setAttribute('d', path);
  }
}

/** What a gauge means, and its recent values. */
export function gaugePage(s, id) {
  const [title, plain] = GAUGES[id];
  return [title, plain, raw(`<svg class="chart" viewBox="0 -2 240 64" preserveAspectRatio="none" aria-hidden="true"><path d="${line(s, id, 240, 60)}"/></svg>`),
    html`<dl><dt>now</dt><dd>${reading(latest(s), id)}</dd>${s.ticks.length > 3 && html`<dt>shown</dt><dd>the last ${count(s.ticks.length, 'reading')}; up to four a second while the store is busy</dd>`}</dl>`,
    id === 'write' && s.ticks.length > 0 && written(latest(s))];
}
