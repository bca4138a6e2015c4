// The state of an open lesson: its number, its steps, and the learner's position among them.

import {recordSteps} from './lesson_steps.js';
import {LESSONS} from './lessons.js';
import {partsShown} from './panels.js';
import {Parts} from './parts.js';
import {blank} from './state.js';
import {lessonStore} from './store.js';

/** @typedef {import('./lesson_steps.js').Step} Step */

/** How long each frame of a step is shown before the next frame. */
const FRAME_MS = 380;

/** Automatic play leaves this much time to look at the picture, and this much for each word of the caption. */
const LOOK_MS = 1500;
const WORD_MS = 300;

/**
 * Returns the fragment of a lesson's address.
 * @param {number} number
 */
export const lessonLink = (number) => `#lesson=${number}`;

/**
 * Returns the number of the lesson that the fragment of an address names, or null.
 * @param {string} fragment
 */
export function linkedLesson(fragment) {
  const index = LESSONS.findIndex((_, i) => lessonLink(i + 1) === fragment);
  return index < 0 ? null : index + 1;
}

export class Lesson {
  /** @type {Step[]} */
  steps;
  /** Whether all steps are known. Until then, the lesson has only its first step. */
  isReady = false;
  isPlaying = false;
  /** The index of the furthest step that the learner has seen. */
  reached = 0;
  /** The index of the step that the learner has asked for. It can be ahead of the steps until the lesson is ready. */
  #wanted = 0;
  /** The time since the current step appeared. */
  #shownMs = 0;
  /** The index of the step's frame that is shown. */
  #frameIndex = 0;
  /** @type {Parts | undefined} The bytes of the lesson's files, which outlive its store. */
  parts;
  #recording = new AbortController();

  /** @param {number} number The lesson's number, from 1. */
  constructor(number) {
    this.number = number;
    this.script = LESSONS[number - 1];
    this.steps = [{caption: this.script.introduction, frames: [{event: {t: 'note'}, state: blank()}]}];
  }

  /** The index of the step that is shown. */
  get position() { return Math.min(this.#wanted, this.steps.length - 1); }
  get step() { return this.steps[this.position]; }
  get frame() { return this.step.frames[this.#frameIndex]; }
  get isAtEnd() { return this.isReady && this.position === this.steps.length - 1; }

  /** The number of SSTables on the path of each get up to the current step. */
  get pathLengths() {
    const frames = this.steps.slice(0, this.position + 1).flatMap((step) => step.frames);
    const gets = frames.filter(({event}) => event.t === 'get');
    return gets.map(({event}) => event.steps.filter((/** @type {{number?: number}} */ step) => step.number).length);
  }

  /**
   * Runs the lesson on a store of its own, and then discards that store. If that fails, the only caption gives the reason.
   * @param {() => void} onProgress
   */
  async record(onProgress) {
    const {signal} = this.#recording;
    let discard = () => {};
    try {
      const store = await lessonStore(this.script.store);
      discard = () => store.end();
      const parts = new Parts(store);
      this.parts = parts;
      this.steps = await recordSteps(store, this.script, signal, (state) => {
        // The first picture need not wait for the rest of the lesson.
        const [first] = this.steps[0].frames;
        if (!first.state.name) first.state = state;
        onProgress();
        // The store runs ahead of the learner, so the bytes of its files are read before a later request removes them.
        return Promise.all(partsShown(state).map(([name, query]) => parts.read(state, name, query)));
      });
    } catch (error) {
      this.steps[0].caption = `The lesson could not run: ${error instanceof Error ? error.message : error}. Press Repeat to try again.`;
    }
    this.stopRecording();
    discard();
    this.isReady = true;
    this.goTo(this.#wanted);
  }

  stopRecording() { this.#recording.abort(); }

  /**
   * Shows a step with its final picture.
   * @param {number} index
   */
  goTo(index) {
    this.#wanted = Math.max(0, this.isReady ? Math.min(index, this.steps.length - 1) : index);
    this.#frameIndex = this.step.frames.length - 1;
    this.#shownMs = 0;
    this.reached = Math.max(this.reached, this.position);
    if (this.isAtEnd) this.isPlaying = false;
  }

  /** Shows the next step, and starts to play its frames. */
  next() {
    if (this.isAtEnd) return;
    this.goTo(this.#wanted + 1);
    this.#frameIndex = 0;
  }

  /** Shows the previous step, and waits there. */
  back() {
    this.isPlaying = false;
    this.goTo(this.#wanted - 1);
  }

  /** Starts or stops automatic play. At the end, it starts from the first step. */
  togglePlay() {
    if (this.isAtEnd) this.goTo(0);
    this.isPlaying = !this.isPlaying && !this.isAtEnd;
  }

  /**
   * Advances the time, and returns whether another frame or step is shown.
   * @param {number} ms
   */
  pass(ms) {
    this.#shownMs += ms;
    const {caption, frames} = this.step;
    if (this.#frameIndex < frames.length - 1) {
      if (this.#shownMs < (this.#frameIndex + 1) * FRAME_MS) return false;
      this.#frameIndex++;
      return true;
    }

    const neededMs = (frames.length - 1) * FRAME_MS + LOOK_MS + caption.split(' ').length * WORD_MS;
    if (!this.isPlaying || !this.isReady || this.#shownMs < neededMs) return false;
    this.next();
    return true;
  }
}
