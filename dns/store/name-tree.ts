import { type Name, parentName } from "../name.ts";
import { type Arena, NULL } from "./arena.ts";
import { TextIndex } from "./text-index.ts";

const DOT = 0x2e;
/** Large enough for the longest name with every byte escaped. */
const TEXT = Buffer.alloc(1024);
const MAX_CACHED_PARENTS = 64;

/**
 * A reference-counted tree of labels that stores common suffixes once. A node is identified by the arena address of its
 * first caller-defined field. The node exists as long as it or a descendant is referenced.
 */
export class NameTree {
  readonly #arena: Arena;
  readonly #index: TextIndex;
  /** Offset of a node's reference count. */
  readonly #refCountOffset: number;
  readonly #root: number;
  /** Recent parents of interned names. Consecutive names usually differ only in their first label. */
  readonly #parents = new Map<Name, number>();
  /** The last interned name. An SRV record's target is usually the name of the record before it. */
  #lastName: Name = "";
  #lastNode = NULL;

  /** `fields` is the number of zero-initialized words reserved for the caller in each node. */
  constructor(arena: Arena, fields: number) {
    this.#arena = arena;
    this.#refCountOffset = fields;
    this.#index = new TextIndex(arena, fields + 1);
    this.#root = this.hold(this.#index.add(NULL, TEXT, 0, 0));
  }

  /** Returns the name's node, or {@link NULL}. */
  find(name: Name): number {
    return this.#descend(name, false);
  }

  /** Finds or creates the node for a valid name and increments its reference count. */
  intern(name: Name): number {
    if (this.#lastNode === NULL || name !== this.#lastName) {
      this.#lastNode = this.#findOrAdd(name);
      this.#lastName = name;
    }
    return this.hold(this.#lastNode);
  }

  #findOrAdd(name: Name): number {
    const dot = name.indexOf(".");
    if (dot < 0) return this.#descend(name, true);
    const parent = this.#internParent(parentName(name));
    for (let index = 0; index < dot; index++) TEXT[index] = name.charCodeAt(index);
    const found = this.#index.find(parent, TEXT, 0, dot);
    return found === NULL ? this.#index.add(this.hold(parent), TEXT, 0, dot) : found;
  }

  hold(node: number): number {
    this.#arena.add(node + this.#refCountOffset, 1);
    return node;
  }

  release(node: number): void {
    if (this.#arena.add(node + this.#refCountOffset, -1) > 0) return;
    const parent = this.parentOf(node);
    this.#index.delete(node);
    if (this.#parents.size > 0) this.#parents.clear();
    this.#lastNode = NULL;
    this.release(parent);
  }

  /** Returns {@link NULL} for the root. */
  parentOf(node: number): number {
    return this.#index.scopeOf(node);
  }

  nameOf(node: number): Name {
    let end = 0;
    for (let at = node; at !== this.#root; at = this.parentOf(at)) {
      if (end > 0) TEXT[end++] = DOT;
      end = this.#index.copyText(at, TEXT, end);
    }
    return TEXT.toString("latin1", 0, end);
  }

  /** Orders two nodes like their names. The first labels usually decide, which saves building the names. */
  compare(a: number, b: number): number {
    const middle = this.#index.copyText(a, TEXT, 0);
    const end = this.#index.copyText(b, TEXT, middle);
    for (let at = 0; at < middle && middle + at < end; at++) {
      const difference = (TEXT[at] ?? 0) - (TEXT[middle + at] ?? 0);
      if (difference !== 0) return difference;
    }
    return a === b ? 0 : this.nameOf(a) < this.nameOf(b) ? -1 : 1;
  }

  /** Yields the name of every node; see {@link TextIndex.map}. */
  names(): Generator<Name> {
    return this.#index.map((node) => this.nameOf(node));
  }

  nodes(): Generator<number> {
    return this.#index.map((node) => node);
  }

  #internParent(name: Name): number {
    const cached = this.#parents.get(name);
    if (cached !== undefined) return cached;
    if (this.#parents.size >= MAX_CACHED_PARENTS) this.#parents.clear();
    const node = this.#descend(name, true);
    this.#parents.set(name, node);
    return node;
  }

  #descend(name: Name, create: boolean): number {
    let node = this.#root;
    if (name === "") return node;
    for (let end = TEXT.write(name); end >= 0 && node !== NULL;) {
      let start = end;
      while (start > 0 && TEXT[start - 1] !== DOT) start--;
      const child = this.#index.find(node, TEXT, start, end);
      node = child === NULL && create ? this.#index.add(this.hold(node), TEXT, start, end) : child;
      end = start - 1;
    }
    return node;
  }
}
