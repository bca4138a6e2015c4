// The parts of files that explanations have shown. They outlive their files, so that the past and a recording can show them too.

const KEPT_MAX = 400, RETRY_MS = 3000;

/** After each new beginning of the events, a name may belong to another file. */
const idOf = (s, name, query) => `${s.epoch}/${name}?${query}`;

export class Parts {
  #known;
  #asked = new Map();

  /** `store` has the files; `known` is what `all` was when a recording was made. */
  constructor(store, known = []) {
    this.store = store;
    this.#known = new Map(known);
  }

  get all() { return [...this.#known].filter(([, regions]) => regions.length); }

  /** The regions of a part, if they have been read. */
  get(s, name, query) { return this.#known.get(idOf(s, name, query)); }

  /** Reads a part, unless it is known or on its way. After a failure, it is taken to be gone for a while. */
  read(s, name, query) {
    const id = idOf(s, name, query);
    if (this.#known.has(id) || this.#asked.has(id)) return this.#asked.get(id);
    const failed = () => {
      setTimeout(() => this.#known.delete(id), RETRY_MS);
      return [];
    };
    this.#asked.set(id, this.store.regions(name, query).catch(failed).then((regions) => {
      if (this.#known.size >= KEPT_MAX) this.#known.delete(this.#known.keys().next().value);
      this.#known.set(id, regions);
      this.#asked.delete(id);
    }));
    return this.#asked.get(id);
  }
}
