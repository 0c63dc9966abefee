import { type Arena, NULL } from "./arena.ts";
import { Lists } from "./lists.ts";
import { TextIndex } from "./text-index.ts";

/** Maps each origin to its records. An origin is a string that identifies the source of the records, such as a task. */
export class Origins {
  /** Each entry has one field, the record list. */
  readonly #index: TextIndex;
  readonly #lists: Lists;
  /** Scratch buffer that grows to fit the longest origin. */
  #text = Buffer.alloc(0);

  constructor(arena: Arena) {
    this.#index = new TextIndex(arena, 1);
    this.#lists = new Lists(arena);
  }

  /** Replaces an origin's records and returns its previous records. An empty list removes the origin. */
  swap(origin: string, records: readonly number[]): readonly number[] {
    const bytes = this.#encode(origin);
    const found = this.#index.find(NULL, this.#text, 0, bytes);
    const entry = found === NULL ? this.#index.add(NULL, this.#text, 0, bytes) : found;
    const before = this.#lists.items(entry);
    this.#lists.replace(entry, records);
    if (records.length === 0) this.#index.delete(entry);
    return before;
  }

  get(origin: string): readonly number[] | undefined {
    const bytes = this.#encode(origin);
    const entry = this.#index.find(NULL, this.#text, 0, bytes);
    return entry === NULL ? undefined : this.#lists.items(entry);
  }

  keys(): Generator<string> {
    return this.#index.map((entry) => this.#text.toString("utf8", 0, this.#index.copyText(entry, this.#text, 0)));
  }

  /** Writes the origin to the scratch buffer, and returns its length in bytes. */
  #encode(origin: string): number {
    const bytes = Buffer.byteLength(origin);
    if (bytes > this.#text.length) this.#text = Buffer.alloc(bytes);
    return this.#text.write(origin);
  }
}
