// A web server for the pages of the manual and the browser demo.

import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import {fileURLToPath} from 'node:url';
import {address} from './page-browser.mjs';

/** The chapters of the course that have a lesson, in the order of the lessons. */
export const CHAPTERS = ['1-wal', '2-memtable', '3-sstable', '4-reads', '5-compaction', '6-recovery'];

const CONTENT_TYPES = {'.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript', '.svg': 'image/svg+xml'};

/** Returns the bytes of a file in the folder that is being tested, or null if there is no such file. */
export function siteFile(name) {
  const file = path.join(path.dirname(fileURLToPath(address)), name);
  return fs.existsSync(file) ? fs.readFileSync(file) : null;
}

/** Serves the files that `contentOf` returns below a subdirectory, and returns that address. */
export async function host(contentOf) {
  const server = http.createServer(({url}, response) => {
    const name = /^\/beachdb\/([^?]*)/.exec(url)?.[1].replace(/\/$/, '/index.html');
    const content = name ? contentOf(name) : null;
    if (content === null) return response.writeHead(404).end();
    response.writeHead(200, {'content-type': CONTENT_TYPES[path.extname(name)] ?? 'application/octet-stream'});
    response.end(content);
  });
  await new Promise((resolve) => { server.listen(0, '127.0.0.1', resolve).unref(); });
  return `http://127.0.0.1:${server.address().port}/beachdb/`;
}
