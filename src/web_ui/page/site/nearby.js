// Makes the page of `beach play` use a store in a worker: see `store.js`.

import {practiceStore} from './engine.js';

const store = practiceStore();

/** `EMPTY_FILM` stands before the modules. */
const fetch = async (address, options) => (address === '/page/film.html' ? new Response(EMPTY_FILM) : store.fetch(address, options));

globalThis.nearby = {...store, fetch, another: practiceStore};
