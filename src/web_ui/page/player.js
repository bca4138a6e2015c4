// Plays events at a human pace. A store does in microseconds what people need seconds to follow, so each event has its beat, and
// the picture may be some seconds behind. What a person asks for is never behind: everything before it is played at once. Played
// events are kept, and can be viewed again.

import {apply, blank, isListed, read, unfold} from './state.js';

/** Milliseconds that people need to see what an event changed. */
const BEATS = {write: 900, synced: 900, rotated: 1300, flush_begun: 1500, flush_ended: 1500, compaction_begun: 2400, merged: 900, compaction_ended: 2000, killed: 1800, replayed: 450, opened: 900, changed: 500};

/** How long an event is shown. Where entries are too many to be drawn, there is nothing to follow. */
export const beatOf = (event, state) => (isListed(state) || event.t === 'changed' || event.t === 'killed' ? BEATS[event.t] ?? 0 : 0);

/** Background jobs, which run beside the writes. */
const JOBS = new Set(['flush_begun', 'flush_split', 'flush_ended', 'compaction_begun', 'merged', 'compaction_ended']);

/** Events about the whole store, which are played only after everything that happened before them. */
const WHOLE = new Set(['hello', 'opened', 'get', 'killed', 'replayed', 'silent']);

const BEHIND_MAX_MS = 9000, WAITING_MAX = 5000;

// ── What was played ──────────────────────────────────────────────────────────────────────────────

/** One state is kept for every `STRIDE` events; those in between are recomputed. */
const STRIDE = 64, DROPPED = 32;

export class Tape {
  events = [];
  #states = [];

  constructor(max = STRIDE * 160) { this.max = max; }

  /** Keeps an event and the state after it, and returns how many of the oldest events were dropped. */
  add(event, state) {
    if (this.events.length % STRIDE === 0) this.#states.push(state);
    this.events.push(event);
    if (this.events.length <= this.max) return 0;
    this.#states.splice(0, DROPPED);
    this.events.splice(0, DROPPED * STRIDE);
    return DROPPED * STRIDE;
  }

  /** The state after an event. */
  at(index) {
    const begin = Math.floor(index / STRIDE);
    return this.events.slice(begin * STRIDE + 1, index + 1).reduce(apply, this.#states[begin]);
  }
}

// ── What is to be played ─────────────────────────────────────────────────────────────────────────

export class Player {
  state = blank();
  speed = 1;
  isFrozen = false;
  /** The position on the tape that is shown; null is the present. */
  position = null;
  #arrived = 0;
  #front = {queue: [], wait: 0};
  #jobs = {queue: [], wait: 0};
  #seen = null;
  /** Events up to this number do not wait for a beat. */
  #hurried = -1;
  #isAwaited = null;

  constructor(tape = new Tape()) { this.tape = tape; }

  get current() { return this.position === null ? this.state : this.#seen; }
  get waiting() { return this.#front.queue.length + this.#jobs.queue.length; }
  /** The ticks that have arrived but have not been played. */
  get waitingTicks() { return this.#front.queue.map((it) => it.event).filter((event) => event.t === 'tick'); }
  /** Whether everything has been played, and shown for long enough. */
  get isIdle() { return !this.waiting && this.#front.wait <= 0 && !this.state.jobs.length; }

  /** Queues an event from the server; returns false if too many are queued, and drops them all. */
  take(event) {
    const lane = JOBS.has(event.t) ? this.#jobs : this.#front;
    const next = {event: read(event), number: this.#arrived++};
    // A compaction may be reported before the end of the flush that caused it.
    const caused = event.t === 'flush_ended' ? lane.queue.findIndex((it) => it.event.inputs?.includes(event.n)) : -1;
    if (caused < 0) lane.queue.push(next);
    else lane.queue.splice(caused, 0, {...next, number: lane.queue[caused].number});
    const isAwaited = this.#isAwaited?.(next.event);
    if (isAwaited) this.#isAwaited = null;
    if (isAwaited || event.t === 'killed' || event.asked) this.#hurried = next.number;
    if (this.waiting <= WAITING_MAX) return true;
    [this.#front, this.#jobs] = [{queue: [], wait: 0}, {queue: [], wait: 0}];
    return false;
  }

  /** Has the next event that passes this test played as soon as it arrives. */
  expect(isAwaited) { this.#isAwaited = isAwaited; }

  /** Has an event of the page's own played at once. */
  show(event) {
    this.take(event);
    this.#hurried = this.#arrived - 1;
  }

  /** Advances the time, and returns the events that were played. */
  pass(ms) {
    const played = [];
    if (this.isFrozen || this.position !== null) return played;
    for (const lane of [this.#front, this.#jobs]) lane.wait = Math.max(0, lane.wait - ms * this.speed);
    for (let lane; (lane = this.#next((it) => it.wait <= 0));) played.push(this.#play(lane));
    return played;
  }

  /** Plays one event, if there is one. */
  step() {
    const lane = this.#next(() => true);
    return lane ? [this.#play(lane)] : [];
  }

  /** Plays everything that is waiting. */
  finish() {
    while (this.waiting) this.step();
  }

  /** The lane whose first event may be played now. Jobs keep their pace unless they hold up an event that is hurried. */
  #next(isDue) {
    const [front, job] = [this.#front.queue[0], this.#jobs.queue[0]];
    const isHeldUp = front && job && WHOLE.has(front.event.t) && job.number < front.number;
    const isHurried = front?.number <= this.#hurried;
    if (job && !(front?.number < job.number) && (isHeldUp && isHurried || isDue(this.#jobs))) return this.#jobs;
    return front && !isHeldUp && (isHurried || isDue(this.#front)) ? this.#front : null;
  }

  #play(lane) {
    const {event, number} = lane.queue.shift(), [now, ...later] = unfold(this.state, event);
    lane.queue.unshift(...later.map((it) => ({event: it, number})));
    this.state = apply(this.state, now);
    const dropped = this.tape.add(now, this.state);
    if (this.position !== null) this.position = Math.max(0, this.position - dropped);
    const beat = Math.min(beatOf(now, this.state), BEHIND_MAX_MS / (lane.queue.length + 1));
    // What was skipped is not waited for, and what somebody has asked for has to be seen before a job speaks again.
    if (number === this.#hurried && lane === this.#front) for (const it of [this.#front, this.#jobs]) it.wait = now.asked || now.t === 'write' ? BEATS.write : 0;
    // The steps of a merge can be followed beside the writes; for the rest, people have to read a sentence.
    for (const it of now.t === 'merged' ? [lane] : [this.#front, this.#jobs]) it.wait = Math.max(it.wait, beat);
    return now;
  }

  /** Shows an earlier event; the last one is the present. */
  goTo(index) {
    const last = this.tape.events.length - 1, to = Math.max(0, Math.min(last, index));
    this.position = to === last ? null : to;
    this.#seen = this.position === null ? null : this.tape.at(to);
    this.isFrozen = true;
  }

  goOn() {
    this.position = null;
    this.isFrozen = false;
  }
}
