import { type Arena, NULL } from "./arena.ts";

/**
 * Lists of arena addresses. A list is identified by the address of one word. The content of that word depends on the
 * length of the list:
 * - No items: {@link NULL}.
 * - One item: the item itself.
 * - More items: the negated address of a block that holds the length and the items.
 */
export class Lists {
  readonly #arena: Arena;

  constructor(arena: Arena) {
    this.#arena = arena;
  }

  length(list: number): number {
    const listWord = this.#arena.get(list);
    return listWord < 0 ? this.#arena.get(-listWord) : Number(listWord !== NULL);
  }

  at(list: number, index: number): number {
    const listWord = this.#arena.get(list);
    return listWord < 0 ? this.#arena.get(-listWord + 1 + index) : listWord;
  }

  items(list: number): number[] {
    const items: number[] = [];
    for (let index = 0, length = this.length(list); index < length; index++) items.push(this.at(list, index));
    return items;
  }

  replace(list: number, items: readonly number[]): void {
    const first = this.#resize(list, items.length);
    for (let index = 0; index < items.length; index++) this.#arena.set(first + index, items[index] ?? NULL);
  }

  insert(list: number, index: number, item: number): void {
    const arena = this.#arena;
    const length = this.length(list);
    const first = this.#resize(list, length + 1);
    for (let at = first + length; at > first + index; at--) arena.set(at, arena.get(at - 1));
    arena.set(first + index, item);
  }

  remove(list: number, index: number): void {
    const arena = this.#arena;
    const length = this.length(list);
    const first = 1 - arena.get(list);
    for (let at = index; at < length - 1; at++) arena.set(first + at, arena.get(first + at + 1));
    this.#resize(list, length - 1);
  }

  /** Changes the length of a list, preserving the items that fit. Returns the address of the first item. */
  #resize(list: number, length: number): number {
    const arena = this.#arena;
    const head = length === 0 ? NULL : this.at(list, 0);
    const block = arena.resize(-arena.get(list), blockWords(this.length(list)), blockWords(length));
    if (length < 2) {
      arena.set(list, head);
      return list;
    }
    arena.set(list, -block);
    arena.set(block, length);
    arena.set(block + 1, head);
    return block + 1;
  }
}

function blockWords(length: number): number {
  return length < 2 ? 0 : length + 1;
}
