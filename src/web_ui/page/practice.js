// The practice store: the requests it gets while nobody uses it.

const SCRIPT = ['put kiwi=29', 'get fig', 'put apple=115', 'put plum=68', 'del mango', 'get date', 'put grape=58', 'put lemon=22', 'get papaya', 'put banana=44', 'del quince', 'put peach=40', 'get cherry'];
const FRUITS = 'apple banana cherry date fig grape kiwi lemon mango melon orange papaya peach pear plum quince'.split(' ');

const any = (list) => list[Math.floor(Math.random() * list.length)];
const chance = (part) => Math.random() < part;
const invent = () => (chance(.2) ? `get ${any(FRUITS)}` : chance(.15) ? `del ${any(FRUITS)}` : `put ${any(FRUITS)}=${1 + Math.floor(Math.random() * 99)}`);

/** Runs a line of the script on a store, and returns the trace of a get. */
export async function run(store, line) {
  const [verb, what = ''] = line.split(' '), [key, value] = what.split('=');
  if (verb === 'get') return store.get(key, false);
  await (verb === 'kill' ? store.kill() : verb === 'put' ? store.put(key, value) : store.remove(key));
  return null;
}

/** The lines of the script in order, then random ones. */
export class Script {
  #next = 0;
  line() { return SCRIPT[this.#next++] ?? invent(); }
  again() { this.#next = 0; }
}
