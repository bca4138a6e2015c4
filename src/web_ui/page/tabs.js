// A browser opens at most six connections to one server, for all its tabs together, and each stream of events keeps one.
// Only the tabs that were used last therefore keep their streams.

const STREAMS_MAX = 3;

export const CROWDED = 'other tabs use the browser\'s connections to this server. Click this page to connect it again';

/** One tab's turn to have a stream of events. */
export class StreamTurn {
  /** Whether this tab has given up its stream for other tabs. */
  isLost = false;
  #id = Math.random();
  #since = 0;
  /** @type {Set<number>} The open tabs that have connected after this one. */
  #later = new Set();
  #channel = new BroadcastChannel('beachdb-streams');

  /**
   * @param {() => void} disconnect Closes the stream.
   * @param {() => void} connect Opens the stream, and calls `take`.
   */
  constructor(disconnect, connect) {
    const regain = () => this.isLost && !document.hidden && connect();
    const lose = () => {
      if (this.isLost) return;
      this.isLost = true;
      disconnect();
    };

    this.#channel.onmessage = ({data: {id, since}}) => {
      if (since === undefined) this.#later.delete(id);
      else if (since > this.#since || since === this.#since && id > this.#id) this.#later.add(id);

      if (this.#later.size >= STREAMS_MAX) lose();
      else regain();
    };
    addEventListener('pagehide', () => this.#channel.postMessage({id: this.#id}));
    // A frozen tab could not hear of the others.
    document.addEventListener('freeze', lose);
    for (const use of ['focus', 'click', 'visibilitychange']) addEventListener(use, regain);
  }

  /** Tells the other tabs that this one opens a stream. */
  take() {
    this.isLost = false;
    this.#since = Date.now();
    this.#later.clear();
    this.#channel.postMessage({id: this.#id, since: this.#since});
  }
}
