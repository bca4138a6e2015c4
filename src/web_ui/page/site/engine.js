// The module in workers, as the pages use it. `module.js` has its bytes and the worker's code: a page that is opened as a local
// file may fetch neither.

const compiled = (async () => {
  const text = atob(globalThis.beach.module), packed = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) packed[at] = text.charCodeAt(at);
  return WebAssembly.compile(await new Response(new Blob([packed]).stream().pipeThrough(new DecompressionStream('deflate'))).arrayBuffer());
})().catch((error) => { throw new Error(`this browser cannot run the module: ${error.message}`); });

/**
 * Returns a function that is told of bytes which have passed through. Chromium would keep half a gigabyte of them before it collects
 * any; a large buffer, which takes no memory since it is never touched, has it do so at once.
 */
export function sweeper() {
  let passed = 0;
  return (size) => {
    if ((passed += size) < 2 << 20) return;
    passed = 0;
    try { void new ArrayBuffer(128 << 20); } catch { /* memory is short, so it collects anyway */ }
  };
}

const code = URL.createObjectURL(new Blob([`'use strict'; const sweep = (${sweeper})(); (${globalThis.beach?.worker})()`], {type: 'text/javascript'}));

/** Starts a worker. Returns a function that sends it a message, and one that ends it. */
function start(hear, fail) {
  const worker = new Worker(code);
  worker.onmessage = ({data}) => hear(data);
  worker.onerror = (event) => fail(new Error(event.message ?? 'the worker did not start'));
  let isFirst = true;
  const send = (message) => compiled.then((module) => {
    worker.postMessage(isFirst ? {module, ...message} : message);
    isFirst = false;
  }).catch(fail);
  return [send, () => { worker.onmessage = worker.terminate(); }];
}

/**
 * Runs a command line on `files`, pairs of a path and a file, in a worker of its own. `only` chooses lines, as `sieve` there says.
 * `hear` gets its `lines`, or its `bytes` if it `saves`, and how much it has `read`. It ends with its `status` and its `notes`.
 */
export function run(job, hear) {
  let stop;
  const ended = new Promise((resolve) => {
    const end = (how) => resolve(how, kill());
    const [send, kill] = start((data) => ('status' in data ? end(data) : hear(data)), (error) => end({status: null, notes: `error: ${error.message}\n`}));
    stop = () => end({status: null, notes: 'Stopped before its end.\n', isStopped: true});
    send(job);
  });
  return {ended, stop};
}

/** Like `run`; it ends with its `lines` too. */
export function collect(files, line, only = {}) {
  const lines = [], {ended, stop} = run({files, line, only}, (data) => lines.push(...data.lines ?? []));
  return {ended: ended.then((end) => ({...end, lines})), stop};
}

/** A practice store in a worker, behind the two things of a browser that the page would ask a server with. */
export function practiceStore() {
  const waiting = new Map();
  let asked = 0, watcher = null;
  const [send, end] = start(({event, id, status, notes, body}) => {
    if (event) return watcher?.onmessage({data: event});
    const [resolve, reject] = waiting.get(id);
    waiting.delete(id);
    return status ? resolve(new Response(new Blob(body), {status})) : reject(new Error(`${notes.trim()}; reload the page`));
  }, (error) => waiting.forEach(([, reject]) => reject(error)));

  const fetch = (address, {method = 'GET', body = ''} = {}) => new Promise((...settle) => {
    waiting.set(++asked, settle);
    const bytes = typeof body === 'string' ? new TextEncoder().encode(body) : body;
    send({id: asked, request: `${method} ${address} ${Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')}`});
  });

  class EventSource {
    static CLOSED = 2;
    #ticks = setInterval(() => fetch('/practice/tick', {method: 'POST'}).catch(() => this.close()), 250);

    constructor(address) {
      watcher = this;
      fetch(address).catch((error) => this.onerror({error}));
    }

    close() {
      clearInterval(this.#ticks);
      [this.readyState, watcher] = [EventSource.CLOSED, null];
    }
  }
  return {fetch, EventSource, end};
}

// Without it, a page that was loaded once still works offline, but cannot be loaded again.
if (location.protocol !== 'file:') navigator.serviceWorker?.register('offline.js').catch(() => {});
