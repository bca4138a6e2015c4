// The worker around the module: it gives it files, clocks and streams. It runs one command, or keeps a practice store.
// `engine.js` puts `sweep` before it.

const utf8 = new TextEncoder();
const decoder = () => new TextDecoder('utf-8', {ignoreBOM: true});

// ── Files ────────────────────────────────────────────────────────────────────────────────────────

/** Files and directories by their numbers, and the numbers by their paths. */
const entries = [], numbers = new Map();

function entryAt(path) {
  if (!numbers.has(path)) {
    numbers.set(path, entries.push({names: [], windows: []}) - 1);
    const cut = path.lastIndexOf('/');
    if (path) entryAt(path.slice(0, Math.max(0, cut))).names.push(`${path.slice(cut + 1)}/`);
  }
  return entries[numbers.get(path)];
}

const plain = (path) => path.split('/').reduce((names, name) => (name === '..' ? names.slice(0, -1) : name === '.' || !name ? names : [...names, name]), []).join('/');
const listing = (dir) => (dir.bytes ??= utf8.encode(dir.names.join('')));

/** A read costs as much as thousands of bytes, so a file that is read in order is read in ever larger windows. */
const WINDOW_MIN = 16 << 10, WINDOW_MAX = 1 << 20, WINDOWS_PER_FILE = 4, KEPT_MAX = 10 << 20;

/** The windows of all files, the one that was used last at the end. */
const kept = new Set();
let keptSize = 0, readSize = 0, toldAt = 0;

function forget(window) {
  const {windows} = window.entry;
  windows.splice(windows.indexOf(window), 1);
  kept.delete(window);
  keptSize -= window.bytes.length;
}

function slice(entry, offset, size) {
  let found = entry.windows.find((it) => it.offset <= offset && offset + size <= it.offset + it.bytes.length);
  if (!found) {
    const before = entry.windows.find((it) => it.offset <= offset && offset <= it.offset + it.bytes.length + WINDOW_MIN);
    const wanted = Math.max(size, before ? Math.min(2 * before.bytes.length, WINDOW_MAX) : WINDOW_MIN);
    found = {entry, offset, bytes: new Uint8Array(new FileReaderSync().readAsArrayBuffer(entry.file.slice(offset, offset + wanted)))};
    if (before || entry.windows.length === WINDOWS_PER_FILE) forget(before ?? entry.windows[0]);
    while (kept.size && keptSize + wanted > KEPT_MAX) forget(kept.values().next().value);
    entry.windows.push(found);
    keptSize += found.bytes.length;
    readSize += found.bytes.length;
    sweep(found.bytes.length);
    if (performance.now() > toldAt + 200) {
      toldAt = performance.now();
      tell({read: readSize});
    }
  }
  kept.delete(found);
  kept.add(found);
  return found.bytes.subarray(offset - found.offset, offset - found.offset + size);
}

// ── The module ───────────────────────────────────────────────────────────────────────────────────

const tell = (message) => postMessage(message);

let instance = null, argument = null;

/** What takes standard output, standard error and events. Each returns whether it wants more. */
const streams = [];

const memory = (at, size) => new Uint8Array(instance.exports.memory.buffer, at >>> 0, size >>> 0);

const host = {
  wall_ms: () => Date.now(),
  passed_ms: () => performance.now(),
  random: () => crypto.getRandomValues(new BigInt64Array(1))[0],
  argument: (at) => memory(at, argument.length).set(argument),
  write: (stream, at, size) => streams[stream](memory(at, size)),
  find: (at, size) => numbers.get(plain(decoder().decode(memory(at, size)))) ?? -1,
  is_dir: (number) => !entries[number].file,
  size: (number) => entries[number].file?.size ?? listing(entries[number]).length,
  read(number, at, size, offset) {
    const entry = entries[number], into = memory(at, size);
    try {
      for (let done = 0; done < into.length; done += WINDOW_MAX) {
        const wanted = Math.min(WINDOW_MAX, into.length - done), from = offset + done;
        const bytes = entry.file ? slice(entry, from, wanted) : listing(entry).subarray(from, from + wanted);
        if (bytes.length < wanted) return false;
        into.set(bytes, done);
      }
      return true;
    } catch {
      return false;
    }
  },
};

const NOTES_MAX = 32 << 10;

/** Calls a function of the module. Its status is null if it broke down. */
function call(name, text) {
  const reader = decoder();
  let notes = '';
  streams[2] = (bytes) => {
    if (notes.length < NOTES_MAX) notes += reader.decode(bytes, {stream: true});
    return true;
  };
  argument = utf8.encode(text);
  try {
    const status = instance.exports[name](argument.length);
    return {status, notes: notes.length < NOTES_MAX ? notes : `${notes.slice(0, NOTES_MAX)} …\n`};
  } catch (error) {
    return {status: null, notes: `${notes}error: the module broke down, perhaps for lack of memory: ${error.message}\n`};
  }
}

// ── A command ────────────────────────────────────────────────────────────────────────────────────

/** A line is shown up to so many characters. */
const LINE_MAX = 1 << 16;

/**
 * What `grep` and `head` would do behind the command: lines that have one text, in either case (in their first `columns`), and lack another; or those of the
 * part of a file that lies `around` an offset. So many are skipped, and so many taken. `give` gets them, and their places among all.
 */
function sieve({has = '', columns, lacks, around, skip = 0, take = Infinity}, give) {
  const reader = decoder(), wanted = has.toLowerCase();
  let rest = '', isAround = false, number = -1;
  return (bytes) => {
    const lines = (bytes ? reader.decode(bytes, {stream: true}) : rest && '\n').split('\n'), taken = [], places = [];
    lines[0] = rest + lines[0];
    rest = lines.pop();
    for (const line of lines) {
      number++;
      if (around !== undefined && !line.startsWith(' ')) {
        if (isAround) take = 0;
        const [, offset, size] = /^(0x\w+) +(\d+)/.exec(line) ?? [];
        isAround = +offset <= around && around < +offset + +size;
      }
      if (take <= 0) break;
      if (around !== undefined && !isAround || wanted && !(columns ? line.split('\t', columns).join('\t') : line).toLowerCase().includes(wanted) || lacks && line.includes(lacks) || skip-- > 0) continue;
      taken.push(line);
      places.push(number);
      take--;
    }
    if (taken.length) give(taken, places);
    return take > 0;
  };
}

function command({files, line, only, saves}) {
  entryAt('');
  for (const [path, file] of files) entryAt(path).file = file;
  const pass = (bytes) => postMessage({bytes}, [bytes.buffer]);
  const cut = (it) => (it.length > LINE_MAX ? `${it.slice(0, LINE_MAX - 1024)} … ${it.slice(-1024)}` : it);
  if (only) streams[1] = sieve(only, (lines, places) => (saves ? pass(utf8.encode(`${lines.join('\n')}\n`)) : tell({lines: lines.map(cut), places})));
  else streams[1] = (bytes) => !bytes || !pass(bytes.slice());
  const ended = call('command', line);
  streams[1](null);
  tell(ended);
}

// ── A practice store ─────────────────────────────────────────────────────────────────────────────

function request({id, request: text}) {
  const body = [];
  streams[1] = (bytes) => body.push(bytes.slice()) > 0;
  streams[3] = (bytes) => !tell({event: decoder().decode(bytes)});
  tell({id, ...call('request', text), body});
}

let ready = null;

/** The first message brings the module. */
onmessage = async ({data}) => {
  instance = await (ready ??= WebAssembly.instantiate(data.module, {host}));
  (data.line === undefined ? request : command)(data);
};
onunhandledrejection = ({reason}) => reportError(reason);
