// Runs a lesson's requests on a store of its own, and cuts the store's events into steps with one caption each.
//
// All requests are sent when the lesson opens. The learner then moves through the recorded states, so no click can change how
// the lesson ends.

import {run} from './practice.js';
import {apply, blank, entriesOf, isDeleted, isWorking, read, unfold} from './state.js';

/** @typedef {typeof import('./store.js').store} Store */
/** @typedef {{t: string} & Record<string, any>} StoreEvent An event, in the form that `read` in state.js returns. */
/** @typedef {Record<string, any>} StoreState The state of the picture, as `apply` in state.js returns it. */
/** @typedef {{event: StoreEvent, state: StoreState}} Frame An event, and the state after it. */
/** @typedef {{caption: string, frames: Frame[]}} Step A caption, and the frames that are played when it appears. */

/** The practice store flushes a memtable with this many entries, and compacts an L0 with this many SSTables. */
const MEMTABLE_ENTRIES = 4;
const L0_TABLES = 4;

/** The longest wait for the store's next event. */
const EVENT_TIMEOUT_MS = 30_000;

/** The events that a lesson shows. The others are gauges and progress reports, which depend on the machine's speed. */
const SHOWN_EVENTS = new Set([
  'hello', 'write', 'synced', 'rotated', 'flush_begun', 'flush_split', 'flush_ended', 'compaction_begun', 'compaction_ended', 'killed', 'opened',
]);

const MERGE_DONE = 'The compaction goes on to its last key. Its inputs are still complete and unchanged, so a crash now would lose nothing.';

/** A subscription to the store's events. */
class Subscription {
  /** @type {StoreEvent[]} */
  #events = [];
  /** @type {Error | null} */
  #error = null;
  #wake = () => {};

  /**
   * @param {Store} store
   * @param {AbortSignal} signal Ends the subscription.
   */
  constructor(store, signal) {
    const receive = (/** @type {StoreEvent} */ event) => {
      if (SHOWN_EVENTS.has(event.t)) this.#events.push(read(event));
      this.#wake();
      return true;
    };
    store.watch(receive, () => this.#fail('its store does not answer'), signal);
    signal.addEventListener('abort', () => this.#fail('the lesson was closed'));
  }

  /**
   * Waits until the new events are complete, and returns their frames.
   * @param {StoreState} state The state before the events.
   * @param {(frames: Frame[]) => boolean} isComplete
   */
  async frames(state, isComplete) {
    const timer = setTimeout(() => this.#fail('the store did not finish its work'), EVENT_TIMEOUT_MS);
    try {
      for (;;) {
        if (this.#error) throw this.#error;
        // Jobs run beside the writes and beside each other. A lesson shows them one after the other.
        const frames = framesOf(state, this.#events.toSorted((a, b) => (a.job ?? -1) - (b.job ?? -1)));
        if (isComplete(frames)) {
          this.#events = [];
          return frames;
        }
        await new Promise((resolve) => { this.#wake = () => resolve(null); });
      }
    } finally {
      clearTimeout(timer);
    }
  }

  /** @param {string} reason */
  #fail(reason) {
    this.#error ??= new Error(reason);
    this.#wake();
  }
}

/**
 * Returns the state that a lesson shows. All its writes are durable, so each enters the memtable only after its fsync.
 * @param {StoreEvent} event
 * @param {StoreState} before
 * @param {StoreState} after
 * @returns {StoreState}
 */
function shownState(event, before, after) {
  if (event.t === 'write') {
    const subject = isDeleted(event) ? `A delete is a write too: a tombstone for ${event.key}` : `${event.key}=${event.value}`;
    return {...after, mem: before.mem, say: `${subject} goes to the end of the WAL. No read can see it yet.`};
  }
  if (event.t === 'synced') return {...after, say: after.say.replace(', so the client', ', so it enters the memtable, and the client')};
  return after;
}

/**
 * @param {StoreState} before
 * @param {StoreEvent[]} events
 */
function framesOf(before, events) {
  /** @type {Frame[]} */
  const frames = [];
  let state = before;
  for (const whole of events) {
    for (const event of unfold(state, whole)) {
      const previous = state;
      state = apply(state, event);
      frames.push({event, state: shownState(event, previous, state)});
    }
  }
  return frames;
}

/**
 * Whether a write is acknowledged, and every flush and compaction that it causes has ended.
 * @param {Frame[]} frames
 */
function isWriteComplete(frames) {
  if (!frames.some(({event}) => event.t === 'write')) return false;
  const {state} = frames[frames.length - 1];
  if (isWorking(state) || state.calls.some((/** @type {{waits?: boolean}} */ call) => call.waits)) return false;
  // The practice store's L5 is so small that every SSTable in it causes another compaction.
  return entriesOf(state.mem) < MEMTABLE_ENTRIES && state.levels[0].length < L0_TABLES && state.levels[5].length === 0;
}

/** @param {Frame[]} frames */
const isRecoveryComplete = (frames) => frames.some(({event}) => event.t === 'opened' && event.acked !== undefined);

/**
 * Returns the caption for one key of a compaction, or null if the lesson has explained a key with the same outcome.
 * @param {Frame} frame
 * @param {Set<string>} explained The outcomes that the lesson has explained.
 * @returns {string | null}
 */
function mergeCaption({event, state}, explained) {
  const outcome = event.kept.length === 0 ? 'dropped' : event.kept.some(isDeleted) ? 'tombstone' : 'value';
  if (explained.has(outcome)) return null;
  explained.add(outcome);
  return state.say;
}

/**
 * Cuts the frames of a lesson's part into steps. A frame without a caption of its own is played at the start of the next step.
 * @param {Frame[]} frames
 * @param {string | undefined} summary The part's own caption.
 */
function stepsOf(frames, summary) {
  /** @type {Step[]} */
  const steps = [];
  const explained = new Set();
  let start = 0;
  for (const [index, frame] of frames.entries()) {
    const {event, state} = frame;
    const following = frames[index + 1]?.event.t;

    let caption = null;
    if (event.t === 'merged') caption = following === 'compaction_ended' ? MERGE_DONE : mergeCaption(frame, explained);
    else if (event.t.startsWith('compaction')) caption = state.say;
    else if (summary) caption = following === undefined || following === 'compaction_begun' ? summary : null;
    else if (event.t !== 'hello') caption = state.say;

    if (caption === null) continue;
    steps.push({caption, frames: frames.slice(start, index + 1)});
    start = index + 1;
  }
  return steps;
}

/**
 * Runs a lesson on its new store, and returns the steps.
 * @param {Store} store
 * @param {import('./lessons.js').LessonScript} script
 * @param {AbortSignal} signal Stops the lesson. The caller also aborts it after the lesson, which ends the subscription.
 * @param {(state: StoreState) => Promise<unknown>} onIdle Is called whenever the store has exactly the files of this state.
 * @returns {Promise<Step[]>}
 */
export async function recordSteps(store, script, signal, onIdle) {
  signal.throwIfAborted();
  const subscription = new Subscription(store, signal);
  const opening = await subscription.frames(blank(), (frames) => frames.length > 0);
  const steps = [{caption: script.introduction, frames: opening.slice(0, 1)}];
  let last = opening[0];
  await onIdle(last.state);

  for (const {requests = [], caption} of script.parts) {
    const frames = [];
    for (const request of requests) {
      signal.throwIfAborted();
      const trace = await run(store, request);
      const isComplete = request === 'kill' ? isRecoveryComplete : isWriteComplete;
      const caused = trace ? framesOf(last.state, [read(trace)]) : await subscription.frames(last.state, isComplete);
      // Every start of the store reports its recovery, but only the report after a kill has a caption.
      frames.push(...caused.filter(({event}) => event.t !== 'opened' || event.acked !== undefined));
      last = frames[frames.length - 1];
      await onIdle(last.state);
    }
    const unchanged = {event: {t: 'note'}, state: last.state};
    steps.push(...stepsOf(frames.length > 0 ? frames : [unchanged], caption));
  }
  return steps;
}
