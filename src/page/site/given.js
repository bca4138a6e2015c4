// The files that somebody has dropped or chosen, as pairs of a path and a file, and the stores among them.

/** The folder of files that came without one. */
const LOOSE = 'files';

/** What a file is, by its name: the program that lists it, with the option that lists all of it. */
const KINDS = [[/\.(sst|ldb)$/i, 'beach-sstDump', '--entries'], [/\.(wal|wal\.old|log)$/i, 'beach-walDump', '--ops'], [/^MANIFEST-\d/, 'beach-manifest']];

export const nameOf = (path) => path.slice(path.lastIndexOf('/') + 1);
export const toolOf = (path) => KINDS.find(([pattern]) => pattern.test(nameOf(path)))?.slice(1);

/** A copy that a download or a file manager has named `000003 (1).log` is still `000003.log`. */
const loose = (file) => [`${LOOSE}/${file.name.replace(/^(\d{6,})[ _-].*(\.(?:sst|ldb|wal|log))$/, '$1$2')}`, file];

export const chosen = (list) => [...list].map((file) => (file.webkitRelativePath ? [file.webkitRelativePath, file] : loose(file)));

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

/** The files of a drop, and the paths of what could not be read. */
export async function dropped({items}) {
  // The items are gone once the event is over.
  const all = [...items].filter((it) => it.kind === 'file').map((it) => [it.webkitGetAsEntry(), it.getAsFile()]), found = [], unread = [];
  for (const [entry, file] of all) {
    if (entry?.isDirectory) await walk(entry, entry.name, found, unread);
    else if (file) found.push(loose(file));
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
    folder.hasParts ||= !!toolOf(path) && (!path.endsWith('.log') || dir === LOOSE);
  }
  const all = [...folders.values()], known = all.filter((it) => it.isStore || it.hasParts), order = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
  for (const folder of all) folder.files.sort(([a], [b]) => order(a, b));
  return (known.length ? known : all).sort((a, b) => !!b.isWhole - !!a.isWhole || order(a.dir, b.dir));
}
