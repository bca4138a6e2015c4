// The HTTP client for the store behind the page.

import {addressOf, partsOf, percentEncoded} from './words.js';

/** A page without a server has its store nearby, in a worker. */
const {fetch, EventSource} = globalThis.nearby ?? globalThis;

async function ask(address, options, mayBeMissing = false) {
  const answer = await fetch(address, options);
  if (answer.ok || mayBeMissing && answer.status === 404) return answer;
  const why = await answer.json().catch(() => ({}));
  throw new Error(why.error ?? `the server answered ${answer.status}`);
}

let asked = 0;

let reading = new AbortController();

export const put = (key, value) => ask(addressOf('/v1/keys', key), {method: 'PUT', body: value});
export const remove = (key) => ask(addressOf('/v1/keys', key), {method: 'DELETE'});

const VALUE_SIZE_MAX = 65536, NO_KEYSPACE = `#${2 ** 31 - 2}`;

/** A key's value as text, or its first `sizeMax` bytes, with its size and its expiry time. */
export async function value(key, sizeMax = VALUE_SIZE_MAX) {
  const {body, headers} = await ask(addressOf('/v1/keys', key)), reader = body.getReader();
  let bytes = new Blob();
  for (let next; bytes.size <= sizeMax && !(next = await reader.read()).done;) bytes = new Blob([bytes, next.value]);
  reader.cancel();
  const isWhole = bytes.size <= sizeMax, number = (header) => (headers.has(header) ? +headers.get(header) : null);
  return {text: await bytes.slice(0, sizeMax).text(), isWhole, size: isWhole ? bytes.size : number('Content-Length'), expiresMs: number('Beach-Expires-Ms')};
}

/** A get with all its steps. `holds`: the picture pauses on it. */
export async function get(key, holds) {
  const trace = await (await ask(addressOf('/v1/explain', key))).json();
  // A keyspace that does not exist has only a placeholder for a number, so the name that was typed is shown.
  const keyspace = trace.keyspace === NO_KEYSPACE ? partsOf(key).keyspace : trace.keyspace;
  return {...trace, keyspace, asked: true, holds, id: ++asked};
}
export const again = (trace) => ({...trace, asked: true, holds: true, id: ++asked});

const objectsIn = async (answer) => (await answer.text()).trim().split('\n').map((line) => JSON.parse(line));

/** The first `limit` entries, without values, whose keys have a prefix and follow the key `after`, if that is given. */
export async function list(keyspace, prefix, after, limit) {
  const from = after === undefined ? '' : `&after=${percentEncoded(after)}`;
  const lines = await objectsIn(await ask(`/v1/keys?in=${encodeURIComponent(keyspace)}&prefix=${percentEncoded(prefix)}${from}&limit=${limit}&keys_only`));
  return lines.filter((it) => it.t === 'entry');
}

/** Starts a new practice store. What is still being read of the old one is of no use. */
export async function begin(store) {
  reading.abort();
  reading = new AbortController();
  await ask(`/practice/begin?store=${store}`, {method: 'POST'});
}
export const kill = () => ask('/practice/kill', {method: 'POST'});

/** Cuts the power of a simulated disk, and returns what became of its bytes. */
export const pullThePlug = async ({during, disk}, key, value) =>
  (await ask(`/practice/plug?during=${during}&disk=${disk}&key=${addressOf('', key).slice(1)}`, {method: 'POST', body: value})).json();

/** Calls `take` with each event until it returns false, and `lost` when the connection breaks. `signal` ends it too. Returns a function that says whether it has ended. */
export function watch(take, lost, signal) {
  const source = new EventSource('/v1/events');
  signal.addEventListener('abort', () => source.close());
  source.onmessage = ({data}) => {
    if (!take(JSON.parse(data))) source.close();
  };
  source.onerror = lost;
  return () => source.readyState === EventSource.CLOSED;
}

/** The page of a film without events. */
export const emptyFilm = async () => (await ask('/page/film.html')).text();

/** The decoded regions of a part of a file, or the entries for `part=entries`; none if the file is gone. */
export async function regions(name, query) {
  const answer = await ask(`/v1/files/${name}?${query}`, {signal: reading.signal}, true);
  const lines = answer.ok ? await objectsIn(answer) : [];
  return lines.filter((it) => it.t !== 'summary');
}
