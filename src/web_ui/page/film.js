// Events that are all known from the start: the history of a tree from its manifest, or what a page has recorded.

import {Tape, beatOf} from './player.js';
import {apply, blank, read} from './state.js';

/** All edits of a manifest together take at most so many milliseconds. */
const LENGTH_MS = 40_000;

/** Milliseconds for what the live page shows until something else happens. */
const PAUSES = {recorded: 600, hello: 1200, note: 1500, asked: 2300, tick: 250};

/**
 * The page of an empty film, with a tape in it. The first event has the whole state, since the oldest events may have been dropped.
 * `more` is what else the picture and its explanations need.
 */
export function recording(page, tape, more) {
  const say = `A recording from ${new Date().toISOString().slice(0, 16).replace('T', ' ')} UTC. Press Play, or drag along the timeline.`;
  const events = [{t: 'recorded', state: {...tape.at(0), say}, ...more}, ...tape.events.slice(1)];
  // The bracket that begins a tag is escaped, so that no key can close the element.
  return page.replace('json">[]', () => `json">${JSON.stringify(events).replaceAll('<', '\\u003c')}`);
}

export class Film {
  speed = 1;
  isFrozen = true;
  position = 0;
  #wait = 0;
  #beats = [];

  constructor(events) {
    /** The first event of a recording; undefined for a manifest. */
    this.recorded = events[0].t === 'recorded' ? events[0] : undefined;
    this.tape = new Tape(Infinity);
    (this.recorded ? events : events.map(read)).reduce((state, event) => {
      const next = apply(state, event);
      this.tape.add(event, next);
      this.#beats.push(this.recorded ? beatOf(event, next) || (PAUSES[event.asked ? 'asked' : event.t] ?? 0) : Math.min(500, LENGTH_MS / events.length));
      return next;
    }, blank());
    this.goTo(0);
  }

  get last() { return this.tape.events.length - 1; }

  pass(ms) {
    if (this.isFrozen) return [];
    const from = this.position;
    let to = from;
    for (this.#wait += ms * this.speed; to < this.last && this.#wait >= this.#beats[to]; to++) this.#wait -= this.#beats[to];
    if (to > from) this.#show(to);
    if (to === this.last) this.isFrozen = true;
    return this.tape.events.slice(from + 1, to + 1);
  }

  step() {
    this.#show(this.position + 1);
    return [this.tape.events[this.position]];
  }

  goTo(index) {
    this.#show(index);
    this.isFrozen = true;
  }

  /** Continues; at the end, starts over. */
  goOn() {
    if (this.position === this.last) this.#show(0);
    this.isFrozen = this.last === 0;
  }

  #show(index) {
    this.position = Math.max(0, Math.min(this.last, index));
    this.current = this.tape.at(this.position);
  }
}
