// One value, whole and exact: lists shorten and escape it. It comes from the same command, with `--json`.

import {run} from './engine.js';
import {showsRecords} from './views.js';
import {bytes, download} from '../words.js';

const $ = (id) => document.getElementById(id);

/** A text field is slow with more characters. */
const SHOWN_MAX = 1 << 20;

/** What a record's value stands for, if it is read as text; otherwise its bytes. */
function contentOf({t, decoded, value, value_b64: packed}, decode) {
  if (t === 'record') return contentOf({decoded: value}, decode);
  if (decoded !== undefined && (decode === 'chromium' || decode === 'text')) return new Blob([typeof decoded === 'string' ? decoded : JSON.stringify(decoded)]);
  return new Blob([value ?? Uint8Array.from(atob(packed), (it) => it.charCodeAt(0))]);
}

/** Shows the value of the line at this place in a view's output. */
export async function showValue(store, at, view, place) {
  const field = $('whole').querySelector('textarea'), parts = [];
  [field.value, $('size').textContent, $('copy').disabled, $('store-it').disabled] = ['', 'Reading …', true, true];
  $('whole').showModal();
  const line = view.ask(store, at).line.replace('beach', 'beach --json'), only = {has: showsRecords(store, at) ? '{"t":"record"' : view.rowMarker, skip: place, take: 1};
  const {ended, stop} = run({files: store.inputs, line, only, saves: true}, (data) => data.bytes && parts.push(data.bytes));
  $('whole').onclose = () => $('whole').open || stop();
  const {notes, isStopped} = await ended;
  if (isStopped) return;
  if (!parts.length) return void ($('size').textContent = `It could not be read. ${notes}`);
  const content = contentOf(JSON.parse(await new Blob(parts).text()), at.decode), all = await content.arrayBuffer();
  let text = null;
  try {
    text = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(all);
  } catch { /* it is no text */ }
  field.value = text?.slice(0, SHOWN_MAX) ?? '';
  $('size').textContent = `${bytes(content.size)}${text === null ? ', which are no text' : text.length > SHOWN_MAX ? '; only the beginning is shown' : ''}`;
  [$('copy').disabled, $('store-it').disabled] = [text === null || !navigator.clipboard, false];
  $('copy').onclick = () => navigator.clipboard.writeText(text).then(() => 'Copied.', () => 'The browser does not allow it: select the text.').then((words) => { $('size').textContent = words; });
  $('store-it').onclick = () => download(content, text === null ? 'value.bin' : 'value.txt');
}
