// Runs in the page of `profile.mjs`. Each case is a pair of a value and the JSON expected for it.

const TEXTS = ['plain', 'Jörg', 'Привет', '明天见面', 'مرحبا', 'नमस्ते', 'ok 👍', '"\\\n\t\0\x9b', ''];
const DATE = '2026-01-02T03:04:05.678Z';

const same = (value) => [value, value];
const hex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, '0')).join('');
const bigInt = (value) => ({$type: 'BigInt', value: String(value)});
const fields = (value, names) => ({$type: value.constructor.name, ...Object.fromEntries(names.map((name) => [name, value[name]]))});
const withFields = (names) => (value) => [value, fields(value, names)];

function languageValues() {
  const shared = {name: 'общий'}, cycle = {};
  cycle.self = cycle;
  const errors = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError].map((Type) => new Type('сбой'));
  errors.push(new Error(), new Error('outer', {cause: shared}));
  return [
    ...[...TEXTS, null, true, false, 0, -7, 2 ** 31, 2 ** 53, 1.5, [], {}, [1, ['два']], {7: 1, ключ: 2}].map(same),
    ...[undefined, NaN, Infinity, new Date(NaN)].map((value) => [value, null]),
    ...[0n, 1250n, -(10n ** 40n)].map((value) => [value, bigInt(value)]),
    ...[true, false, 2.5, 'ящик'].map((value) => [Object(value), value]),
    ...[/ё+/dgimsuy, new RegExp('a', 'v')].map(withFields(['source', 'flags'])),
    ...errors.map((error) => [error, {...fields(error, ['name', 'message', 'stack', 'cause']), $type: 'Error'}]),
    [Object(5n), bigInt(5n)],
    [new Date(DATE), DATE],
    [new Map([[{a: 1}, new Set([1, 'b'])]]), [[{a: 1}, [1, 'b']]]],
    [Object.assign([], {5: 'sparse'}), {5: 'sparse'}],
    [Object.assign([1, 2], {name: 'named'}), {0: 1, 1: 2, name: 'named'}],
    same([shared, shared]),
    [cycle, {self: {$type: 'Reference', path: '/value'}}],
  ];
}

function binaryValues() {
  const {buffer} = Uint8Array.from({length: 24}, (_, index) => index);
  const resizable = new ArrayBuffer(4, {maxByteLength: 16}), tracking = new Uint16Array(resizable, 2);
  resizable.resize(7);
  const types = [
    Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array,
    globalThis.Float16Array, Float32Array, Float64Array, BigInt64Array, BigUint64Array, DataView,
  ];
  return [
    ...[buffer, resizable].map((value) => [value, hex(value)]),
    ...types.filter(Boolean).map((Type) => [new Type(buffer, 8), hex(buffer.slice(8))]),
    [[new Uint8Array(buffer, 1, 2), new Uint8Array(buffer, 3, 1), buffer], ['0102', '03', hex(buffer)]],
    [tracking, '00000000'],
  ];
}

/** The test replaces the `path` of a blob by the `content` of that file. */
function fileValues() {
  const file = new File(['report'], 'отчёт.txt', {type: 'text/plain', lastModified: Date.parse(DATE)});
  const expected = {...fields(file, ['name', 'type', 'size']), lastModified: DATE, content: 'report'};
  const transfer = new DataTransfer();
  transfer.items.add(file);
  return [
    [[new Blob(['a,b'], {type: 'text/csv'}), file], [{$type: 'Blob', type: 'text/csv', size: 3, content: 'a,b'}, expected]],
    [transfer.files, [expected]],
  ];
}

async function platformValues() {
  const point = ['x', 'y', 'z', 'w'], cells = [1, 2, 3, 4].flatMap((row) => [1, 2, 3, 4].map((column) => `m${row}${column}`));
  const matrices = (names) => [DOMMatrix, DOMMatrixReadOnly].map((Type) => new Type([...names.keys()])).map(withFields(names));
  const quad = DOMQuad.fromRect({x: 1, y: 2, width: 3, height: 4});
  const image = new ImageData(Uint8ClampedArray.of(1, 2, 1, 255, 3, 4, 3, 255), 2, 1);
  const directory = await navigator.storage.getDirectory();
  const handles = [await directory.getFileHandle('файл', {create: true}), await directory.getDirectoryHandle('папка', {create: true})];
  return [
    ...[DOMPoint, DOMPointReadOnly].map((Type) => new Type(1, 2.5, 3, 4)).map(withFields(point)),
    ...[DOMRect, DOMRectReadOnly].map((Type) => new Type(1, 2, 3, 4)).map(withFields(['x', 'y', 'width', 'height'])),
    ...matrices([...'abcdef']),
    ...matrices(cells),
    ...handles.map(withFields(['name'])),
    ...[image, await createImageBitmap(image)].map((value) => [value, {...fields(value, ['width', 'height']), data: hex(image.data)}]),
    [quad, {$type: 'DOMQuad', ...Object.fromEntries(['p1', 'p2', 'p3', 'p4'].map((name) => [name, fields(quad[name], point)]))}],
    withFields(['name', 'message'])(new DOMException('нет', 'NotFoundError')),
  ];
}

async function cryptoKeys() {
  const secret = Uint8Array.of(1, 2, 3), generate = (algorithm, usages = ['sign', 'verify']) => crypto.subtle.generateKey(algorithm, true, usages);
  const keys = [
    await crypto.subtle.importKey('raw', secret, 'PBKDF2', false, ['deriveKey', 'deriveBits']),
    await generate({name: 'AES-GCM', length: 256}, ['encrypt', 'decrypt']),
    await generate({name: 'HMAC', hash: 'SHA-256'}),
    ...Object.values(await generate({name: 'ECDSA', namedCurve: 'P-384'})),
    ...Object.values(await generate({name: 'RSA-PSS', modulusLength: 1024, publicExponent: Uint8Array.of(1, 0, 1), hash: 'SHA-1'})),
    ...Object.values(await generate('Ed25519')),
  ];
  return Promise.all(keys.map(async (key) => {
    const {name, hash, publicExponent, ...parameters} = key.algorithm;
    const format = {secret: 'raw', public: 'spki', private: 'pkcs8'}[key.type];
    const data = hex(key.extractable ? await crypto.subtle.exportKey(format, key) : secret);
    const algorithm = {algorithm: name, hash: hash?.name, publicExponent: publicExponent && hex(publicExponent), ...parameters};
    return [key, {...fields(key, ['type', 'extractable', 'usages']), ...algorithm, data}];
  }));
}

/** Chromium compresses a value above 64 KiB, and moves it to a file if it is still that large. */
function largeValues() {
  const noise = [0, 1].map(() => crypto.getRandomValues(new Uint8Array(40_000)));
  const text = 'встреча в гавани '.repeat(4000), [[files, expectedFiles]] = fileValues();
  return [same(text), [noise, noise.map(hex)], [{text, noise, files}, {text, noise: noise.map(hex), files: expectedFiles}]];
}

function keys() {
  return [
    ...[...TEXTS, 0, -1.5, 2 ** 40, [], [1, ['ключ']]].map(same),
    [new Date(DATE), DATE],
    [Uint8Array.of(0, 255), '00ff'],
  ];
}

/** The shared object after the value shows whether the decoder has counted the value's objects. */
function surround(value) {
  const after = {amount: 1250};
  return {before: 'Привет', value, after, again: after};
}

const finished = (target, event) => new Promise((resolve, reject) => {
  target.addEventListener(event, () => resolve(target.result));
  target.onerror = target.onabort = (failure) => reject(new Error(failure.target.error));
});

/** Creates a database from lists of `[key case, value case]`, and returns the expected records. */
async function createDatabase(database, stores) {
  const request = indexedDB.open(database), names = Object.keys(stores);
  request.onupgradeneeded = () => names.forEach((name) => request.result.createObjectStore(name).createIndex('by text', 'before'));
  const connection = await finished(request, 'success');
  const change = (name, action) => {
    const transaction = connection.transaction(name, 'readwrite');
    action(transaction.objectStore(name));
    return finished(transaction, 'complete');
  };
  await change(names[0], (store) => store.put({text: 'удалено'}, 'deleted'));
  await change(names[0], (store) => store.delete('deleted'));
  for (const name of names) await change(name, (store) => stores[name].forEach(([[key], [value]]) => store.put(value, key)));
  connection.close();
  return names.flatMap((store) => stores[store].map(([[, key], [, value]]) => ({database, store, key, value})));
}

/** Fills Session Storage and IndexedDB, and returns their expected content as JSON text. */
export async function fill() {
  const session = {greeting: 'hello session', приветствие: 'Привет, 世界 👍'};
  Object.assign(sessionStorage, session);
  const numbered = (cases) => cases.map((value, index) => [same(index), value]);
  const values = [...languageValues(), ...binaryValues(), ...fileValues(), ...await platformValues(), ...await cryptoKeys()];
  const types = await createDatabase('types', {
    values: numbered(values.map((pair) => pair.map(surround))),
    keys: keys().map((key, index) => [key, same(index)]),
    large: numbered(largeValues()),
  });
  // Each value begins with a write counter, and four counts below 3,000 look like Blink's header.
  const many = await createDatabase('база', {ru: numbered(Array.from({length: 3000}, (_, n) => same({n, t: 'Привет'})))});
  return JSON.stringify({session, records: [...types, ...many]});
}
