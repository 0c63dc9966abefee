/**
 * Layout of the shared table: control words, followed by an arena of hash slots and entries. The main thread writes
 * entries and the workers read them. Offsets are in 32-bit words.
 */

/** The control words. */
export const CONTROL = {
  /** Workers exit when this is nonzero. */
  stop: 0,
  /** Slot array descriptor: `region << 5 | log2(slot count)`, with `region` in units of {@link REGION_WORDS}. */
  slots: 1,
  /** A counter that increases whenever a block is retired (unlinked from the table, but not yet safe to reuse). */
  epoch: 2,
  /** Number of queries waiting for the main thread to answer. */
  waiting: 3,
  /** The main thread's monotonic time in seconds, used to age cached responses. */
  seconds: 4,
  /** Slot array descriptors of the marks for existing names, and of all other marks. */
  nameMarks: 5,
  domainMarks: 6,
  /** A counter that is odd while the marks lag behind the zones. */
  marksVersion: 7,
  /** The number of sockets that each worker reads. */
  sockets: 64,
  /** For each worker, a counter that the worker reports back between two batches. */
  checkpoints: 128,
  /** The epoch in which each worker started its current batch, or {@link IDLE}. */
  workers: 2112,
  /** Queries answered by each worker, modulo 2^32. */
  answered: 2176,
} as const;

export const MAX_WORKERS = 64;
/** Maximum number of listen addresses. */
export const MAX_SOCKETS = 31;
/** The tags of the descriptors in a worker's poll set. */
export const POLL_TAG = { wakeSignal: 0, node: 1, container: 2 } as const;
export const IDLE = -1;
export const REGION_WORDS = 1024;
/** First word of the arena. */
export const ARENA = 4096;

/** A hash slot has two words. The first word is the key hash. The second is the entry offset, `EMPTY` or `REMOVED`. */
export const EMPTY = 0;
export const REMOVED = 1;

/**
 * The entry for a local name starts with three words:
 * 1. The name length and the entry flags.
 * 2. The numbers of A and AAAA records.
 * 3. The offset of the SOA record, which is stored as a length word followed by the record's bytes.
 *
 * The name, the A records and the AAAA records follow. Records are in wire format, with compression pointers to the
 * question.
 *
 * Two more kinds of entries have this format, and are distinguished by the number of bytes after the name. A zone has
 * {@link ZONE_TAIL_BYTES} zero bytes and only an SOA record. A short name has the descriptor of the container's socket
 * and no SOA record.
 */
export const ENTRY_WORDS = 3;
export const ZONE_TAIL_BYTES = 1;
export const CONTAINER_TAIL_BYTES = 4;
export const MAX_KEY_BYTES = 255 + CONTAINER_TAIL_BYTES;
export const NO_SOA = 0;
/** Entry flag: the name also has other record types, which the main thread serves. */
export const OTHER_TYPES = 0x10000;

/**
 * Entry flag for a cached upstream response. Such an entry starts with three words:
 * 1. The key length and this flag.
 * 2. The time at which the response arrived, in seconds.
 * 3. The lifetime and the hit count.
 *
 * The key (name, type and query flags), the {@link ANSWER} fields, the TTL offsets and the body follow.
 */
export const ANSWER_ENTRY = 0x20000;
/**
 * Number of low bits that hold the lifetime, in seconds, in the third word of a cached response. The high bits count
 * hits.
 */
export const LIFETIME_BITS = 17;
export const MAX_HITS = 0x7fff;
/** Size of the type and flags that follow the name in a cache key. */
export const KEY_TAIL_BYTES = 3;
/** Byte offsets of the 16-bit fields after a cache key: header flags, record counts, body length and TTL count. */
export const ANSWER = { flags: 0, answers: 2, authority: 4, additional: 6, body: 8, ttls: 10, bytes: 12 } as const;

/** Sizes of A and AAAA records with a compressed owner name. */
export const A_BYTES = 16;
export const AAAA_BYTES = 28;

/** The 32-bit FNV-1a offset basis and prime. */
export const FNV_OFFSET_BASIS = 0x811c9dc5 | 0;
export const FNV_PRIME = 0x01000193;

/** Maximum number of queries waiting for the main thread. Further queries are dropped. */
export const MAX_WAITING = 4096;

/** Timeout of a blocking receive, which is the maximum delay before a worker notices a stop request or a new socket. */
export const RECEIVE_TIMEOUT_MS = 100;

export function put16(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >> 8;
  bytes[offset + 1] = value & 0xff;
}

/** Writes the `bytes` bytes that follow the name in a key. */
export function putKeyTail(key: Uint8Array, nameBytes: number, tail: number, bytes: number): void {
  for (let index = 0; index < bytes; index++) key[nameBytes + index] = tail >>> (8 * index);
}

/**
 * Size of the workers' shared table, enough for 500,000 names. The main thread answers for names that do not fit. Only
 * used pages consume memory. However, the garbage collector counts the full size as part of the heap, so it runs less
 * often if the table is larger.
 */
export const TABLE_BYTES = 1 << 26;
