import { CONTROL, FNV_OFFSET_BASIS } from "./layout.ts";
import { MARK, mayHaveMark, prependByte, toMark } from "./marks.ts";

export const NO_ZONE = -1;

const ASTERISK = 0x2a;
/** The first label of `tasks.SERVICE`, in wire format. */
const SWARM_LABEL = new TextEncoder().encode("\x05tasks");

/** Classifies a query name by the marks in the shared table, without allocating. */
export class MarkReader {
  readonly #words: Int32Array;
  readonly #name: Uint8Array;
  /** For each offset in the name, the hash of the bytes from there on. */
  readonly #hashes = new Int32Array(256);
  #version = 0;

  /** `name` is the buffer that holds each query's lowercase name in wire format. */
  constructor(words: Int32Array, name: Uint8Array) {
    this.#words = words;
    this.#name = name;
  }

  /**
   * Returns the offset of the name's zone within the name. Returns {@link NO_ZONE} if the name is external, or if
   * anything other than its zone may determine the answer.
   */
  findZone(length: number): number {
    const name = this.#name;
    this.#version = Atomics.load(this.#words, CONTROL.marksVersion);
    if (this.#hasShortForm(length)) return NO_ZONE;
    let hash = FNV_OFFSET_BASIS;
    for (let at = length - 2; at >= 0; at--) {
      hash = prependByte(hash, name[at] ?? 0);
      this.#hashes[at] = hash;
    }
    let zone = NO_ZONE;
    for (let at = 0; at < length - 1; at += (name[at] ?? 0) + 1) {
      // Mesos-DNS removes wildcards from a name.
      if (name[at + 1] === ASTERISK || this.#hasDomainMark(this.#hashes[at] ?? 0, MARK.reserved)) return NO_ZONE;
      if (zone === NO_ZONE && this.#hasDomainMark(this.#hashes[at] ?? 0, MARK.zone)) zone = at;
    }
    return zone;
  }

  /** Returns true if the name does not exist, and no name or zone has changed since `findZone` found its zone. */
  isMissing(): boolean {
    if (mayHaveMark(this.#words, CONTROL.nameMarks, toMark(this.#hashes[0] ?? 0, MARK.name))) return false;
    return (this.#version & 1) === 0 && Atomics.load(this.#words, CONTROL.marksVersion) === this.#version;
  }

  /** Returns true if the main thread wants the container's queries that begin with this name's first label. */
  isWatched(container: number): boolean {
    let hash = FNV_OFFSET_BASIS;
    for (let at = this.#name[0] ?? 0; at >= 0; at--) hash = prependByte(hash, this.#name[at] ?? 0);
    return this.#hasDomainMark(hash, container);
  }

  /** A single label and `tasks.NAME` can be short names even though no domain is reserved for them. */
  #hasShortForm(length: number): boolean {
    if (length <= (this.#name[0] ?? 0) + 2) return true;
    for (let at = 0; at < SWARM_LABEL.length; at++) if (this.#name[at] !== SWARM_LABEL[at]) return false;
    return true;
  }

  #hasDomainMark(hash: number, kind: number): boolean {
    return mayHaveMark(this.#words, CONTROL.domainMarks, toMark(hash, kind));
  }
}
