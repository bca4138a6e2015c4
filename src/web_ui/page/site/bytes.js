// The bytes of a file around an offset, and what the tools say of the one that is chosen.

import {collect} from './engine.js';
import {toolOf} from './given.js';
import {lineOf, listed, pathOf, readings} from './views.js';
import {fill, html, letter} from '../words.js';

export const ROW = 16;
const SHOWN = 256, LINES_MAX = 200;

const hex = (number, digits) => number.toString(16).padStart(digits, '0');

let jobs = [], latest = null;

export function stopBytes() {
  jobs.splice(0).forEach((job) => job.stop());
  latest = null;
}

async function linesOf(files, line, only) {
  const job = collect(files, line, {...only, take: LINES_MAX});
  jobs.push(job);
  return (await job.ended).lines;
}

/** Rows of bytes that begin at `first`. Those from `from` up to `to` belong with the chosen one. */
function rows(bytes, first, chosen, [from, to] = []) {
  const all = [];
  for (let start = 0; start < bytes.length; start += ROW) {
    const cells = (shown) => Array.from(bytes.subarray(start, start + ROW), (byte, i) => {
      const at = first + start + i;
      return html`<span data-byte="${at}" class="${at === chosen ? 'chosen' : from <= at && at < to ? 'along' : ''}">${shown(byte)}</span>`;
    });
    all.push(html`<div><i>${hex(first + start, 8)}</i><p class="digits">${cells((byte) => hex(byte, 2))}</p><p>${cells(letter)}</p></div>`);
  }
  return html`${all}`;
}

/** Fills the two elements. A file of BeachDB has a name for each byte; of another engine's, the part that it is in. */
export async function showBytes(grid, meaning, [path, file], at) {
  stopBytes();
  const mine = latest = {}, offset = Math.max(0, Math.min(at.offset, file.size - 1)), first = offset - offset % SHOWN, tool = toolOf(path), files = [[path, file]];
  const bytes = await file.slice(first, first + SHOWN).arrayBuffer().then((it) => new Uint8Array(it), () => null);
  if (mine !== latest) return;
  fill(grid, rows(bytes ?? [], first, offset));
  fill(meaning, html`<p class="dim">${!bytes ? 'This file has changed or gone since it was chosen.' : !file.size ? 'This file is empty.' : tool ? 'Reading …' : 'This is no log, table or manifest: here are its bytes.'}</p>`);
  if (!bytes?.length || !tool) return;
  const [field, part] = await Promise.all([
    tool[1] ? linesOf(files, lineOf(tool[0], 'at', pathOf(path), String(offset))) : [],
    linesOf(files, lineOf(tool, pathOf(path), readings(at)), {around: offset}),
  ]);
  if (mine !== latest) return;
  const [, fieldSize, fieldOffset] = /(\d+) (?:bytes? )?from (0x\w+)/.exec(field.join('\n')) ?? [], [, partOffset, partSize] = /^(0x\w+) +(\d+)/.exec(part[0]) ?? [];
  const from = +(fieldOffset ?? partOffset);
  fill(grid, rows(bytes, first, offset, [from, from + +(fieldSize ?? partSize)]));
  fill(meaning, html`${field.length > 0 && html`<pre id="field">${field.join('\n')}</pre>`}${part.length > 0 && html`<h2>It is in</h2>${listed(part)}`}
    ${!field.length && !part.length && html`<p class="dim">The list has no part at 0x${hex(offset, 1)}: this is a header, the checksum behind a block, or padding.</p>`}`);
}
