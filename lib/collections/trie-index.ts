import { TrieMap } from "./trie.ts";

const NONE: readonly string[] = [];

/** An immutable index from a key to a list of texts. A text can occur several times. */
export class TrieIndex {
  static readonly EMPTY = new TrieIndex(TrieMap.empty());

  /** Most keys have one text, which is stored without a list to save memory. */
  readonly #entries: TrieMap<string | readonly string[]>;

  private constructor(entries: TrieMap<string | readonly string[]>) {
    this.#entries = entries;
  }

  keys(): Generator<string> {
    return this.#entries.keys();
  }

  get(key: string): readonly string[] {
    const entry = this.#entries.get(key) ?? NONE;
    return typeof entry === "string" ? [entry] : entry;
  }

  with(key: string, text: string): TrieIndex {
    const texts = this.get(key);
    return new TrieIndex(this.#entries.with(key, texts.length === 0 ? text : [...texts, text]));
  }

  /** Removes one occurrence of the text. */
  without(key: string, text: string): TrieIndex {
    const texts = this.get(key);
    const position = texts.indexOf(text);
    if (position < 0) return this;
    const rest = texts.toSpliced(position, 1);
    if (rest[0] === undefined) return new TrieIndex(this.#entries.without(key));
    return new TrieIndex(this.#entries.with(key, rest.length === 1 ? rest[0] : rest));
  }
}
