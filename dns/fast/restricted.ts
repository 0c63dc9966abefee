import { ipBytes, type Prefix } from "../../lib/address.ts";

const MAX_RANGES = 1024;
/** A higher descriptor counts as restricted. */
const MAX_SOCKETS = 1 << 16;
/** A range is stored as its address size, its prefix length and its address. */
const RANGE_BYTES = 18;
const RANGES_AT = 4;
const SOCKETS_AT = RANGES_AT + MAX_RANGES * RANGE_BYTES;
/** In place of the number of ranges, makes every source restricted. */
const ALL = -1;
const AF_INET = 2;

/**
 * Tells the workers which clients may be confined to an internal network, so that they leave those clients' queries to
 * the main thread. Only the main thread writes. The readers do not allocate.
 */
export class RestrictedClients {
  readonly memory: SharedArrayBuffer;
  readonly #count: Int32Array;
  readonly #bytes: Uint8Array;

  constructor(memory = new SharedArrayBuffer(SOCKETS_AT + MAX_SOCKETS)) {
    this.memory = memory;
    this.#count = new Int32Array(memory, 0, 1);
    this.#bytes = new Uint8Array(memory);
  }

  setRanges(ranges: readonly Prefix[]): void {
    Atomics.store(this.#count, 0, ALL);
    if (ranges.length > MAX_RANGES) return;
    for (const [index, { ip, length }] of ranges.entries()) {
      const address = ipBytes(ip);
      this.#bytes.set([address.length, length, ...address], RANGES_AT + index * RANGE_BYTES);
    }
    Atomics.store(this.#count, 0, ranges.length);
  }

  setSocket(fd: number, isRestricted: boolean): void {
    if (fd < MAX_SOCKETS) Atomics.store(this.#bytes, SOCKETS_AT + fd, Number(isRestricted));
  }

  hasSocket(fd: number): boolean {
    return this.#bytes[SOCKETS_AT + fd] !== 0;
  }

  /** Tests the struct sockaddr at offset `at`. */
  hasSource(source: Uint8Array, at: number): boolean {
    const count = Atomics.load(this.#count, 0);
    if (count <= 0) return count === ALL;
    const isIpv4 = source[at] === AF_INET;
    const isMapped = !isIpv4 && isMappedIpv4(source, at + 8);
    const size = isIpv4 || isMapped ? 4 : 16;
    const from = at + (isIpv4 ? 4 : isMapped ? 20 : 8);
    for (let range = RANGES_AT; range < RANGES_AT + count * RANGE_BYTES; range += RANGE_BYTES)
      if (this.#bytes[range] === size && this.#contains(range, source, from)) return true;
    return false;
  }

  #contains(range: number, source: Uint8Array, from: number): boolean {
    const length = this.#bytes[range + 1] ?? 0;
    for (let bit = 0; bit < length; bit += 8) {
      const difference = (this.#bytes[range + 2 + (bit >> 3)] ?? 0) ^ (source[from + (bit >> 3)] ?? 0);
      if (difference >> Math.max(0, bit + 8 - length) !== 0) return false;
    }
    return true;
  }
}

function isMappedIpv4(address: Uint8Array, from: number): boolean {
  for (let index = from; index < from + 10; index++) if (address[index] !== 0) return false;
  return address[from + 10] === 0xff && address[from + 11] === 0xff;
}
