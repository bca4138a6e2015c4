// Saves the output of a command as a file.

import {run, sweeper} from './engine.js';
import {download} from '../words.js';

/** Beyond this many bytes of input, the output goes straight to the disk if the browser can do that. Otherwise it keeps all until the end. */
const KEPT_MAX = 128 << 20;

/** Small pieces are gathered up to this size. */
const PIECE = 1 << 20;

/** Like `run`; it ends with the `size` of the file as well. No file is made if the command has no output, or is stopped. */
export async function save(job, name, inputSize, hear) {
  const stream = inputSize > KEPT_MAX && await (await globalThis.showSaveFilePicker?.({suggestedName: name}))?.createWritable();
  const pieces = [], waiting = [], sweep = sweeper();
  let size = 0, passed = 0, written = null, failure = null;
  const pass = () => {
    const piece = new Blob(waiting.splice(0));
    passed = size;
    sweep(piece.size);
    if (!stream) return void pieces.push(piece);
    written = Promise.resolve(written).then(() => failure ?? stream.write(piece)).catch((error) => {
      failure = error;
      stop();
    });
  };
  const {ended, stop} = run({...job, saves: true}, (data) => {
    if (!data.bytes) return hear(data);
    waiting.push(data.bytes);
    size += data.bytes.length;
    return size - passed >= PIECE && pass();
  });
  const saved = ended.then(async (end) => {
    pass();
    await written;
    if (failure) throw failure;
    const isWhole = end.status !== null && size > 0;
    if (stream) await (isWhole ? stream.close() : stream.abort());
    else if (isWhole) download(new Blob(pieces), name);
    return {...end, size: isWhole ? size : 0};
  }).catch((error) => ({status: null, notes: `error: could not save ${name}: ${error.message}\n`, size: 0}));
  return {ended: saved, stop};
}
