// The files that somebody has dropped or chosen, as pairs of a path and a file, and the stores among them.

/** The folder of files that came without one. */
const LOOSE = 'files';

/** What a file is, by its name: the program that lists it, with the option that lists all of it. */
const KINDS = [[/\.(sst|ldb)$/i, 'beach-sstDump', '--entries'], [/\.(wal|wal\.old|log)$/i, 'beach-walDump', '--ops'], [/^MANIFEST-\d/, 'beach-manifest']];

export const nameOf = (path) => path.slice(path.lastIndexOf('/') + 1);
export const toolOf = (path) => KINDS.find(([pattern]) => pattern.test(nameOf(path)))?.slice(1);

/** A copy that a download or a file manager has named `000003 (1).log` is still `000003.log`. */
const original = (name) => name.replace(/^(\d{6,})[ _-].*(\.(?:sst|ldb|wal|log))$/, '$1$2');

/** Returns a function that gives out paths: a folder, with a number if its path has been given before, and what follows it. */
function namer() {
  const counts = new Map();
  return (folder, rest = '') => {
    for (let count = counts.get(folder + rest) ?? 1; ; count++) {
      const path = `${folder}${count > 1 ? `-${count}` : ''}${rest}`;
      if (counts.has(path)) continue;
      counts.set(path, 2).set(folder + rest, count + 1);
      return path;
    }
  };
}

const loose = (file, named) => [named(LOOSE, `/${original(file.name)}`), file];

export function chosen(list) {
  const named = namer();
  return [...list].map((file) => (file.webkitRelativePath ? [file.webkitRelativePath, file] : loose(file, named)));
}

const asked = (entry, method) => new Promise((resolve, reject) => { entry[method](resolve, reject); });

async function walk(entry, path, found, unread) {
  try {
    if (entry.isFile) return void found.push([path, await asked(entry, 'file')]);
    // Each call gives only some of them.
    const reader = entry.createReader();
    for (let some; (some = await asked(reader, 'readEntries')).length;) await Promise.all(some.map((it) => walk(it, `${path}/${it.name}`, found, unread)));
  } catch {
    unread.push(path);
  }
}

/** The same another way. Chromium refuses the first one to a page that is a local file. */
async function walkHandle(handle, path, found, unread) {
  try {
    if (handle.kind === 'file') return void found.push([path, await handle.getFile()]);
    for await (const it of handle.values()) await walkHandle(it, `${path}/${it.name}`, found, unread);
  } catch {
    unread.push(path);
  }
}

/** The files of a drop, and the paths of what could not be read. */
export async function dropped({items}) {
  // The items are gone once the event is over.
  const all = [...items].filter((it) => it.kind === 'file').map((it) => [it.webkitGetAsEntry(), it.getAsFile(), location.protocol === 'file:' && it.getAsFileSystemHandle?.().catch(() => null)]), found = [], unread = [], named = namer();
  for (const [entry, file, handle] of all) {
    if (entry?.isDirectory) await (await handle ? walkHandle : walk)(await handle || entry, named(entry.name === LOOSE ? `${LOOSE}.dir` : entry.name), found, unread);
    else if (file) found.push(loose(file, named));
  }
  return [found, unread];
}

/** The folders that have a store, or at least a file of one: whole stores first. If there is none, every folder. */
export function storesIn(files) {
  const folders = new Map();
  for (const [path, file] of files) {
    const dir = path.slice(0, path.lastIndexOf('/'));
    if (!folders.has(dir)) folders.set(dir, {dir, files: [], size: 0});
    const folder = folders.get(dir);
    folder.files.push([path, file]);
    folder.size += file.size;
    folder.isWhole ||= nameOf(path) === 'CURRENT';
    folder.isStore ||= folder.isWhole || /^(\d+\.(sst|ldb|wal|wal\.old|log)|MANIFEST-\d+)$/.test(nameOf(path));
    folder.hasParts ||= !!toolOf(path) && (!path.endsWith('.log') || dir.startsWith(LOOSE));
  }
  const all = [...folders.values()], known = all.filter((it) => it.isStore || it.hasParts), order = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
  for (const folder of all) {
    // A RocksDB backup keeps its list of files and its SSTables outside its own folder.
    const root = /^(.*)\/private\/\d+$/.exec(folder.dir)?.[1];
    if (root) folder.files = folder.files.concat(['meta', 'shared', 'shared_checksum'].flatMap((name) => folders.get(`${root}/${name}`)?.files ?? []));
    folder.files.sort(([a], [b]) => order(a, b));
    folder.inputs = [...folder.files];
  }
  // A command on the IndexedDB `NAME.leveldb` also reads the large values in `NAME.blob`.
  for (const [path, file] of files) folders.get(path.replace(/\.blob(\/[0-9a-f]+){3}$/, '.leveldb'))?.inputs.push([path, file]);
  return (known.length ? known : all).sort((a, b) => !!b.isWhole - !!a.isWhole || order(a.dir, b.dir));
}
