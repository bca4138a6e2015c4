// The ways to look at a store. Each has a form, says which command answers it, and draws that command's lines. `at` is what
// the person has chosen; `go` makes a button that changes it.

import {nameOf, toolOf} from './given.js';
import {bytes, count, html, keyIn, name} from '../words.js';

/** Words as a shell takes them. */
export const lineOf = (...words) => words.flat(2).filter((it) => typeof it === 'string').map((it) => (/^[\w@%+=:,./-]+$/.test(it) ? it : `'${it.replaceAll('\'', '\'\\\'\'')}'`)).join(' ');

export const pathOf = (path) => (path.startsWith('-') ? `./${path}` : path);
export const go = (to, label) => html`<button type="button" class="link" data-go="${JSON.stringify(to)}">${label}</button>`;
export const readings = (at) => [at.decode ? ['--decode', at.decode] : null, at.decodeKeys ? ['--decode-keys', at.decodeKeys] : null];
export const beach = (store, ...words) => lineOf('beach', '--db', pathOf(store.dir), ...words);

const hasDecodedKeys = (at) => !!at.decodeKeys || at.decode === 'chromium';

/** Whether the views list the records of an IndexedDB. Any other choice of decoders lists the stored rows. */
export const showsRecords = (store, at) => store.isIndexedDb && at.decode === 'chromium' && !at.decodeKeys;

/** An escape as the tools print it, or another character that means something in a pattern. */
const SPECIAL = /\\(?:x[0-9a-f]{2}|[\\tnr])|[\\*?[]/gi;

/** A key that was typed or clicked, for `--enc escape`: a backslash that begins no escape is just that. */
const escaped = (key) => key.replace(SPECIAL, (it) => (it === '\\' ? '\\\\' : it));

/** The same as a pattern. In a key that is decoded, nobody knows which bytes an escape stands for. */
const pattern = (key, isDecoded) => key.replace(SPECIAL, (it) => (isDecoded && it[0] === '\\' ? '*' : /^\\+$/.test(it) ? '\\\\\\\\' : it[0] === '\\' ? it : `\\\\${it}`));

const within = (at) => (at.keyspace ? `--in=${at.keyspace}` : null);
const encoding = (word) => (word.includes('\\') ? ['--enc', 'escape'] : null);
const field = (at, key, label, hint = '') => html`<label>${label}<input name="${key}" value="${at[key] ?? ''}" placeholder="${hint}" spellcheck="false" autocapitalize="off"></label>`;
const submit = (label) => html`<button class="main">${label}</button>`;
const saver = (what, label, title) => html`<button type="button" data-save="${what}" title="${title}">${label}</button>`;
const SAVE_LIST = saver('list', 'Save this list', 'All of its pages, as text, as they are shown');

/** Lines that were cut for their length are no JSON any more. */
const objects = (lines) => lines.flatMap((line) => {
  try { return [JSON.parse(line)]; } catch { return []; }
});

const SHOWN_MAX = 240;

/** The beginning of a text, or its part around what was looked for. */
function excerpt(text = '', sought = '') {
  const from = text.length > SHOWN_MAX ? Math.max(0, text.toLowerCase().indexOf(sought.toLowerCase()) - SHOWN_MAX / 4) : 0;
  return `${from ? '… ' : ''}${text.slice(from, from + SHOWN_MAX)}${from + SHOWN_MAX < text.length ? ' …' : ''}`;
}

const elsewhere = ({keyspaces}) => (keyspaces.length > 1 ? ' This is one keyspace of several: choose another one above.' : '');
const opener = (row) => html`<button type="button" class="link" data-open="${row}" title="The whole value, exactly, to copy or save">open</button>`;

const table = (heads, rows) => rows.length > 0 && html`<table><thead><tr>${heads.map((it) => html`<th scope="col">${it}</th>`)}</tr></thead>
  <tbody>${rows.map((row) => html`<tr>${row.map((cell, i) => html`<td data-head="${heads[i]}">${cell}</td>`)}</tr>`)}</tbody></table>`;

/** A table of tab-separated lines. A record's line starts with two names, and `draw` gets the remaining cells. */
function tableOf(lines, isRecords, heads, draw) {
  const names = isRecords ? ['database', 'store'] : [];
  return table([...names, ...heads], lines.map((line, row) => {
    const cells = line.split('\t');
    return [...cells.slice(0, names.length), ...draw(cells.slice(names.length), row)];
  }));
}

/** A place in a file, as a way there. */
function place(store, path, offset, label) {
  const file = `${store.dir}/${nameOf(path)}`;
  return store.files.some(([it]) => it === file) ? go({view: 'files', file, offset, has: ''}, label) : label;
}

/** Lines of a file's listing; their offsets lead to the bytes. */
export const listed = (lines) => html`<pre>${lines.map((line) => {
  const [, offset, rest] = /^(0x[0-9a-f]+)?(.*)/s.exec(line);
  return html`${offset && html`<button type="button" class="link" data-byte="${+offset}">${offset}</button>`}${rest}\n`;
})}</pre>`;

const keys = {
  title: 'Keys',
  about: 'What the store holds now, in the order of its keys. Click a key for its earlier versions.',
  form: (at) => html`${field(at, 'has', 'Key or value contains')}${!hasDecodedKeys(at) && field(at, 'from', 'From this key on')}${submit('Show')}<span></span>
    ${SAVE_LIST}${saver('dump', 'Save as a dump', 'The whole store, byte for byte, as beach load reads it')}`,
  ask(store, at) {
    if (showsRecords(store, at)) return {line: beach(store, 'scan', '--records'), has: at.has};
    const from = hasDecodedKeys(at) ? '' : escaped(at.from ?? '');
    return {line: beach(store, within(at), readings(at), encoding(from), 'scan', from ? ['--from', from] : null), has: at.has};
  },
  draw: (lines, store, at) => tableOf(lines, showsRecords(store, at), ['key', 'value', 'whole'], ([key, value], row) => {
    return [go({view: 'find', key, mode: 'is', has: '', gone: ''}, excerpt(key) || html`<i>the empty key</i>`), excerpt(value, at.has), opener(row)];
  }),
  // The JSON lines that stand for rows contain this text.
  rowMarker: '{"t":"entry"',
  // The command says so only at its end, which is pages away.
  caveat: ({engine}) => (engine === 'rocksdb' || engine === 'pebble') && 'A key whose value only its program can put together, from merge operands, is not in this list: Find shows them.',
  nothing: (at, store) => html`${at.has || at.from ? 'No key that the store holds now fits.' : 'No keys.'}${elsewhere(store)} ${go({view: 'find', key: '', mode: 'has', gone: ''}, 'Look among deleted and older versions too')}`,
};

const MODES = {has: 'contains', begins: 'begins with', is: 'is'};

const find = {
  title: 'Find',
  about: 'Every version that is left in the files, newest first: deleted and overwritten ones too, until a merge drops them.',
  form: (at) => html`${field(at, 'has', 'A word that you remember')}<label>And its key<select name="mode">${Object.entries(MODES).map(([mode, words]) => html`<option value="${mode}" ${mode === at.mode && 'selected'}>${words}</option>`)}</select></label>
    ${field(at, 'key', 'this', 'anything')}
    <label class="box"><input type="checkbox" name="gone" ${at.gone && 'checked'}>Only what is gone</label>${submit('Find')}<span></span>${SAVE_LIST}`,
  ask(store, at) {
    const {key = '', mode = 'has'} = at, isDecoded = hasDecodedKeys(at), filter = {has: at.has, lacks: at.gone ? '\treturned\t' : undefined};
    if (showsRecords(store, at)) {
      const selector = {has: ['--match', '--', `*${key.replace(/[\\*?[]/g, '\\$&')}*`], begins: ['--prefix', '--', key], is: ['--', key]}[mode];
      return {line: beach(store, 'find', '--records', selector), ...filter};
    }
    // Only a pattern is held against keys as they are shown.
    const [option, sought] = key && (mode === 'has' || isDecoded) ? ['--match', `${mode === 'has' ? '*' : ''}${pattern(key, isDecoded)}${mode === 'is' ? '' : '*'}`] : [mode === 'is' ? null : '--prefix', escaped(key)];
    return {line: beach(store, within(at), readings(at), encoding(sought), 'find', '--values', option, '--', sought), ...filter};
  },
  draw: (lines, store, at) => tableOf(lines, showsRecords(store, at), ['key', 'version', 'value', 'whole', 'fate', 'where'], (cells, row) => {
    const [key, seqno, kind, value, fate, where = '', ...more] = cells, inStore = where.slice(pathOf(store.dir).length + 1), offset = +(/ at (0x\w+)/.exec(inStore)?.[1] ?? 0);
    const isGone = kind?.startsWith('DEL');
    return [excerpt(key), `${seqno} ${kind}`, isGone ? '' : excerpt(value, at.has), !isGone && opener(row), html`<span class="${fate === 'returned' ? 'good' : isGone ? 'bad' : ''}">${fate}</span>`,
      html`${place(store, inStore.split(' ')[0], offset, inStore)}${more.map((it) => html`<small>${it}</small>`)}`];
  }),
  // Both a version and the result of a merge operator have a sequence number.
  rowMarker: '"seqno":',
  nothing: (at, store) => `No version in any file fits.${elsewhere(store)}`,
  legend: 'returned: what the store holds now. deletes: the mark of a delete. shadowed: deleted or overwritten later, but still here. merged: one of the pieces of a value. dead: in a file that the store does not use, or no manifest tells.',
};

const tree = {
  title: 'Tree',
  about: 'The tables, level by level: the newest writes are on top, and across is the order of the keys. What is only in a log is in no table yet.',
  isWhole: true,
  form: (at, store) => html`${go({view: 'command', line: lineOf('beach-manifest', '--history', pathOf(store.dir))}, 'How it came about: every edit of the manifest')}`,
  ask: (store) => ({line: beach(store, 'lsm', '--json')}),
  draw(lines, store) {
    const all = objects(lines), levels = all.filter((it) => it.t === 'level'), tables = all.filter((it) => it.t === 'table');
    const ends = (it) => ['smallest', 'largest'].map((end) => keyIn(it, end));
    const ranks = new Map([...new Set(tables.flatMap(ends))].sort().map((key, rank) => [key, rank]));
    const files = new Map(store.files.filter(([path]) => /\.(sst|ldb)$/.test(path)).map(([path]) => [parseInt(nameOf(path), 10), path]));
    const rows = levels.map(({level, ...sums}) => {
      // A table takes the first lane that is free where it begins.
      const free = [], mine = tables.filter((it) => it.level === level);
      const bars = mine.map((it) => {
        const [first, last] = ends(it), [from, to] = [ranks.get(first), ranks.get(last) + 1], found = free.findIndex((end) => end <= from), lane = found < 0 ? free.length : found;
        free[lane] = level ? to : Infinity;
        const title = `table ${it.number}: ${bytes(it.bytes)}, ${count(it.entries, 'entry', 'entries')}, ${name(first)} … ${name(last)}`;
        return html`<button type="button" title="${title}" aria-label="${title}" data-go="${JSON.stringify({view: 'files', file: files.get(it.number), offset: 0, has: ''})}"
          data-place="${[100 * from / ranks.size, 100 * (to - from) / ranks.size, lane].join(' ')}">${it.number}</button>`;
      });
      return html`<section><p><b>L${level}</b> ${count(sums.tables, 'table')}, ${bytes(sums.bytes)}, ${count(sums.entries, 'entry', 'entries')}, ${count(sums.tombstones, 'tombstone')}
        <span class="dim">${ends(sums).map(name).join(' … ')}</span></p><div data-lanes="${free.length}">${bars}</div></section>`;
    });
    return all.length > 0 && html`<div id="levels">${rows}${!rows.length && html`<p>No tables: all that it holds is in its log.</p>`}</div>`;
  },
};

const files = {
  title: 'Files',
  about: 'A file part by part, with every entry in it. Click an offset for its bytes, and a byte for what it means.',
  form: (at, store) => html`<label>File<select name="file">${store.files.map(([path, file]) => html`<option value="${path}" ${path === at.file && 'selected'}>${nameOf(path)}, ${bytes(file.size)}</option>`)}</select></label>
    ${toolOf(at.file) && html`${field(at, 'has', 'Line contains')}${submit('Show')}<span></span>${SAVE_LIST}`}`,
  ask: (store, at) => toolOf(at.file) && {line: lineOf(toolOf(at.file), pathOf(at.file), readings(at)), has: at.has},
  draw: (lines) => lines.length > 0 && listed(lines),
  nothing: (at) => at.has && 'No line of this file contains that.',
};

const check = {
  title: 'Check',
  about: 'Reads the store\'s logs, tables and manifest, and verifies every checksum.',
  form: (at, store) => html`${store.engine === 'beachdb' && go({view: 'command', line: beach(store, 'check', '--coverage')}, 'Account for every byte')}`,
  ask: (store) => ({line: beach(store, 'check', '--json')}),
  draw(lines, store) {
    const all = objects(lines), sums = all.find((it) => it.t === 'summary');
    const read = sums && `${count(sums.files, 'file')}, ${bytes(sums.bytes)}, ${count(sums.entries, 'entry', 'entries')}${sums.notices ? `; ${count(sums.notices, 'notice')}` : ''}`;
    const rows = all.filter((it) => it.t === 'finding').map((it) => [
      html`${go({view: 'command', line: `beach explain ${it.code}`}, it.code)} <span class="${it.severity === 'notice' ? '' : 'bad'}">${it.severity}</span>`,
      place(store, it.path ?? '', it.offset ?? 0, `${nameOf(it.path ?? '')}${it.offset === undefined ? '' : ` at 0x${it.offset.toString(16)}`}`),
      html`<b>${it.title}</b>${[it.what, it.why].map((words) => words && html`<small>${words}</small>`)}`]);
    return all.length > 0 && html`${!sums && rows.length > 0 && html`<p>The verdict follows the last finding.</p>`}${sums && html`<p id="verdict" class="${sums.damaged ? 'bad' : 'good'}">${sums.damaged ? `Damaged: ${count(sums.damaged, 'finding')} in` : 'Sound:'} ${read}.</p>`}${table(['finding', 'where', 'what'], rows)}`;
  },
};

const command = {
  title: 'Command line',
  about: 'The commands of beach that read, and beach-walDump, beach-sstDump and beach-manifest, on the files that you have chosen. Those that write or repair need the installed programs.',
  form: (at, store) => html`<label class="wide">Command<input name="line" value="${at.line ?? beach(store, 'stats')}" spellcheck="false" autocapitalize="off"></label>${submit('Run')}${saver('list', 'Save its output', 'All of it, byte for byte')}
    <p>${[['stats'], ['du', '--by-prefix', ':'], ['lsm'], ['scan', '--count'], ['--help']].map((words) => go({line: beach(store, words)}, words.join(' ')))}</p>`,
  ask: (store, at) => ({line: at.line ?? beach(store, 'stats')}),
  draw: (lines) => lines.length > 0 && html`<pre>${lines.join('\n')}</pre>`,
};

export const VIEWS = {keys, find, tree, files, check, command};
