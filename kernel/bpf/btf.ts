import { NetError } from "../../lib/error.ts";
import { fromCString } from "../../lib/formats/bytes.ts";

export const KERNEL_BTF = "/sys/kernel/btf/vmlinux";
export const MAX_BTF_BYTES = 32 << 20;

/** Constants from linux/btf.h. */
const MAGIC = 0xeb9f;
const TYPE_BYTES = 12;
const MEMBER_BYTES = 12;
const STRUCT = 4;
const UNION = 5;
const ENUM = 6;
const FUNCTION = 12;
/** Typedefs and qualifiers, which refer to another type. */
const ALIASES = [8, 9, 10, 11, 18];
const LAST_KIND = 19;
/** The bytes that follow a type, by kind: a fixed part and a part for each member. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 4, 3: 12, 14: 4, 17: 4 };
const ENTRY_BYTES: Readonly<Record<number, number>> = { 4: 12, 5: 12, 6: 8, 13: 8, 15: 12, 19: 12 };
const TYPES_PER_STEP = 4096;
const MAX_NAME_BYTES = 128;

/** The running kernel's description of its own types (BPF Type Format), which differ between builds. */
export class Btf {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #strings: number;
  /** The position of each type by ID. ID 0 is `void`. */
  readonly #positions: number[] = [0];
  readonly #named = new Map<string, number>();
  readonly #functions = new Map<string, number>();

  private constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    if (bytes.length < 24 || this.#view.getUint16(0, true) !== MAGIC) throw btfError("the format is unknown");
    this.#strings = this.#u32(4) + this.#u32(16);
  }

  /** Indexes the types in small steps. Only the structs, enums and functions in `names` can be looked up later. */
  static *parse(bytes: Uint8Array, names: readonly string[]): Generator<void, Btf> {
    const btf = new Btf(bytes);
    const start = btf.#u32(4) + btf.#u32(8);
    const end = start + btf.#u32(12);
    // Decoding all of the kernel's names would take most of the time.
    const outlines = new Set(names.map((name) => outlineOf(name.charCodeAt(0), name.length)));
    for (let at = start; at < end;) {
      const [kind, count] = [btf.#kind(at), btf.#count(at)];
      if (kind > LAST_KIND) throw btfError(`type kind ${kind} is unknown`);
      const isSearched = kind === STRUCT || kind === ENUM || kind === FUNCTION;
      const name = isSearched && outlines.has(readOutline(bytes, btf.#strings + btf.#u32(at))) ? btf.#name(at) : "";
      if (names.includes(name)) {
        if (kind === FUNCTION) btf.#functions.set(name, btf.#positions.length);
        else if (!btf.#named.has(name)) btf.#named.set(name, at);
      }
      if (btf.#positions.push(at) % TYPES_PER_STEP === 0) yield;
      at += TYPE_BYTES + (FIXED_BYTES[kind] ?? 0) + count * (ENTRY_BYTES[kind] ?? 0);
    }
    return btf;
  }

  /** Returns the byte offset of a member, such as `ns.inum` in `net`. Throws if the member does not exist. */
  offsetOf(struct: string, path: string): number {
    let at = this.#named.get(struct);
    let offset = 0;
    for (const name of path.split(".")) {
      const member = at === undefined ? undefined : this.#findMember(at, name);
      if (member === undefined) throw btfError(`struct ${struct} has no member ${path}`);
      offset += member.offset;
      at = member.type;
    }
    return offset;
  }

  functionId(name: string): number | undefined {
    return this.#functions.get(name);
  }

  /** Returns an enum's names by value, or undefined if the enum does not exist. */
  enumNames(name: string): Map<number, string> | undefined {
    const at = this.#named.get(name);
    if (at === undefined) return undefined;
    const entries = Array.from({ length: this.#count(at) }, (_, index) => at + TYPE_BYTES + 8 * index);
    return new Map(entries.map((entry) => [this.#u32(entry + 4), this.#name(entry)]));
  }

  /** Also searches anonymous structs and unions. */
  #findMember(at: number, name: string): { readonly offset: number; readonly type: number } | undefined {
    if (this.#kind(at) !== STRUCT && this.#kind(at) !== UNION) return undefined;
    for (let index = 0; index < this.#count(at); index++) {
      const member = at + TYPE_BYTES + MEMBER_BYTES * index;
      const offset = (this.#u32(member + 8) & 0xffffff) / 8;
      const type = this.#resolve(this.#u32(member + 4));
      if (this.#name(member) === name) return { offset, type };
      const inner = this.#u32(member) === 0 ? this.#findMember(type, name) : undefined;
      if (inner !== undefined) return { offset: offset + inner.offset, type: inner.type };
    }
    return undefined;
  }

  #resolve(id: number): number {
    const at = this.#positions[id] ?? 0;
    return ALIASES.includes(this.#kind(at)) ? this.#resolve(this.#u32(at + 8)) : at;
  }

  #kind(at: number): number {
    return (this.#u32(at + 4) >>> 24) & 0x7f;
  }

  #count(at: number): number {
    return this.#u32(at + 4) & 0xffffff;
  }

  #name(at: number): string {
    const start = this.#strings + this.#u32(at);
    return fromCString(this.#bytes.subarray(start, start + MAX_NAME_BYTES));
  }

  #u32(at: number): number {
    return this.#view.getUint32(at, true);
  }
}

/** Returns a number that tells most names apart. */
function outlineOf(firstByte: number, length: number): number {
  return length * 256 + firstByte;
}

function readOutline(bytes: Uint8Array, start: number): number {
  let end = start;
  while (bytes[end]) end++;
  return outlineOf(bytes[start] ?? 0, end - start);
}

function btfError(reason: string): NetError {
  return new NetError("unsupported", { tried: "read the kernel's type information (BTF)", reason });
}
