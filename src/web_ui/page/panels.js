// Explanations: a plain sentence first, then the numbers, then the bytes.

import {BOTTOM, keysOf} from './axis.js';
import {gaugePage} from './gauges.js';
import {longSharedStart} from './labels.js';
import {explainRead} from './reads.js';
import {contents, entriesOf, readEntry, isDeleted, said, tables} from './state.js';
import {keyHeading, wholeKey} from './values.js';
import {bytes, count, file, html, name, percent, prefixName, wholeName} from './words.js';

const facts = (list) => html`<dl>${list.filter(Boolean).map(([what, it]) => html`<dt>${what}</dt><dd>${it}</dd>`)}</dl>`;
const entry = (v, words = prefixName(v.key)) => `"${words}" #${v.seq}${v.to ? ', DELRANGE' : isDeleted(v) ? ', DEL' : ''}`;

/** The most rows of a list. */
const ROWS_MAX = 64;

const leftOut = (all, one, many) => all.length > ROWS_MAX && html`<p class="dim watch">This list leaves out ${count(all.length - ROWS_MAX, `more ${one}`, `more ${many}`)}.</p>`;

/** The rows of some entries. A long start that all their keys share is shown only once. */
function list(entries) {
  const shown = entries.slice(0, ROWS_MAX);
  const shared = longSharedStart(shown.map((v) => v.key).sort());
  const words = (v) => (shared ? entry(v, `…${prefixName(v.key.slice(shared.length))}`) : entry(v));
  const rows = shown.map((v) => html`<button data-key="${encodeURIComponent(v.key)}" title="${wholeName(v.key)}"><span>${words(v)}</span><span>${v.value ?? ''}</span></button>`);
  return html`${shared && html`<p class="dim shared">… stands for ${keyHeading(shared)}</p>`}<div class="rows">${rows}</div>${leftOut(entries, 'entry', 'entries')}`;
}

const NUMBERING = `The levels are always numbered L0 to L${BOTTOM}. The oldest data lies in L${BOTTOM}, and the levels above it are used from the bottom up as the store grows. A store therefore never has to move all its data to make room for another level.`;

/** Bytes of a file and what they mean, once they have arrived. */
function hex(lines, gone = 'The file is gone by now.') {
  if (lines === null) return html`<p class="dim">These bytes were not recorded.</p>`;
  if (!lines) return html`<p class="dim">reading …</p>`;
  const regions = lines.filter((it) => it.t === 'region');
  if (!regions.length) return html`<p class="dim">${gone}</p>`;
  const row = (r) => html`<b>${r.offset.toString(16)}</b><span>${(r.hex.match(/../g) ?? []).slice(0, 8).join(' ')}${r.hex.length > 16 ? ' …' : ''}</span><i>${r.name}${r.value && `: ${r.value}`}</i>`;
  const packed = regions.filter((r) => r.packed), content = packed.length > 0 && html`<h3>Its content, after decompression</h3><p class="dim">These bytes are not in the file. Their offsets count from the start of the content.</p><div class="hex">${packed.map(row)}</div>`;
  const cutOff = !lines.at(-1).complete && html`<p class="fault">Only the first ${count(regions.length, 'field')} are shown. With --hex, beach-sstDump and beach-walDump show all of them.</p>`;
  return html`${cutOff}<div class="hex">${regions.filter((r) => !r.packed).map(row)}</div>${content}${cutOff}`;
}

/** Lets the user open any data block of an SSTable. */
const blockForm = (n, block) => html`<form data-blocks="${n}"><label>Block <input name="block" type="number" min="0" value="${block}" required></label> <button>Open</button></form>`;

/** The first entries of an SSTable. Those of a large SSTable are read from its file. */
function firstEntries(t, read) {
  const lines = (!t.list && read && read(file(t.n), 'part=entries')) || [];
  const entries = t.list ?? lines.filter((it) => it.t === 'entry').map(readEntry), corrupt = t.corrupt ?? lines.filter((it) => it.t === 'corrupt');
  if (corrupt.length) {
    const parts = corrupt.map((it) => html`<p class="fault">This SSTable is corrupt${it.offset !== undefined && ` at offset 0x${it.offset.toString(16)}`}: ${it.what}.</p>`);
    return html`${parts}<h3>${!entries.length ? 'No entry can be read' : t.list ? 'Entries that can still be read' : 'The first entries that can still be read'}</h3>${list(entries)}`;
  }
  if (!entries.length) return null;
  return html`<h3>${entries.length < t.entries ? `The first ${count(entries.length, 'entry', 'entries')}` : 'Entries'}</h3>${list(entries)}`;
}

/** The explanation of each part of the picture. `read` returns regions of a file, undefined until they have arrived, or null if they never will. */
const PAGES = {
  table(s, n, read) {
    const t = tables(s).find((it) => it.n === n), level = s.levels.findIndex((it) => it.includes(t));
    if (!t) return [`SSTable ${n}`, 'This SSTable is gone: a compaction copied the entries that were still needed to newer SSTables.'];
    return [`SSTable ${file(n)}`, `An SSTable (sorted string table) is a file that is written once and never changed. This SSTable has ${count(t.entries, 'entry', 'entries')} in key order.`,
      facts([['level', `L${level}${level === BOTTOM ? ', the bottom' : ''}`], ['size', `${bytes(t.size)} (${t.size.toLocaleString('en')} bytes)`],
        ['entries', `${t.entries.toLocaleString('en')}, including ${count(t.tombstones, 'tombstone')}`], ['keys', `${name(t.first)} … ${name(t.last)}`], t.from && ['made by', t.from]]),
      firstEntries(t, read),
      read && html`<details><summary>Show the bytes</summary>${blockForm(n, 1)}<h3>Footer, which says where the rest is</h3>${hex(read(file(n), 'part=footer'))}<h3>Block 0, byte by byte</h3>${hex(read(file(n), 'part=0'))}</details>`];
  },
  block: (s, [n, block], read) => [`Block ${block} of SSTable ${file(n)}`, 'A get reads one whole block, and searches its sorted entries. Each row begins with its offset, in hexadecimal.',
    blockForm(n, block), hex(read(file(n), `part=${block}`), 'The SSTable has no such block, or it is gone by now.')],
  frame(s, seq, read) {
    const f = s.logs.flatMap((log) => log.frames ?? []).find((it) => it.seq === seq);
    if (!f) return [`WAL frame #${seq}`, 'This part of the WAL is gone: its entries are in an SSTable now.'];
    const name = file(f.log, 'wal'), batch = s.logs.find((log) => log.n === f.log).frames.filter((it) => it.at === f.at).length;
    return [`WAL frame #${seq}`, f.synced ? 'One write, fsynced to the WAL before it was acknowledged as durable.' : 'One write that is in the file, but not fsynced yet. It has not been acknowledged as durable.',
      facts([['operation', said(f)], ['file', name], ['offset', `0x${f.at.toString(16)}`], ['size', `${f.size} bytes${batch > 1 ? `, for a batch of ${batch} writes` : ''}`], ['state', f.synced ? 'fsynced' : 'written, not fsynced']]),
      read && html`<h3>Byte by byte</h3>${hex(read(name, `at=${f.at}`))}`];
  },
  key(s, key) {
    const {sentence, versions} = explainRead(s, key);
    return [keyHeading(key), sentence, html`<h3>All versions, newest first</h3>${versions.map((v) => html`<p class="version"><span>${entry(v)} ${v.value ?? ''}</span><span>${v.fate}</span><small>${v.where}</small></p>`)}`, wholeKey(key)];
  },
  level(s, level) {
    const sum = (field) => s.levels[level].reduce((n, t) => n + t[field], 0);
    return [`Level ${level}`, level === BOTTOM ? 'The bottom level: where all data ends up, as one run in key order.' : level ? 'One sorted run, which a compaction will merge into a deeper level.'
      : 'Memtables as they were written to disk, the newest on top. Their keys overlap, so a read may have to check each of them: reads get slower with every SSTable, until a compaction merges them.',
      level > 0 && !s.levels[level].length && html`<p>It is empty now. ${NUMBERING}</p><br>`,
      facts([['SSTables', s.levels[level].length.toLocaleString('en')], ['size', bytes(sum('size'))], ['entries', sum('entries').toLocaleString('en')], ['tombstones', sum('tombstones').toLocaleString('en')]]),
      !s.levels[level].every((t) => t.list) && html`<p class="dim watch">The height of the profile shows how much data there is around a key. Scroll or press + to see single SSTables.</p>`,
      html`<div class="rows">${s.levels[level].slice(0, ROWS_MAX).map((t) => html`<button data-table="${t.n}"><span>${file(t.n)}</span><span>${name(t.first)} … ${name(t.last)}</span></button>`)}</div>${leftOut(s.levels[level], 'SSTable', 'SSTables')}`];
  },
  empty(s, [first, last]) {
    const isOne = first === last;
    return [isOne ? `Level ${first}` : `Levels ${first} to ${last}`, `${isOne ? 'This level is' : 'These levels are'} empty, because the data does not need ${isOne ? 'it' : 'them'} now. A read skips an empty level at no cost.`, html`<p>${NUMBERING}</p>`];
  },
  log(s, n, read) {
    const log = s.logs.find((it) => it.n === n), isLast = log === s.logs.at(-1);
    if (!log) return [`WAL ${file(n, 'wal')}`, 'This WAL is gone: its entries are in an SSTable now.'];
    return [`WAL ${file(n, 'wal')}`, 'Every write is appended to the write-ahead log (WAL) first, so that a crash cannot lose it. Once its memtable is an SSTable on disk, this WAL is no longer needed.',
      facts([log.frames && ['writes', log.frames.length], ['belongs to', isLast || !s.waiting.length ? 'the memtable' : 'an immutable memtable']]), read && html`<h3>It begins with its header</h3>${hex(read(file(n, 'wal'), 'at=0'))}`];
  },
  memory(s, which) {
    if (which !== 'memtable') return ['Immutable memtable', 'A full memtable. It takes no more writes and waits to be written as an SSTable.', s.waiting.every((m) => m.list) && list(s.waiting.flatMap((m) => m.list))];
    const {mem} = s, keys = keysOf(mem);
    return ['Memtable', 'The newest writes, sorted by key, in memory. Reads look here first. Once it is full, it is written to disk as an SSTable.',
      s.logs.length > 0 && facts([['entries', entriesOf(mem).toLocaleString('en')], !mem.list && ['size', `${bytes(mem.size)} of ${bytes(mem.full)}`],
        keys.length && ['keys', `${name(keys[0])} … ${name(keys.at(-1))}`], ['safe because', 'all of it is in the WAL too']]),
      mem.list && list([...mem.list].sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : b.seq - a.seq)))];
  },
  job(s, job) {
    const j = s.jobs.find((it) => it.job === job), isFlush = j?.kind === 'flush';
    return [`Job ${job}${j ? `: ${j.kind}` : ''}`, isFlush ? 'A memtable is written as an SSTable: its entries are sorted already.' : 'A compaction merges SSTables in key order. Only the newest version of each key is written again.',
      !j ? html`<p>It is done.</p>` : !isFlush && facts([['inputs', j.inputs.length > 12 ? count(j.inputs.length, 'SSTable') : j.inputs.map((n) => file(n)).join(', ')], ['into', `L${j.output}`], j.cause && ['because', j.cause],
        ['merged up to', j.upto === undefined ? 'nothing yet' : name(j.upto)], ['older versions', `${j.older.toLocaleString('en')} dropped`], ['tombstones', `${j.tombstones.toLocaleString('en')} dropped`]])];
  },
  manifest: () => ['Manifest', 'The file that lists the SSTables and WALs of the store. A flush or a compaction takes effect once its edit is in this file; a crash before that leaves the store as it was.'],
  gauge: gaugePage,
};

/** What the store holds, in one line. A practice store's memtable is full at a number of entries, any other at a size. */
export function summary(s, {entries: full, hasMemory, canAsk}) {
  if (s.isSilent) return html`<b>Not connected.</b> ${s.name && 'The picture shows the last known state.'}`;
  if (s.down || !s.name) return html`${s.down && 'Recovering …'}`;
  const it = contents(s), entries = count(it.entries, 'entry', 'entries');
  // Its place stands for the key, since an attribute cannot hold every byte.
  const key = (end) => (canAsk ? html`<button data-ask="${end}" aria-label="get ${name(it[end])}">${name(it[end])}</button>` : html`<b>${name(it[end])}</b>`);
  if (!it.entries) return html`<b>${hasMemory ? 'No keys yet' : 'No SSTables'}</b>`;
  const range = it.first === undefined ? it.last !== undefined && html` up to ${key('last')}` : it.first === it.last ? html`, ${key('first')}` : html` from ${key('first')}${it.last !== undefined && html` to ${key('last')}`}`, disk = `${count(it.tables, 'SSTable')} (${bytes(it.size)}${it.corrupt ? `, ${it.corrupt} corrupt` : ''})`;
  const memory = `${it.tables ? it.inMemory.toLocaleString('en') : 'all'} in memory (memtable ${full ? percent(entriesOf(s.mem), full) : percent(s.mem.size, s.mem.full)} full)`;
  const where = !hasMemory || !it.inMemory ? `all in ${disk}` : it.tables ? `${memory}, the rest in ${disk}` : `${memory} and in the WAL`;
  return it.keys === null ? html`<b title="Older versions and tombstones count too">${entries}</b>${range}: ${where}` : html`<b>${count(it.keys, 'key')}</b>${range}. ${entries}: ${where}`;
}

/** The parts of files that the explanations of a store show. */
export const partsShown = (s) => [
  ...tables(s).flatMap((t) => ['part=0', 'part=footer'].map((query) => [file(t.n), query])),
  ...s.logs.flatMap((log) => [0, ...new Set(log.frames?.map((f) => f.at))].map((at) => [file(log.n, 'wal'), `at=${at}`])),
];

/** Title, sentence and the rest for what was chosen: `{table: 17}`, `{key: 'fig'}`. */
export function explain(s, what, read) {
  const [[kind, which]] = Object.entries(what), [title, plain, ...rest] = PAGES[kind](s, which, read);
  return html`<h2>${title}</h2><p class="plain">${plain}</p>${rest}`;
}
