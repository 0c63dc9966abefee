/** A query that a worker passes to the main thread, which replies on the same socket. */
export interface DeferredQuery {
  readonly fd: number;
  readonly message: Uint8Array;
  /** The client's struct sockaddr. Trailing bytes are ignored. */
  readonly source: Uint8Array;
}

/** Ring size; must be a power of two. 256 KiB holds about 2,500 typical queries. */
const RING_WORDS = 1 << 16;
/** Header words: the write and read positions (in words, modulo 2^32), the wakeup flag and the drain count. */
const WRITE_POSITION = 0;
const READ_POSITION = 1;
const WAKEUP = 2;
const DRAINS = 3;
const RING = 16;
/** Size of struct sockaddr_in6, the larger address structure. */
const SOURCE_BYTES = 28;
/** Size of a query header: file descriptor, message length and source address. */
const HEAD_WORDS = 2 + SOURCE_BYTES / 4;
/** Replaces the file descriptor to indicate that the next query is at the start of the ring. */
const SKIP = -1;
/** The part of the ring that one socket can claim between two drains: about 300 typical queries. */
const SHARE_WORDS = RING_WORDS / 8;
/** Sockets whose descriptors are equal modulo this number have a common share. */
const SHARES = 1024;

/**
 * A single-producer, single-consumer ring in shared memory that carries queries from a worker to the main thread.
 * Calling postMessage per query would cost too many copies, events and allocations during a flood of unknown names.
 */
export class QueryRing {
  readonly memory: SharedArrayBuffer;
  readonly #words: Int32Array;
  readonly #bytes: Uint8Array;
  /** The words that each socket has claimed since drain number `#claimsSince`. Only the producer uses these fields. */
  readonly #claims = new Uint16Array(SHARES);
  #claimsSince = 0;

  /** Attaches to the ring in `memory`, which another thread created. By default, allocates a new ring. */
  constructor(memory = new SharedArrayBuffer((RING + RING_WORDS) * 4)) {
    this.memory = memory;
    this.#words = new Int32Array(memory);
    this.#bytes = new Uint8Array(memory);
  }

  /**
   * Enqueues `length` bytes of `input` from offset `at`, with the struct sockaddr at `sourceAt`. Returns false if the
   * ring is full. Does not allocate.
   */
  put(fd: number, input: Uint8Array, at: number, length: number, sources: Uint8Array, sourceAt: number): boolean {
    const words = this.#words;
    const written = words[WRITE_POSITION] ?? 0;
    const needed = countQueryWords(length);
    const position = written & (RING_WORDS - 1);
    const skipped = position + needed > RING_WORDS ? RING_WORDS - position : 0;
    if (((written - Atomics.load(words, READ_POSITION)) >>> 0) + skipped + needed > RING_WORDS) return false;
    if (skipped > 0) words[RING + position] = SKIP;
    const start = RING + ((position + skipped) & (RING_WORDS - 1));
    words[start] = fd;
    words[start + 1] = length;
    const bytes = this.#bytes;
    const to = (start + 2) * 4;
    const messageTo = (start + HEAD_WORDS) * 4;
    for (let index = 0; index < SOURCE_BYTES; index++) bytes[to + index] = sources[sourceAt + index] ?? 0;
    for (let index = 0; index < length; index++) bytes[messageTo + index] = input[at + index] ?? 0;
    Atomics.store(words, WRITE_POSITION, (written + skipped + needed) | 0);
    return true;
  }

  /** Counts a query toward its socket's share of the ring. Returns false if the share is used up. */
  claim(fd: number, length: number): boolean {
    const drains = Atomics.load(this.#words, DRAINS);
    if (drains !== this.#claimsSince) this.#claims.fill(0);
    this.#claimsSince = drains;
    const claimed = (this.#claims[fd % SHARES] ?? 0) + countQueryWords(length);
    if (claimed > SHARE_WORDS) return false;
    this.#claims[fd % SHARES] = claimed;
    return true;
  }

  /** Sets the wakeup flag. Returns true if it was clear, in which case the caller must wake the main thread. */
  requestWakeup(): boolean {
    return Atomics.exchange(this.#words, WAKEUP, 1) === 0;
  }

  /** Drains the ring. Queries that arrive in the meantime trigger another wakeup. */
  *take(): Generator<DeferredQuery> {
    const words = this.#words;
    Atomics.add(words, DRAINS, 1);
    Atomics.store(words, WAKEUP, 0);
    const end = Atomics.load(words, WRITE_POSITION);
    for (let taken = words[READ_POSITION] ?? 0; taken !== end;) {
      const position = taken & (RING_WORDS - 1);
      const start = RING + position;
      const fd = words[start] ?? SKIP;
      if (fd === SKIP) {
        taken = (taken + RING_WORDS - position) | 0;
        continue;
      }
      const length = words[start + 1] ?? 0;
      const source = this.#copy(start + 2, SOURCE_BYTES);
      const message = this.#copy(start + HEAD_WORDS, length);
      taken = (taken + countQueryWords(length)) | 0;
      Atomics.store(words, READ_POSITION, taken);
      yield { fd, message, source };
    }
  }

  /** Copies bytes out of shared memory, starting at a word offset. */
  #copy(word: number, length: number): Uint8Array {
    return new Uint8Array(this.#bytes.subarray(word * 4, word * 4 + length));
  }
}

/** Returns the number of ring words needed for a query of `length` bytes. */
function countQueryWords(length: number): number {
  return HEAD_WORDS + ((length + 3) >>> 2);
}
