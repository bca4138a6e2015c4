// The practice store: the requests it gets while nobody uses it, and six lessons.

import * as store from './store.js';
import {typed} from './words.js';

const SCRIPT = ['put kiwi=29', 'get fig', 'put apple=115', 'put plum=68', 'del mango', 'get date', 'put grape=58', 'put lemon=22', 'get papaya', 'put banana=44', 'del quince', 'put peach=40', 'get cherry'];
const FRUITS = 'apple banana cherry date fig grape kiwi lemon mango melon orange papaya peach pear plum quince'.split(' ');

const any = (list) => list[Math.floor(Math.random() * list.length)];
const chance = (part) => Math.random() < part;
const invent = () => (chance(.2) ? `get ${any(FRUITS)}` : chance(.15) ? `del ${any(FRUITS)}` : `put ${any(FRUITS)}=${1 + Math.floor(Math.random() * 99)}`);

/** Runs a line of the script, and returns the trace of a get. */
export async function run(line) {
  const [verb, what = ''] = line.split(' '), [key, value] = what.split('=');
  if (verb === 'get') return store.get(typed(key), false);
  await (verb === 'kill' ? store.kill() : verb === 'put' ? store.put(typed(key), value) : store.remove(typed(key)));
  return null;
}

/** The lines of the script in order, then random ones. */
export class Script {
  #next = 0;
  line() { return SCRIPT[this.#next++] ?? invent(); }
  again() { this.#next = 0; }
}

/** Each starts with a small store; in `full`, L0 has room for one more table. */
export const LESSONS = [
  {title: 'One write, two places', text: 'A put is appended to the WAL (write-ahead log) on disk, so that it cannot be lost. It also goes into the memtable, so that it is found quickly.',
    button: 'Put kiwi=29', lines: ['put kiwi=29'], watch: 'Watch the answer: it comes only after the WAL\'s fsync.'},
  {title: 'A full memtable becomes an SSTable', text: 'The memtable is kept sorted. When it is full, a flush writes it to disk as an SSTable: a sorted file that never changes.',
    button: 'Put two more', lines: ['put apple=115', 'put plum=68'], watch: 'Each value stays in its column: across is the key, down is the age.'},
  {title: 'A read stops at the newest version', text: 'A get drops a line at its key. The first version it meets is the answer; everything below is older.',
    button: 'Get fig', lines: ['get fig'], watch: 'An SSTable is skipped if its key range or its Bloom filter (a summary of its keys) rules the key out.'},
  {title: 'A delete is a write', text: 'SSTables never change, so nothing can be removed from them. A delete writes a tombstone, which hides the older versions below.',
    button: 'Delete pear', lines: ['del pear', 'get pear'], watch: 'Watch both older versions of pear stay on disk, crossed out.'},
  {title: 'A compaction drops what is hidden', text: 'Each flush adds an SSTable to L0, and a read may have to check them all, so reads get slower. A compaction merges L0 into the bottom level, and keeps only the newest version of each key.',
    button: 'Fill L0', store: 'full', lines: ['put grape=58', 'put lemon=22'], watch: 'The moving line is the compaction. Tombstones vanish along with what they hid.'},
  {title: 'A crash loses no write', text: 'Memory is lost when the process dies. The WAL survives, and recovery replays it, write by write.',
    button: 'Put kiwi=29, then kill', lines: ['put kiwi=29', 'kill'], watch: 'Watch memory go dark, and kiwi come back from the WAL. Then close the lessons and try your own keys.'},
];
