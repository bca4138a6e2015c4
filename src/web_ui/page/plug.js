// A power cut on a simulated disk: the choice of it, the bytes that were at stake, and what recovery made of them.

import {bytes, count, html, letter} from './words.js';

const DURING = {put: 'a put', flush: 'a flush', compaction: 'a compaction'};
const DISK = {tears: 'stops halfway', garbles: 'writes garbage', loses: 'loses it all', keeps: 'keeps it all'};

const ROW = 8;

/** What is chosen at first. */
export const PLUG = {during: 'put', disk: 'tears'};

const choice = (name, label, all, now) => html`<label>${label} <select name="${name}">${Object.entries(all).map(([it, words]) => html`<option value="${it}" ${it === now && 'selected'}>${words}</option>`)}</select></label>`;
const at = (offset) => `0x${offset.toString(16)}`;

/** Each byte that was written, as the disk has it now. Where it has nothing new, it has zeros or its end. */
function file({name, is_new: isNew, offset, size, written, kept}) {
  if (kept === null) return html`<h3>${name}</h3><p>The whole file is gone: it was new, and its directory was not fsynced.</p>`;
  if (!size) return html`<h3>${name}</h3><p>The file is there, although its directory was not fsynced.</p>`;
  const was = written.match(/../g), is = kept.match(/../g) ?? [], reached = is.findLastIndex((it) => it !== '00');
  const fates = was.map((byte, i) => (i > reached ? 'lost' : byte === is[i] ? 'kept' : 'garbled'));
  const sums = ['kept', 'garbled', 'lost'].map((fate) => [fates.filter((it) => it === fate).length, fate]).filter(([n]) => n).map(([n, fate]) => html` <span class="${fate}">${n} ${fate}</span>`);
  const row = (from, shown) => was.slice(from, from + ROW).map((byte, i) => html`<span class="${fates[from + i]}">${shown(fates[from + i] === 'garbled' ? is[from + i] : byte)}</span>`);
  const rows = Array.from({length: Math.ceil(was.length / ROW)}, (_, i) => html`<p>${row(i * ROW, (byte) => `${byte} `)} ${row(i * ROW, (byte) => letter(parseInt(byte, 16)))}</p>`);
  return html`<h3>${name}${isNew && ', a new file'}</h3><p>${count(size, 'byte')} from ${at(offset)} were not fsynced${was.length < size && `; of the first ${was.length}`}:${sums}</p>
    <div class="cut">${rows}</div>`;
}

function recovery({files, removed, dropped, logs, replayed, put}, what) {
  const steps = [
    `It reads the manifest, and replays ${bytes(replayed)} of ${count(logs, 'WAL file')}.`,
    ...dropped.map((it) => `It drops what is at ${at(it.offset)} in ${it.name}, which nobody was promised: ${it.reason}.`),
    removed.length > 0 && `It removes ${removed.join(', ')}, which it has no use for.`,
  ];
  return html`${put !== undefined && html`<p class="plain">${put ? `${what} is there, whole, although its client never got an answer.` : `${what} is not there, not even in part. Its client never got an answer.`}</p>`}
    <h3>What recovery does</h3><ol id="recovery">${steps.map((it) => it && html`<li>${it}</li>`)}</ol>${files.map(file)}`;
}

/** `report` is the store's answer to the last cut, and `put` the write that it came into. */
export const plugPage = ({during, disk, report, put}) => html`<h2>Pull the plug</h2>
  ${!report && html`<p class="plain">A killed process leaves all that it wrote. A power cut leaves only what was fsynced; with the rest, a disk does what it likes. This one is simulated, so you choose.</p>`}
  <p id="cut">${choice('during', 'Just before an fsync of', DURING, during)}${choice('disk', 'With what is not fsynced, the disk', DISK, disk)}<button class="main" data-pull>Pull it</button></p>${report && recovery(report, put)}`;
