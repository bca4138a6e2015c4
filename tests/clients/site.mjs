// Visits to the pages that need no server. Their address is a local file; `BEACH_STORES` is a folder for them.

import assert from 'node:assert/strict';
import {spawnSync} from 'node:child_process';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import {fileURLToPath} from 'node:url';
import {address, browser, check, click, launch, open, page, report, says, show, showAll, text, type, until, wait} from './page-browser.mjs';

const FIXTURES = fileURLToPath(new URL('../../fixtures', import.meta.url)), {BEACH, BEACH_STORES: HOME} = process.env;

/** What the installed programs answer. */
function shell(line, cwd) {
  const {stdout, stderr, status} = spawnSync('bash', ['--norc', '-c', line], {cwd, maxBuffer: 1 << 30, env: {PATH: `${path.dirname(BEACH)}:${process.env.PATH}`, LC_ALL: 'C.UTF-8'}});
  return {stdout, status, notes: String(stderr), lines: String(stdout).split('\n').slice(0, -1)};
}

/** The page leaves out the middle of very long lines. */
const start = (line) => line.slice(0, 60_000);

const settled = () => until('an answer', () => document.getElementById('work').ariaBusy === 'false');
const rows = () => page.$$eval('#answer tbody tr', (all) => all.map((row) => [...row.querySelectorAll('td:not([data-head=whole])')].map((cell) => cell.textContent)));
const printed = async () => (await text('#answer pre')).replace(/\n$/, '').split('\n').map(start);
const status = () => page.$eval('#work', (e) => +e.dataset.status);

/** Does something that changes the view, and waits for the answer. */
async function then(act) {
  await page.$eval('#work', (e) => { e.ariaBusy = 'true'; });
  await act();
  await settled();
}
const pressed = (words) => page.$$eval('#work button, dialog button', (all, it) => all.find((e) => e.textContent === it).click(), words);
const press = (words) => then(() => pressed(words));
const submit = (fields) => then(() => page.$eval('#form', (form, all) => {
  for (const [name, value] of Object.entries(all)) form.elements[name][typeof value === 'boolean' ? 'checked' : 'value'] = value;
  form.requestSubmit();
}, fields));

const choose = (id, ...paths) => then(async () => (await page.$(`#${id}`)).uploadFile(...paths));

/** As from a file manager. */
const drop = (...files) => then(async () => {
  const session = await page.createCDPSession();
  for (const kind of ['dragEnter', 'dragOver', 'drop']) await session.send('Input.dispatchDragEvent', {type: kind, x: 300, y: 300, data: {items: [], files, dragOperationsMask: 1}});
});

/** What a button saves; null if nothing. */
async function saved(words, known) {
  const downloadPath = fs.mkdtempSync(path.join(HOME, 'saved-'));
  await (await browser.target().createCDPSession()).send('Browser.setDownloadBehavior', {behavior: 'allow', downloadPath});
  await page.$eval('#saved', (e) => { e.content = e.textContent = ''; });
  await pressed(words);
  const [name] = known ? [known] : await until('a saved file', () => /^(.*) is saved|^Nothing/.exec(document.getElementById('saved').textContent)?.slice(1));
  for (let tries = 0; name && tries < 1000 && !fs.existsSync(path.join(downloadPath, name)); tries++) await wait(20);
  return name ? fs.readFileSync(path.join(downloadPath, name)) : null;
}

/** Serves the folder as any host might: below a path, without compression. Returns its address, the requests, and the server. */
async function host() {
  const dir = path.dirname(fileURLToPath(address)), asked = [], TYPES = {html: 'text/html', css: 'text/css', js: 'text/javascript'};
  const server = http.createServer(({url, method}, answer) => {
    const name = url.replace('/some/where/', '') || 'index.html', isThere = fs.readdirSync(dir).includes(name);
    asked.push(`${method} ${isThere ? 'a file' : url}`);
    answer.writeHead(isThere ? 200 : 404, {'content-type': TYPES[name.split('.').pop()] ?? '', 'cache-control': 'no-store'}).end(isThere ? fs.readFileSync(path.join(dir, name)) : '');
  });
  await new Promise((resolve) => { server.listen(0, '127.0.0.1', resolve).unref(); });
  return [`http://127.0.0.1:${server.address().port}/some/where/`, asked, server];
}

/** The view has what the programs print for the command that it names, with the same notes and status. */
async function agrees(what, cwd, shown, expected) {
  const line = await text('#line'), theirs = shell(line, cwd), isCut = theirs.lines.length > 200;
  assert.deepEqual(await shown(), expected(theirs.lines.slice(0, 200), theirs.lines), `${what}: ${line}`);
  if (isCut || line.includes(' | ')) return theirs;
  assert.equal(await status(), theirs.status, line);
  assert.deepEqual(await page.$$eval('#notes p', (all) => all.map((e) => e.textContent)), theirs.notes.split('\n').filter(Boolean), line);
  return theirs;
}

const cells = (lines) => lines.map((line) => line.split('\t').map((it) => (it.length > 240 ? `${it.slice(0, 240)} …` : it)));
/** Returns the number of cells before the key. A record of an IndexedDB begins with its database and its object store. */
const nameCount = async () => ((await text('#line')).includes(' --records') ? 2 : 0);
/** Converts lines to rows. `convert` gets the cells from the key on. */
const rowsOf = (names, convert) => (lines) => cells(lines).map((row) => [...row.slice(0, names), ...convert(row.slice(names))]);
const keysAgree = async (cwd) => agrees('keys', cwd, rows, rowsOf(await nameCount(), ([key, value]) => [key || 'the empty key', value]));
async function versionsAgree(cwd) {
  const names = await nameCount();
  return agrees('versions', cwd, async () => (await rows()).map((row) => row.slice(0, names + 4)),
    rowsOf(names, ([key, seqno, kind, value, fate]) => [key, `${seqno} ${kind}`, kind.startsWith('DEL') ? '' : value, fate]));
}
const listingAgrees = (cwd) => agrees('a listing', cwd, async () => (await page.$('#answer pre') ? printed() : []), (lines) => lines.map(start));
const objects = (lines, t) => lines.map((line) => JSON.parse(line)).filter((it) => it.t === t);

/** Every store in `fixtures`, and every damaged file. */
async function fixtures() {
  const cwd = path.dirname(FIXTURES);
  await choose('folder', FIXTURES);
  const dirs = await page.$$eval('#folders option', (all) => all.map((e) => e.textContent.split(',')[0]));
  Object.assign(report, {stores: 0, files: 0, keys: 0, findings: 0});
  for (const [index, dir] of dirs.entries()) {
    // For a cluster member, the installed programs try to reach its server and warn. A browser cannot do that.
    if (dir.startsWith('fixtures/raft/')) continue;
    await then(() => (index ? page.select('#folders', String(index)) : click('#many [data-go=\'{"store":0}\']')));
    if (await page.$$eval('#views button', (all) => all.length > 2)) {
      report.stores++;
      await press('Keys');
      report.keys += (await keysAgree(cwd)).lines.length;
      assert.deepEqual(await saved('Save as a dump') ?? Buffer.of(), shell(`beach --db ${dir} dump`, cwd).stdout, `the dump of ${dir}`);
      await press('Find');
      await versionsAgree(cwd);
      await press('Tree');
      await agrees('tables', cwd, () => page.$$eval('#levels button', (all) => all.map((e) => +e.textContent)), (_, lines) => objects(lines, 'table').map((it) => it.number));
      await press('Check');
      const {lines} = await agrees('findings', cwd, async () => (await rows()).map(([it]) => it), (some) => objects(some, 'finding').map((it) => `${it.code} ${it.severity}`));
      report.findings += objects(lines, 'finding').length;
      for (const {damaged, entries} of objects(lines, 'summary')) assert.match(await text('#verdict'), new RegExp(`^${damaged ? `Damaged: ${damaged} ` : 'Sound'}.* ${entries.toLocaleString('en')} entr`));
    }
    await press('Files');
    const files = (await page.$$eval('[name=file] option', (all) => all.map((e) => e.value))).filter((it) => /\.(sst|ldb|wal|log)$|MANIFEST/.test(it) && !it.includes('/marker.'));
    // Of a whole store, one file; the kinds take turns.
    for (const file of fs.existsSync(path.join(cwd, dir, 'CURRENT')) ? [files[index % files.length]] : files) {
      await then(() => page.select('[name=file]', file));
      await listingAgrees(cwd);
      report.files++;
    }
  }
}

async function byte(offset, meaning) {
  await page.$eval('#offset', (e, it) => { e.value = it; e.dispatchEvent(new Event('change')); }, offset);
  await until(`the meaning of byte ${offset}`, (it) => document.getElementById('meaning').textContent.includes(it), meaning);
  return parseInt(await text('#grid .digits .chosen'), 16);
}

/** Somebody looks for a deleted note in a browser's storage, and then at bytes; from a host, which then goes away. */
async function examine() {
  const [base, asked, server] = await host(), leveldb = path.join(FIXTURES, 'leveldb');
  await page.goto(base);
  await until('a store', () => document.querySelector('#scene .v'));
  report.first_picture_ms = await page.evaluate(() => Math.round(performance.now()));
  await page.evaluate(() => navigator.serviceWorker.ready.then(() => {}));
  server.close().closeAllConnections();
  assert.deepEqual(new Set(asked), new Set(['GET a file']));
  await page.goto(`${base}examine.html`);
  await showAll('examine');

  await drop(path.join(leveldb, 'chromium'));
  assert.ok((await rows()).some(([key, value]) => key.endsWith('emoji 🦀') && value === 'crab 🦀 walks'), 'a browser\'s storage is decoded unasked');
  await showAll('keys');
  await submit({has: 'FLUT 1'});
  assert.ok((await keysAgree(leveldb)).lines.length > 3);
  assert.deepEqual(await saved('Save this list'), shell(await text('#line'), leveldb).stdout);
  await submit({has: ''});
  await press('http://127.0.0.1:8571 emoji 🦀');
  assert.deepEqual((await rows()).map((row) => row[2]), ['crab 🦀 walks']);
  await then(() => page.goBack());
  assert.ok((await rows()).length > 50, 'the way back');

  await drop(path.join(leveldb, 'history'));
  const all = (await keysAgree(leveldb)).lines;
  await press('Further ›');
  assert.deepEqual(await rows(), cells(all.slice(200, 400)));
  await press('Find');
  await submit({key: 'count/00001', mode: 'is', gone: true});
  assert.equal((await versionsAgree(leveldb)).lines.length, 4);
  await showAll('find');
  await then(() => click('#answer td:last-child button'));
  await until('the record of that version', () => document.getElementById('meaning').textContent.includes('"count/00001"#1952'));
  await press('Tree');
  await showAll('tree');

  // Single files, under the name that a download gives them.
  fs.copyFileSync(path.join(leveldb, 'small/000005.ldb'), path.join(HOME, '000005 (1).ldb'));
  await choose('loose', path.join(HOME, '000005 (1).ldb'));
  assert.deepEqual((await rows())[0], ['k00000', 'wave kelp dune gull wave kelp']);
  await press('Files');
  assert.equal(await byte('1200', 'block 2'), fs.readFileSync(path.join(leveldb, 'small/000005.ldb'))[1200]);
  const table = path.join(FIXTURES, 'v3/crashed/000025.sst');
  await drop(table);
  assert.equal(await byte('0x65', 'trailer of entry 11'), fs.readFileSync(table)[0x65]);
  assert.equal(await page.$$eval('#grid .digits :is(.along, .chosen)', (some) => some.length), 8);
  await showAll('bytes');
  await drop(path.join(FIXTURES, 'v3/crashed/MANIFEST-000018'));
  await byte('0x50', 'edit 20');
  await drop(path.join(FIXTURES, 'rocksdb/families'));
  // The fourth row is the result of merging the three operands before it.
  await press('Find');
  await submit({key: 'm0000', mode: 'begins', gone: false});
  await click('[data-open="3"]');
  await until('a value', () => !document.getElementById('store-it').disabled);
  assert.equal(await page.$eval('#whole textarea', (e) => e.value), '0,1,2');
  await pressed('Close');
  await press('Keys');
  await then(() => page.select('#keyspace', 'reverse'));
  assert.match((await keysAgree(path.join(FIXTURES, 'rocksdb'))).lines[0], /^r00/);

  // Two files of one name are not taken for one.
  await choose('loose', path.join(HOME, '000005 (1).ldb'), path.join(leveldb, 'history/000005.ldb'));
  assert.equal(await text('#many h2'), '2 stores among these files');
  await drop(path.join(FIXTURES, 'rocksdb/plain-table'));
  assert.equal(await text('#answer'), 'Nothing in what could be read.');

  // Text from files stays text, in their names too.
  const evil = '-<img src=x onerror=alert(1)>\'"$(x)[?]', env = {...process.env, BEACH_DB: path.join(HOME, evil)};
  for (const words of [['put', '--', evil, `<script>alert(2)</script>${'x'.repeat(300)}`], [`--in=${evil}`, 'put', 'k', 'v'], ['flush']]) assert.equal(spawnSync(BEACH, words, {env}).status, 0);
  await drop(env.BEACH_DB);
  await keysAgree(HOME);
  await press(evil);
  assert.equal((await versionsAgree(HOME)).lines.length, 1);
  for (const [key, found] of [['[?]', 1], ['x)[*]', 0], ['C:\\Users', 0]]) {
    await submit({key, mode: 'has'});
    assert.deepEqual([(await versionsAgree(HOME)).lines.length, await status()], [found, 1 - found], key);
  }
  for (const view of ['Keys', 'Find', 'Tree', 'Files', 'Check', 'Command line']) {
    await press(view);
    assert.equal(await page.$('main :is(img, script)'), null);
    await check(view);
  }
  await listingAgrees(HOME);
  for (const [line, words] of [['beach --db x put a b', 'installed program'], ['beach --db x repair', 'installed program'], ['ls', 'must begin with beach'], ['beach --db x stats --watch', 'installed program'], ['beach-walDump --since 14:30 x', '+01:00']]) {
    await submit({line});
    assert.deepEqual([await status(), (await text('#notes')).includes(words)], [2, true], `${line}: ${await text('#notes')}`);
  }

  // Its program goes on writing.
  assert.equal(spawnSync(BEACH, ['put', 'later', 'on'], {env}).status, 0);
  await press('Keys');
  assert.match(await text('#notes'), /changed or removed after it was selected/);

  await page.goto(`${base}examine.html`);
  await then(() => click('#example'));
  await press('Find');
  await submit({key: 'fig'});
  assert.deepEqual((await rows()).map((row) => row[3]), ['deletes', 'shadowed', 'shadowed']);

  // Not even a script that got in could send anything.
  const [other, heard] = await host();
  page.removeAllListeners('console');
  assert.equal(await page.evaluate((it) => fetch(it, {mode: 'no-cors'}).then(() => 'sent', () => 'refused'), other), 'refused');
  assert.deepEqual(heard, []);
}

const VAULT = JSON.stringify({salt: 's\\a"lt', data: `marmalade ${'x'.repeat(70_000)}`}, null, 1), CHAT = {from: 'Jörg', text: 'Привет, бабушка 🍍\n"ok"', tags: [1, 2.5]};

/** A real browser keeps a vault, and a message that it deletes. Who remembers a word of each gets them back from its profile, exactly. */
async function profile() {
  const [base] = await host(), userDataDir = path.join(HOME, 'profile'), other = await launch({userDataDir}), app = await other.newPage();
  await app.goto(`${base}page.css`);
  await app.evaluate(async (vault, chat) => {
    const done = (request, event = 'success') => new Promise((resolve) => { request.addEventListener(event, () => resolve(request.result)); });
    localStorage.vault = vault;
    // Random digits do not compress enough to stay in LevelDB, so this value goes to the .blob folder.
    const large = {word: 'quince', noise: Array.from({length: 20_000}, Math.random).join('')};
    const opening = Object.assign(indexedDB.open('chats'), {onupgradeneeded: () => opening.result.createObjectStore('all')}), db = await done(opening);
    for (const change of [(all) => all.put(chat, 1), (all) => all.delete(1), (all) => all.put(large, 'ключ')]) await done(change(db.transaction('all', 'readwrite').objectStore('all')).transaction, 'complete');
  }, VAULT, CHAT);
  await other.close();

  await drop(userDataDir);
  for (const [word, content] of [['MARMALADE', VAULT], ['бабушка', JSON.stringify(CHAT)]]) {
    await page.$eval('#many form', (form, it) => { form.elements.has.value = it; form.requestSubmit(); }, word);
    await until('a search', () => /^(Found|It is in none)/.test(document.querySelector('#many [role=status]').textContent));
    assert.equal(await text('#many [role=status]'), 'Found here:', word);
    await show('many');
    await then(() => click('#many li button'));
    await click('[data-open]');
    await until('a value', () => !document.getElementById('store-it').disabled);
    await show('value');
    assert.equal(String(await saved('Save as a file', 'value.txt')), content);
    await pressed('Close');
    await click('#all');
  }

  // The list still has only the IndexedDB. Its one current record is read from the .blob folder.
  await then(() => click('#many li button'));
  await press('Keys');
  await submit({has: ''});
  assert.deepEqual((await rows()).map((row) => row.map((cell) => cell.slice(0, 16))), [['chats', 'all', '"ключ"', '{"word":"quince"']]);
  await then(() => click('#answer tbody [data-go]'));
  assert.deepEqual((await rows()).map((row) => [row[2], row[5]]), [['"ключ"', 'returned']]);
}

/** Every moment with every disk: no acknowledged write is lost, and the page tells truly whether the other one is there. */
async function plug() {
  await open(address);
  await until('a store', () => document.querySelector('#scene .v'));
  await click('#plug');
  await page.select('#speed', '4');
  for (const during of ['put', 'flush', 'compaction']) {
    for (const disk of ['keeps', 'loses', 'tears', 'garbles']) {
      await type('lemon', disk);
      await click('#put');
      await says(`put lemon=${disk} would survive`);
      // A full memtable has just been flushed.
      if (during === 'flush' && await page.evaluate(async () => (await (await nearby.fetch('/v1/explain/lemon')).json()).steps.length > 1)) await page.evaluate(() => nearby.fetch('/v1/keys/lime', {method: 'PUT', body: '1'}).then(() => {}));
      for (const [name, value] of Object.entries({during, disk})) await page.select(`#cut [name=${name}]`, value);
      await click('[data-pull]');
      await says('The power is gone');
      await says('Recovered in .* and all are there');
      const told = await text('#explained'), fates = await page.$$eval('.cut span', (all) => [...new Set(all.map((e) => e.className))].join());
      if (disk === 'keeps') assert.match(fates, /^(kept)?$/, told);
      if (disk === 'loses') assert.doesNotMatch(fates, /kept|garbled/, told);
      await until('frames that nothing covers', () => [...document.querySelectorAll('button.frame')].every((e) => {
        const {x, y} = e.getBoundingClientRect();
        return document.elementFromPoint(x + 4, y + 8) === e;
      }));
      if (during !== 'put') continue;
      const [, value, not] = /kiwi=(\d+) is (not )?there/.exec(told), found = await page.evaluate(async () => (await nearby.fetch('/v1/keys/kiwi')).text());
      assert.deepEqual([!not, not || found === value], [fates === 'kept', not || true], told);
      if (disk === 'garbles') assert.match(told, /It drops what is at 0x.*garbled/s);
      if (disk === 'tears') await showAll('plug');
    }
  }
  await show('plug-compaction');
}

/** The memory that the browser's processes have for themselves, in MiB. */
function memory() {
  const family = (pid) => [pid, ...fs.readdirSync(`/proc/${pid}/task`).flatMap((task) => fs.readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').split(' ').filter(Boolean)).flatMap(family)];
  try {
    return family(browser.process().pid).reduce((sum, pid) => sum + [...fs.readFileSync(`/proc/${pid}/status`, 'utf8').matchAll(/Rss(?:Anon|Shmem):\s*(\d+)/g)].reduce((kb, it) => kb + +it[1], 0), 0) / 1024;
  } catch {
    return 0; // a thread has just ended, or this is not Linux
  }
}

/** A store that is larger than the memory it gets: checked, searched to its end, and saved. */
async function large() {
  const before = memory(), timed = async (name, act) => {
    const began = Date.now();
    let most = 0;
    const watch = setInterval(() => { most = Math.max(most, memory() - before); }, 100);
    await act();
    clearInterval(watch);
    report[name] = {ms: Date.now() - began, more_mib: Math.round(most)};
  };
  page.patience = 3_600_000;
  await timed('open', () => choose('folder', path.join(HOME, 'large')));
  await timed('check', () => press('Check'));
  report.verdict = await text('#verdict');
  await press('Keys');
  await timed('search', () => submit({has: 'the needle'}));
  report.found = await rows();
  // In place of the dialog, which only a person can answer.
  await page.evaluate(() => {
    window.written = {size: 0};
    const write = async (blob) => { Object.assign(window.written, {size: window.written.size + blob.size, end: await blob.slice(-100).text()}); };
    window.showSaveFilePicker = async () => ({createWritable: async () => ({write, close: async () => { window.written.isClosed = true; }})});
  });
  await timed('dump', () => pressed('Save as a dump').then(() => until('a dump', () => window.written.isClosed)));
  report.written = await page.evaluate(() => window.written);
  await pressed('Check');
  await click('[data-stop=job]');
  await settled();
  assert.deepEqual([await text('#notes'), await page.$('#verdict')], ['Stopped before its end.', null]);

  // Offsets beyond 32 bits, in files with a hole: a footer there, and a search for blocks that does not stand still.
  page.patience = undefined;
  const table = fs.readFileSync(path.join(FIXTURES, 'damaged/table-sound.sst')), dir = path.join(HOME, 'files');
  fs.mkdirSync(dir);
  for (const [name, end] of [['cut.sst', Buffer.alloc(64)], ['long.sst', table.subarray(-64)]]) {
    fs.writeFileSync(path.join(dir, name), table.subarray(0, -64));
    fs.truncateSync(path.join(dir, name), 2 ** 32 + 3e6);
    fs.appendFileSync(path.join(dir, name), end);
  }
  await (await page.$('#loose')).uploadFile(path.join(dir, 'cut.sst'), path.join(dir, 'long.sst'));
  await until('a search that goes on', () => /: \d{3} MiB read/.test(document.getElementById('state').textContent));
  await pressed('Command line');
  await submit({line: 'beach-sstDump at files/long.sst 4297967350'});
  assert.match((await listingAgrees(HOME)).lines.join(), /footer/);
}

const examining = (visit) => async () => {
  await page.goto(new URL('examine.html', address).href);
  await visit();
};

export const siteVisits = {fixtures: examining(fixtures), large: examining(large), profile: examining(profile), examine, plug};
