// The HTTP client for the stores behind the page.

import {ofArray, toArray} from './escape.js';
import {addressOf, partsOf, percentEncoded} from './words.js';

const VALUE_SIZE_MAX = 65536, NO_KEYSPACE = `#${2 ** 31 - 2}`;

/** The server answers a longer address with a bare status number. */
const ADDRESS_SIZE_MAX = 65534;

/** Why the server refuses its events, by the status of its answer. */
const REFUSALS = {401: 'your login is no longer valid. Reload the page to log in again', 403: 'the web UI needs a user who may read all keys'};

let asked = 0;

export const again = (trace) => ({...trace, asked: true, holds: true, id: ++asked});

const objectsIn = async (answer) => (await answer.text()).trim().split('\n').map((line) => JSON.parse(line));
const reasonIn = async (answer) => (answer.status === 401 ? REFUSALS[401] : (await answer.json().catch(() => ({}))).error?.replace(/^NOPERM .*/, 'your user has no permission for this').replace(/\.$/, '')) ?? `the server answered ${answer.status}`;

class Store {
  #reading = new AbortController();

  /** `base` is put before each address. `host` has `fetch` and `EventSource`: a page without a server has its store nearby, in a worker. */
  constructor(base, host = globalThis.nearby ?? globalThis) {
    this.base = base;
    this.host = host;
  }

  async ask(address, options, mayBeMissing = false) {
    if (this.base.length + address.length > ADDRESS_SIZE_MAX) throw new Error('this key is too long for a URL, so the page sent nothing; use the command line for it');
    const answer = await this.host.fetch(this.base + address, options).catch((error) => {
      // This is how a browser reports a failed connection.
      throw error instanceof TypeError ? new Error('the server does not answer') : error;
    });
    if (answer.ok || mayBeMissing && answer.status === 404) return answer;
    throw new Error(await reasonIn(answer));
  }

  async put(key, value) { await this.ask(addressOf('/v1/keys', key), {method: 'PUT', body: toArray(value)}); }
  async remove(key) { await this.ask(addressOf('/v1/keys', key), {method: 'DELETE'}); }

  /** A key's value, or its first `sizeMax` bytes, with its size and its expiry time; null if the key is absent. */
  async value(key, sizeMax = VALUE_SIZE_MAX) {
    const {body, headers, ok} = await this.ask(addressOf('/v1/keys', key), undefined, true);
    if (!ok) return null;
    const reader = body.getReader();
    let read = new Blob();
    for (let next; read.size <= sizeMax && !(next = await reader.read()).done;) read = new Blob([read, next.value]);
    reader.cancel();
    const isWhole = read.size <= sizeMax, number = (header) => (headers.has(header) ? +headers.get(header) : null);
    const bytes = ofArray(new Uint8Array(await read.slice(0, sizeMax).arrayBuffer()));
    return {bytes, isWhole, size: isWhole ? read.size : number('Content-Length'), expiresMs: number('Beach-Expires-Ms')};
  }

  /** A get with all its steps. `holds`: the picture pauses on it. */
  async get(key, holds) {
    const trace = await (await this.ask(addressOf('/v1/explain', key))).json();
    // A keyspace that does not exist has only a placeholder for a number, so the name that was typed is shown.
    const keyspace = trace.keyspace === NO_KEYSPACE ? partsOf(key).keyspace : trace.keyspace;
    return {...trace, keyspace, asked: true, holds, id: ++asked};
  }

  /** The first `limit` entries, without values, whose keys have a prefix and follow the key `after`, if that is given. */
  async list(keyspace, prefix, after, limit) {
    const from = after === undefined ? '' : `&after=${percentEncoded(after)}`;
    const lines = await objectsIn(await this.ask(`/v1/keys?in=${encodeURIComponent(keyspace)}&prefix=${percentEncoded(prefix)}${from}&limit=${limit}&keys_only`));
    // A listing that fails after its first lines still has the status 200.
    const failure = lines.find((it) => it.t === 'error');
    if (failure) throw new Error(failure.error);
    return lines.filter((it) => it.t === 'entry');
  }

  /** Starts a new practice store. What is still being read of the old one is of no use. */
  async begin(content) {
    this.#reading.abort();
    this.#reading = new AbortController();
    await this.ask(`/practice/begin?store=${content}`, {method: 'POST'});
  }

  async kill() { await this.ask('/practice/kill', {method: 'POST'}); }

  /** Whether only the demo has written to this practice store. */
  async allowsDemo() { return (await (await this.ask('/practice/demo')).json()).allowed; }

  /** Cuts the power of a simulated disk, and returns what became of its bytes. */
  async pullThePlug({during, disk}, key, value) {
    return (await this.ask(`/practice/plug?during=${during}&disk=${disk}&key=${percentEncoded(key)}`, {method: 'POST', body: toArray(value)})).json();
  }

  /** Calls `take` with each event until it returns false, and `lost` with the reason when the events stop. `signal` ends it too. Returns a function that says whether it has ended. */
  watch(take, lost, signal) {
    const {EventSource} = this.host, source = new EventSource(`${this.base}/v1/events`);
    let heard = 0;
    signal.addEventListener('abort', () => source.close());
    source.onmessage = ({data}) => {
      heard++;
      if (!take(JSON.parse(data))) source.close();
    };
    source.onerror = async ({error}) => {
      const before = heard, reason = error ? `the store did not start: ${error.message}` : await this.#whySilent();
      if (heard === before && !signal.aborted) lost(reason);
    };
    return () => source.readyState === EventSource.CLOSED;
  }

  /** An `EventSource` does not reveal the server's answer, so the request is repeated. */
  async #whySilent() {
    try {
      const answer = await this.host.fetch(`${this.base}/v1/events`, {signal: AbortSignal.timeout(5000)});
      if (!answer.ok) return REFUSALS[answer.status] ?? await reasonIn(answer);
      answer.body.cancel();
      return 'the connection to the server was interrupted. The page connects again';
    } catch {
      return 'the server does not answer. The page keeps trying';
    }
  }

  /** The page of a film without events. */
  async emptyFilm() { return (await this.ask('/page/film.html')).text(); }

  /** The decoded regions of a part of a file, or the entries and findings for `part=entries`, and then their summary; nothing if the file is gone. */
  async regions(name, query) {
    const answer = await this.ask(`/v1/files/${name}?${query}`, {signal: this.#reading.signal}, true);
    return answer.ok ? objectsIn(answer) : [];
  }

  /** Discards a lesson's store. If that fails, the server discards it once it has too many. */
  end() {
    if (this.host.end) this.host.end();
    else this.ask('/', {method: 'DELETE', keepalive: true}).catch(() => {});
  }
}

export const store = new Store('');

/** The demo's route to the same store. The store refuses the demo's writes after a user's first write. */
export const demoStore = new Store('/demo');

/** Creates a store that belongs to one run of a lesson. */
export async function lessonStore(content) {
  if (!globalThis.nearby) return new Store((await (await store.ask(`/lessons?store=${content}`, {method: 'POST'})).json()).path);
  const own = new Store('', globalThis.nearby.another());
  await own.begin(content);
  return own;
}
