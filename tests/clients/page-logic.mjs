// Tests the modules of the web UI that need no browser: `node --test page-logic.mjs`.

import assert from 'node:assert/strict';
import {test} from 'node:test';
import {explain} from '../../src/web_ui/page/panels.js';
import {heads, layout} from '../../src/web_ui/page/scene.js';
import {apply, blank, read, unfold} from '../../src/web_ui/page/state.js';
import {keyIn, partsOf} from '../../src/web_ui/page/words.js';

const VIEW = {width: 1280, height: 600, zoom: [0, 1], hasMemory: true};

const play = (...events) => events.reduce((state, event) => apply(state, read(event)), blank());
const levelsOf = (tables) => Array.from({length: 7}, (_, level) => tables[level] ?? []);
const table = (n, fields) => ({n, size: 100, entries: 1000, tombstones: 0, first: 'a', last: 'z', lo: 0, hi: 1, thick: 1, ...fields});
const listed = (n, entry) => table(n, {entries: 1, first: entry.key, last: entry.key, list: [entry]});

function hello(tables, axis) {
  const memtable = {entries: 0, bytes: 0, full: 100, keys: []};
  return {t: 'hello', state: {name: 'shop', seq: 2, memtable, memtables: [memtable], logs: [], levels: levelsOf(tables), jobs: [], edits: [], axis}};
}

const FRUITS = hello({5: [listed(8, {key: 'date', value: null, seq: 2})], 6: [listed(7, {key: 'date', value: '30', seq: 1})]});
const GET = {t: 'get', key: 'date', asked: true, holds: true, us: 1, steps: []};

test("a write of the store's own metadata leaves the caption and the get", () => {
  const before = play(FRUITS, GET);
  const after = play(FRUITS, GET, {t: 'write', keyspace: '#1', key: 'time', value: '1', seq: 3}, {t: 'synced', seq: 3, us: 1});
  assert.equal(after.mem.list.length, 1);
  assert.deepEqual([after.say, after.trace], [before.say, before.trace]);
});

test('a reconnection replaces the reason for the silence, but not an answer', () => {
  const silent = {t: 'silent', why: 'the server does not answer'};
  assert.match(play(FRUITS, GET, silent, FRUITS).say, /^Memory is above/);
  const answered = play(FRUITS, silent, GET, FRUITS);
  assert.match(answered.say, /^date is absent/);
  assert.equal(answered.trace.key, 'date');
});

test('the caption of a dropped tombstone allows for the older version in its compaction', () => {
  const begun = play(FRUITS, {t: 'compaction_begun', job: 1, inputs: [8, 7], output: 6});
  const [merged] = unfold(begun, {t: 'compaction_ended', job: 1, gone: [8, 7], tables: []});
  assert.equal(apply(begun, merged).say, 'date: deleted, and no SSTable outside this compaction has an older version. So 1 older version and the tombstone are left out.');
});

test('a panel says what it leaves out', () => {
  const region = {t: 'region', offset: 0, hex: '00', name: 'count', value: '0'};
  const block = (complete) => explain(blank(), {block: [7, 0]}, () => [region, region, {t: 'summary', complete}]).raw;
  assert.match(block(false), /Only the first 2 fields are shown/);
  assert.doesNotMatch(block(true), /Only the first/);

  const many = (make) => Array.from({length: 70}, (_, index) => make(index));
  assert.match(explain(play(hello({6: many(table)})), {level: 6}).raw, /leaves out 6 more SSTables/);
  const writes = many((index) => ({t: 'write', key: `k${index}`, value: '1', seq: 3 + index}));
  assert.match(explain(play(FRUITS, ...writes), {memory: 'memtable'}).raw, /leaves out 6 more entries/);
});

test('the panel of a long key has a short heading, and ends with the whole key', () => {
  const key = 'k'.repeat(5000);
  assert.match(explain(play(FRUITS), {key}).raw, /^<h2>k{99}…<\/h2>.*>k{5000}<\/p>$/s);
});

test("each label's tick stands at its key, and no two labels overlap", () => {
  const dense = Array.from({length: 201}, (_, index) => index / 200);
  for (const places of [[0, 1], [0, .7, 1], [0, .01, .99, 1], [0, .2, .4, .6, .85, .9, 1], dense]) {
    const samples = places.map((p, index) => ({key: `k${1000 + index}`, p}));
    const run = samples.slice(1).map(({key, p}, index) => table(index, {first: samples[index].key, lo: samples[index].p, last: key, hi: p}));
    for (const axis of [samples, undefined]) {
      for (const zoom of [[0, 1], [.1, .8], [.69, .701]]) {
        const plan = layout(play(hello({6: run}, axis)), {...VIEW, zoom});
        const labels = heads(plan, zoom);
        const shown = samples.filter(({p}) => zoom[0] <= p && p <= zoom[1]);
        if (shown.length === 0) {
          const after = samples.findIndex(({p}) => p > zoom[1]);
          assert.deepEqual(labels.map(({words}) => words), [`between ${samples[after - 1].key} and ${samples[after].key}`]);
          continue;
        }
        assert.equal(labels.at(-1).words, shown.at(-1).key);
        labels.forEach(({words, x, w, align}, index) => {
          const tick = align === 'right' ? x + w : x, message = `${words} among ${places} in ${zoom}`;
          assert(Math.abs(tick - plan.at(samples.find(({key}) => key === words).p)) < .01, message);
          assert(w > 80 && x >= plan.left - .01 && x + w <= (labels[index + 1]?.x ?? plan.right) + .01, message);
        });
      }
    }
  }
});

test('a prefix labels only the keys that are known to have it', () => {
  const samples = [{key: 'a:1', p: 0}, {key: 'a:2', p: .1}, {key: 'z:1', p: 1}];
  const plan = layout(play(hello({6: [table(1)]}, samples)), VIEW);
  assert.deepEqual(heads(plan, VIEW.zoom).map(({words}) => words), ['a:1', 'z:1']);
});

test('an SSTable with one key is visible in a large tree, and covers no neighbour', () => {
  const run = [table(1, {hi: .48}), table(2, {lo: .5, hi: .5}), table(3, {lo: .503})];
  const plan = layout(play(hello({0: [table(4, {lo: 1, hi: 1})], 6: run})), VIEW);
  const bars = [1, 2, 3, 4].map((n) => plan.items.find(({id}) => id === `t${n}`));
  for (const {x, w} of bars) assert(w >= 5.9 && x + w <= plan.right, `${x}, ${w}`);
  for (const index of [0, 1]) assert(bars[index].x + bars[index].w < bars[index + 1].x);
});

test('keyspaces sort by their numbers', () => {
  const keys = ['#10', '#2'].map((keyspace) => keyIn({keyspace, key: 'a'})).sort();
  assert.deepEqual(keys.map((key) => partsOf(key).keyspace), ['#2', '#10']);
});
