// What the page knows about the store: a function of the events so far.

import {BOTTOM, keysOf, placeOf} from './axis.js';
import {escape} from './escape.js';
import {bytes, bytesIn, count, cut, endIn, file, isInternal, keyIn, name, time, useNames} from './words.js';

export const TICKS_KEPT = 240;
const EDITS_KEPT = 40, CALLS_KEPT = 3;

const GROUND = 'Memory is above the line, disk is below it.';
const EMPTY = 'An empty store: put something into it.';
const RUSH = 'Writes come too fast to be shown one by one, so they are only counted.';

export const blank = () => ({
  seq: 0, mem: memtable([]), waiting: [], logs: [], levels: Array.from({length: BOTTOM + 1}, () => []), jobs: [], edits: [], calls: [], ticks: [], keyspaces: {}, samples: [],
  trace: null, slowest: null, lost: [], down: false, replaying: null, name: '', nowMs: 0, say: '', isSilent: false, silence: null, epoch: 0,
});

/** `list` is null if there are too many entries to list them; `entries` and a few `keys` stand for it then. */
const memtable = (list, full = 0) => ({list, full, size: 0, entries: 0, keys: []});

export const entriesOf = (m) => m.list?.length ?? m.entries;

export const tables = (s) => s.levels.flat();
const short = (value) => cut(value, 30);
export const said = (v) => (v.to ? `delete a range from ${name(v.key)}` : v.value === null ? `delete ${name(v.key)}` : `put ${name(v.key)}=${short(v.value)}`);
export const isDeleted = (v) => v.value === null;
export const isExpired = (s, v) => v.expiresMs <= s.nowMs;
export const isCorrupt = (t) => t.corrupt?.length > 0;

/** Where a step of a get found its block, if it read one. */
export const sourceOf = (step) => (step.block === undefined ? null : step.cached ? 'cache' : 'disk');

/** Whether a flush or a compaction is running or due. */
export const isWorking = (s) => s.jobs.length + s.waiting.length > 0;

/** Whether every entry of the store is known, so that it can be drawn. */
export const isListed = (s) => [s.mem, ...s.waiting, ...tables(s)].every((it) => it.list);

// ── Events as the server tells them ──────────────────────────────────────────────────────────────

/** A value as it is shown, or null if there is none. */
function valueIn(object) {
  const value = bytesIn(object, 'value');
  return value === null ? null : escape(value);
}

const entry = (v) => ({key: keyIn(v), to: endIn(v), value: valueIn(v), expiresMs: v.expires_ms, seq: v.seq, at: v.at, size: v.size});
export const readEntry = entry;
const range = (t) => ({...t, first: keyIn({...t, keyspace: t.first_in}, 'first'), last: keyIn({...t, keyspace: t.last_in}, 'last')});
const table = (t) => ({...range(t), list: t.list?.map(entry) ?? null, corrupt: t.corrupt?.map(range)});

const outline = (m) => ({entries: m.entries, size: m.entries && m.bytes, keys: m.keys.map((it) => keyIn(it))});

/** The server lists a log's entries by key. */
const inOrder = (it) => ({...it, list: it.list?.map(entry).sort((a, b) => a.seq - b.seq) ?? null});

/** An event with its keys in the form that they have here. */
export function read(e) {
  switch (e.t) {
  case 'hello': return {...e, state: {...e.state, levels: e.state.levels.map((level) => level.map(table)), logs: e.state.logs.map(inOrder), memtables: e.state.memtables.map(outline)}};
  case 'tick': return {...e, memtables: e.memtables.map(outline)};
  case 'write': return {...e, ...entry(e)};
  case 'flush_ended': return {...e, table: e.table && table(e.table)};
  case 'flush_split': case 'compaction_ended': return {...e, tables: e.tables.map(table)};
  case 'changed': return {...e, levels: e.levels.map((level) => level.map(table))};
  case 'get': return {...e, key: keyIn(e), value: valueIn(e)};
  case 'merged': return {...e, key: keyIn(e)};
  default: return e;
  }
}

/** Splits an event into steps that people can follow. */
export function unfold(s, e) {
  if (e.whole) return [e];
  if (e.t === 'compaction_ended') return [...merge(s, e), {...e, whole: true}];
  if (e.t === 'hello' && s.down) {
    const entries = e.state.logs.flatMap((it) => it.list ?? []);
    return [...(entries.length > 32 ? [] : entries).map((entry) => ({t: 'replayed', entry})), {...e, whole: true}];
  }
  return [e];
}

/** A merge of tables whose entries are known, key by key. */
function merge(s, {job, gone, tables: made}) {
  const inputs = tables(s).filter((t) => gone.includes(t.n)), from = inputs.flatMap((t) => t.list ?? []), to = made.flatMap((t) => t.list ?? []);
  if (![...inputs, ...made].every((t) => t.list) || made.some((t) => gone.includes(t.n))) return [];
  let older = 0, tombstones = 0;
  return [...new Set(from.map((v) => v.key))].sort().map((key) => {
    const versions = from.filter((v) => v.key === key), kept = to.filter((v) => v.key === key), left = new Set(kept.map((v) => v.seq));
    const dropped = versions.filter((v) => !left.has(v.seq)).sort((a, b) => b.seq - a.seq), isDead = !kept.length && dropped.length && isDeleted(dropped[0]);
    tombstones += isDead ? 1 : 0;
    older += dropped.length - (isDead ? 1 : 0);
    return {t: 'merged', job, key, kept, older, tombstones};
  });
}

// ── What each event changes ──────────────────────────────────────────────────────────────────────

export function apply(s, e) {
  useNames(s.keyspaces);
  return {...s, ...changes[e.t]?.(s, e)};
}

/** The name for each keyspace number in an event's list. */
const namesIn = (list = []) => Object.fromEntries(list.map((it) => [it.keyspace, it.name]));

const samplesIn = (axis = []) => axis.map((it) => ({key: keyIn(it), p: it.p}));

/** What a merge has done when it begins. */
const BEGUN = {kept: [], older: 0, tombstones: 0};

const call = (s, ...some) => [...some, ...s.calls].slice(0, CALLS_KEPT);
const moves = (gone, made) => made.length > 0 && made.every((n) => gone.includes(n));
const mergeText = (gone, made) => (moves(gone, made) ? `move of ${count(made.length, 'SSTable')}` : `compaction of ${gone.length} into ${made.length}`);
const edit = (s, one) => [one, ...s.edits].slice(0, EDITS_KEPT);

const changes = {
  hello(s, {state: h, missed}) {
    const logs = h.logs.map(({n, list}) => ({n, frames: list?.map((v) => ({...v, log: n, synced: true})) ?? null}));
    // A request can be answered before the events resume.
    const isSame = s.name === h.name, isAnswered = isSame && s.isSilent && s.say !== s.silence;
    const listOf = (some) => (some.every((log) => log.frames) ? some.flatMap((log) => log.frames) : null);
    // The newest logs are those of the newest memtables; the oldest memtable has all that are left.
    const [mem, ...waiting] = h.memtables.map((m, i, all) => {
      const end = Math.max(0, logs.length - i), list = listOf(logs.slice(i === all.length - 1 ? 0 : Math.max(0, end - 1), end));
      return {...memtable(list?.length === m.entries ? list : null, h.memtable.full), ...m};
    });
    const edits = h.edits.map(({job, t, gone, tables: made}) => ({job, text: t === 'flush' ? (made.length ? `flush to SSTable ${made.join(' ')}` : 'flush') : mergeText(gone, made)}));
    return {
      // Each new beginning may be that of another store, whose files and jobs have the same numbers.
      ...blank(), epoch: s.epoch + 1, isManual: h.auto_compact === false, name: h.name, nowMs: h.now_ms, keyspaces: namesIn(h.keyspaces), samples: samplesIn(h.axis), seq: h.seq, logs, levels: h.levels.with(0, h.levels[0].toSorted(newestFirst)), jobs: h.jobs.map((job) => ({...job, ...BEGUN, kind: job.t.startsWith('flush') ? 'flush' : 'compaction'})), edits, calls: isSame ? s.calls : [], ticks: isSame ? s.ticks : [],
      slowest: isSame ? s.slowest : null, trace: isAnswered ? s.trace : null, mem, waiting: waiting.reverse(),
      say: isAnswered ? s.say : missed ? `${count(missed, 'event')} came too fast to be shown: the picture starts over.` : h.memtable.entries + h.levels.flat().length === 0 ? EMPTY : isSame && !s.isSilent ? s.say : GROUND,
    };
  },

  write(s, e) {
    const v = {key: e.key, to: e.to, value: e.value, expiresMs: e.expiresMs, seq: e.seq, wait: true}, last = s.logs.at(-1);
    const log = last && {...last, frames: last.frames && [...last.frames, {...v, wait: false, at: e.at, size: e.size, log: e.log, synced: false}]};
    const stored = {seq: e.seq, mem: {...s.mem, list: s.mem.list && [...s.mem.list, v]}, logs: log ? [...s.logs.slice(0, -1), log] : s.logs};
    // No client has asked for a write of the store's own metadata.
    if (isInternal(v.key)) return stored;
    return {
      ...stored, trace: null, calls: call(s, {seq: e.seq, text: v.to ? 'delete from ' : isDeleted(v) ? 'delete ' : 'put ', key: v.key, result: !isDeleted(v) && `=${short(v.value)}`, waits: true}),
      say: isDeleted(v) ? `A delete is a write too: a tombstone for ${v.to ? 'a range from ' : ''}${name(v.key)} goes to the end of the WAL and into memory.` : `${name(v.key)}=${short(v.value)} goes to the end of the WAL, and into the memtable.`,
    };
  },

  synced(s, e) {
    const isDone = (v) => v.seq <= e.seq, done = (s.mem.list ?? []).filter((v) => v.wait && isDone(v) && !isInternal(v.key));
    const calm = (m) => ({...m, list: m.list?.map((v) => (v.wait && isDone(v) ? {...v, wait: false} : v)) ?? null});
    return {
      mem: calm(s.mem), waiting: s.waiting.map(calm), logs: s.logs.map((log) => ({...log, frames: log.frames?.map((f) => (isDone(f) ? {...f, synced: true} : f)) ?? null})),
      calls: s.calls.map((c) => (c.waits && c.seq <= e.seq ? {...c, waits: false, answer: `✓ ${time(e.us)}`} : c)),
      say: done.length ? `The WAL is fsynced: ${done.length === 1 ? said(done[0]) : count(done.length, 'write')} would survive a power cut, so the client gets its answer.` : s.say,
    };
  },

  rotated: (s, e) => ({
    waiting: [...s.waiting, s.mem], mem: memtable([], s.mem.full), logs: [...s.logs, {n: e.log, frames: []}], trace: null,
    say: `The memtable is full: ${s.mem.list ? `its ${count(s.mem.list.length, 'entry', 'entries')} wait for their` : 'it waits for its'} flush, and a new one takes the writes.`,
  }),

  flush_begun: (s, e) => ({
    jobs: [...s.jobs, {...e, kind: 'flush'}], say: `${e.entries === undefined ? 'The memtable becomes' : `${count(e.entries, 'entry becomes', 'entries become')}`} an SSTable in L0, written in one go.`,
  }),

  flush_split(s, e) {
    return {levels: exchanged(s.levels, {gone: [], tables: e.tables, output: 0})};
  },

  flush_ended(s, e) {
    const waiting = s.waiting.slice(1), logs = s.logs.slice(-1 - waiting.length), gone = s.logs.filter((log) => !logs.includes(log)).map((log) => log.n);
    const subject = gone.length === 1 ? `WAL ${gone[0]} is` : `WALs ${gone.join(' and ')} are`;
    return {
      waiting, logs, trace: null, jobs: s.jobs.filter((j) => j.job !== e.job), levels: e.table ? exchanged(s.levels, {gone: [], tables: [{...e.table, writer: e.job}], output: 0}) : s.levels,
      edits: edit(s, {job: e.job, text: e.n ? `flush to SSTable ${e.n}` : 'flush'}),
      say: e.n ? `SSTable ${e.n} is safe on disk${gone.length ? `, so ${subject} no longer needed` : ''}.` : 'Nothing in the memtable was still needed.',
    };
  },

  compaction_begun(s, e) {
    // An input that is not known yet is the table of a flush whose end is still to be reported.
    const deeper = s.levels.slice(1).flat().filter((t) => e.inputs.includes(t.n)).length, top = e.inputs.length - deeper;
    const all = new Set([...s.levels[0].map((t) => t.n), ...e.inputs]).size - deeper;
    const source = s.levels.findIndex((level) => level.some((t) => e.inputs.includes(t.n)));
    const below = s.levels[e.output].filter((t) => e.inputs.includes(t.n)).length;
    const merged = `${top === all ? 'them' : `${top} of them`}${deeper ? ` and ${deeper} from below` : ''}`;
    return {
      trace: null, jobs: [...s.jobs, {...e, ...BEGUN, kind: 'compaction'}],
      say: top && all > 1 ? `L0 has ${count(all, 'SSTable')}, and a read may have to check them all: a compaction merges ${merged} into L${e.output}, key by key.`
        : source > 0 && below > 0 && source < e.output ? `A compaction merges ${count(e.inputs.length - below, 'SSTable')} of L${source} with ${below} of L${e.output}, where the same keys lie.`
          : `A compaction takes ${count(e.inputs.length, 'SSTable')} into L${e.output}.`,
    };
  },

  merged(s, e) {
    const job = s.jobs.find((j) => j.job === e.job);
    if (!job) return {};
    const older = e.older - job.older, tombstones = e.tombstones - job.tombstones;
    const gone = [older && count(older, 'older version'), tombstones && 'the tombstone'].filter(Boolean).join(' and ');
    const next = {...job, upto: e.key, p: e.p, older: e.older, tombstones: e.tombstones, kept: e.kept ? [...job.kept, ...e.kept] : job.kept};
    const stays = e.kept?.some(isDeleted) ? 'the tombstone is copied, because it must hide what lies below' : 'the newest version is copied';
    return {
      jobs: s.jobs.map((j) => (j === job ? next : j)),
      say: !e.kept ? s.say : e.kept.length ? `${name(e.key)}: ${stays}${gone && `, and ${gone} ${older > 1 ? 'are' : 'is'} left out`}.` : !tombstones ? `${name(e.key)}: no read returns this key any more, so it is left out.` : `${name(e.key)}: deleted, and no SSTable outside this compaction has an older version. So ${gone} ${older ? 'are' : 'is'} left out.`,
    };
  },

  compaction_ended(s, e) {
    const dropped = [e.older && count(e.older, 'outdated value'), e.tombstones && count(e.tombstones, 'tombstone')].filter(Boolean).join(' and '), isMove = moves(e.gone, e.tables.map((t) => t.n));
    // `writer` distinguishes the copies that a compaction has written from the entries of its inputs.
    const made = e.tables.map((t) => ({...t, writer: isMove ? tables(s).find((it) => it.n === t.n)?.writer : e.job}));
    return {
      levels: exchanged(s.levels, {...e, tables: made}), trace: null, jobs: s.jobs.filter((j) => j.job !== e.job),
      edits: edit(s, {job: e.job, text: mergeText(e.gone, e.tables.map((t) => t.n))}),
      say: isMove ? `${count(e.tables.length, 'SSTable')} went down to L${e.output} as ${e.tables.length > 1 ? 'they are' : 'it is'}: nothing there is in the way.` : `One edit of the manifest replaces all inputs at once: ${count(e.gone.length, 'SSTable')} became ${e.tables.length}${dropped && `, and the compaction dropped ${dropped}`}.`,
    };
  },

  /** An edit of a manifest: all that is left of what once happened. */
  changed(s, e) {
    const added = e.levels.flat().length, removed = e.gone.length;
    const into = e.levels.flatMap((made, level) => (made.length ? [`L${level}`] : [])).join(' and ');
    const isMove = moves(e.gone, e.levels.flat().map((t) => t.n));
    const change = isMove ? `moves ${count(added, 'SSTable')} to ${into}`
      : [removed && `removes ${count(removed, 'SSTable')}`, added && `adds ${count(added, 'SSTable')} to ${into}`].filter(Boolean).join(' and ');
    const when = e.ms ? `${new Date(e.ms).toISOString().replace('T', ' ').slice(0, 19)}: ` : '';
    // Only the first edit that is shown has the store's name, the names of its keyspaces and the axis.
    const sentence = e.name === undefined ? `edit ${e.number} (${e.kind}) ${change}` : `the oldest known tree with SSTables, after edit ${e.number}`;
    return {
      name: e.name ?? s.name, keyspaces: e.keyspaces ? namesIn(e.keyspaces) : s.keyspaces, samples: e.axis ? samplesIn(e.axis) : s.samples,
      levels: e.levels.reduce((levels, made, output) => exchanged(levels, {gone: [], tables: made, output}), exchanged(s.levels, {gone: e.gone, tables: []})),
      edits: edit(s, {number: e.number, job: e.job, text: `${e.kind}, +${added} −${removed}`}), say: `${when}${sentence}${e.note ? `; ${e.note}` : ''}.`,
    };
  },

  keyspaces: (s, e) => ({keyspaces: {...s.keyspaces, ...namesIn(e.keyspaces)}}),
  note: (s, {say}) => ({say}),
  clock: (s, {ms}) => ({nowMs: ms}),
  recorded: (s, e) => e.state,
  looked: (s) => ({trace: null, say: isListed(s) ? s.say : GROUND}),
  named: (s, e) => ({name: e.name, say: 'No known edit of this manifest has an SSTable.'}),

  get(s, e) {
    if (!e.asked) return {slowest: {...e, beside: s.jobs.map((j) => j.kind)}};
    const last = e.steps.at(-1), isThere = last?.outcome === 'found', isFound = isThere && !['del', 'del_range'].includes(last.kind) && !e.deleted_by && !e.expired;
    const found = isFound ? (e.value === null ? bytes(last.value_size) : short(e.value)) : null;
    const read = e.steps.filter(sourceOf), passed = e.steps.filter((step) => ['out_of_range', 'filter_negative'].includes(step.outcome)).length;
    const us = time(e.us), isRangeDeleted = !!e.deleted_by || last?.kind === 'del_range';
    const answer = isFound ? `is ${found}` : e.expired ? 'has expired' : isRangeDeleted ? 'is absent: a range delete hides it' : isThere ? 'is absent: the newest version is a tombstone' : 'is absent';
    return {
      trace: {...e, isFound, isRangeDeleted, found, p: e.p ?? placeOf(s, e.key)}, calls: call(s, {text: 'get ', key: e.key, result: ` → ${found ?? 'absent'}`, answer: us, found: isFound ? e.key : undefined}),
      say: e.us > 1000 && !isListed(s) ? `${name(e.key)} ${answer}. This get took ${us}${cause(e)}.` : `${name(e.key)} ${answer}. The get ${passed ? `ruled out ${count(passed, 'SSTable')} and ` : ''}read ${count(read.length, 'block')}${isListed(s) ? '' : `, in ${us}`}.`,
    };
  },

  killed: (s, e) => ({
    mem: memtable([], s.mem.full), waiting: [], jobs: [], trace: null, down: true, replaying: null, lost: [s.mem, ...s.waiting].flatMap((m, i) => (m.list ?? []).map((v) => ({...v, shelf: Math.min(i, 1)}))),
    calls: s.calls.map((c) => (c.waits ? {...c, waits: false, answer: 'no answer'} : c)),
    say: e.power ? 'The power is gone: all that was in memory, and perhaps what was not fsynced.' : e.exited ? 'The process has ended, and its memory is gone. Its files are still there.' : 'Kill −9: the process is gone, and everything in its memory. The WAL is still there.',
  }),

  replayed: (s, {entry: v}) => ({
    mem: {...s.mem, list: [...s.mem.list, {...v, again: true}]}, replaying: v.seq, say: `The WAL is replayed, frame by frame: ${said(v)} is in memory again.`,
  }),

  opened(s, e) {
    if (e.acked === undefined) return {};
    const all = e.there === e.acked ? (e.acked === 1 ? 'and it is there' : 'and all are there') : `and only ${e.there.toLocaleString('en')} are there`;
    const more = e.more ? `, and ${e.more} more that had not been acknowledged` : '';
    return {
      calls: call(s, {text: `${e.acked.toLocaleString('en')} acknowledged`, answer: `${e.there === e.acked ? '✓' : '✕'} ${e.there.toLocaleString('en')} there`}),
      say: `Recovered in ${e.ms.toFixed(0)} ms: ${count(e.acked, 'write was', 'writes were')} acknowledged, ${all}${more}.`,
    };
  },

  tick(s, e) {
    const rush = e.untold && s.calls.some((c) => c.waits) ? {calls: s.calls.filter((c) => !c.waits), say: RUSH} : s.say === RUSH && !e.writes && {say: GROUND};
    // While a flush is played, the store has other memtables than the picture.
    const {memtables: [newest, ...older], ...figures} = e, waiting = older.length === s.waiting.length ? s.waiting.map((m, i) => ({...m, ...older.at(-1 - i)})) : s.waiting;
    return {...rush, ticks: [...s.ticks, {...figures, isAhead: isWorking(s)}].slice(-TICKS_KEPT), seq: Math.max(s.seq, e.seq), mem: {...s.mem, ...newest, list: e.untold ? null : s.mem.list}, waiting,
      logs: e.untold ? s.logs.map((log, i) => (i === s.logs.length - 1 ? {...log, frames: null} : log)) : s.logs};
  },

  failed: (s, e) => ({say: `A background job failed: ${e.error}`, jobs: []}),
  silent(s, e) {
    const silence = `${e.why[0].toUpperCase()}${e.why.slice(1)}.`;
    return {isSilent: true, silence, say: silence, trace: null};
  },
};

/** The order of L0. File numbers do not show the age, because a compaction within L0 gives old data a new number. */
const newestFirst = (a, b) => b.max_seq - a.max_seq || b.min_seq - a.min_seq || b.n - a.n;

/** The levels after some tables have gone and others have come. */
function exchanged(levels, {gone, tables: made, output}) {
  // A table that only moves is there already, and so is one that the first event listed.
  const old = new Set([...gone, ...made.map((t) => t.n)]), left = levels.map((level) => (level.some((t) => old.has(t.n)) ? level.filter((t) => !old.has(t.n)) : level));
  if (!made.length) return left;
  const order = output ? (a, b) => a.lo - b.lo || (a.first < b.first ? -1 : 1) : newestFirst;
  left[output] = [...left[output], ...made].sort(order);
  return left;
}

/** What the store holds. Keys can be counted only where every entry is known; elsewhere, entries are. */
export function contents(s) {
  const memtables = [s.mem, ...s.waiting], inMemory = memtables.reduce((n, m) => n + entriesOf(m), 0), all = tables(s), top = isListed(s) && !all.some(isCorrupt) && newest(s);
  const keys = top ? [...new Set(versions(s).filter((v) => !isDeleted(v) && !isExpired(s, v) && !isInternal(v.key) && top.get(v.key) === v.seq).map((v) => v.key))] : [...memtables.flatMap(keysOf), ...all.flatMap((t) => [t.first, t.last])];
  // An SSTable that begins or ends with one of the store's own keys hides the first or the last key of its users.
  const ends = keys.reduce(([a = keys[0], b = keys[0]], key) => [key < a ? key : a, key > b ? key : b], []);
  const [first, last] = ends.map((key) => (isInternal(key) ? undefined : key));
  return {keys: top ? keys.length : null, first, last, inMemory, entries: all.reduce((n, t) => n + t.entries, inMemory), tables: all.length, corrupt: all.filter(isCorrupt).length, size: all.reduce((n, t) => n + t.size, 0)};
}

/** Where a slow read spent most of its time. */
function cause({us, steps, beside = []}) {
  const longest = steps.reduce((a, b) => (b.us > a.us ? b : a), {us: 0}), isMost = longest.us > us / 2, from = isMost ? sourceOf(longest) : null, part = longest.us > us * .9 ? 'nearly all of it' : `${time(longest.us)} of it`;
  const other = beside.length ? `, while a ${[...new Set(beside)].join(' and a ')} kept the disk busy` : '';
  const more = steps.filter((step) => sourceOf(step) === 'disk').length, wrong = steps.find((step) => step.outcome === 'false_positive' && sourceOf(step) === 'disk');
  if (isMost && longest.opened) return `, ${part} to open SSTable ${longest.number}, whose Bloom filter and index were not in memory${other}`;
  if (from === 'disk') return `, ${part} to read a block of SSTable ${longest.number} from the disk${longest === wrong ? ', which a Bloom filter had not ruled out' : ''}${other}`;
  if (more > 1) return `: ${count(more, 'block')} came from the disk${wrong ? `, one of them because of a false positive of a Bloom filter in L${wrong.level}` : ''}${other}`;
  return ': hardly any of it was spent reading, so it probably waited for a CPU';
}

/** Every version that is known, in memory and in tables. */
export const versions = (s) => [...s.mem.list ?? [], ...s.waiting.flatMap((m) => m.list ?? []), ...tables(s).flatMap((t) => t.list ?? [])];

/** The time at which the next known version expires. */
export const nextExpiry = (s) => Math.min(...versions(s).map((v) => v.expiresMs).filter((ms) => ms > s.nowMs));

/** The newest version of each key that a read may return. */
export function newest(s) {
  const top = new Map(), ranges = [];
  for (const v of [...versions(s), ...s.logs.flatMap((log) => log.frames ?? [])]) {
    if (v.wait || v.synced === false) continue;
    if (v.to) ranges.push(v);
    if (!(top.get(v.key) > v.seq)) top.set(v.key, v.seq);
  }
  for (const {key, to, seq} of ranges) for (const [other, its] of top) if (key <= other && other < to && its < seq) top.set(other, seq);
  return top;
}

/** The name and size of a log or table. */
export const title = (t) => `${file(t.n)}, ${bytes(t.size)}`;
