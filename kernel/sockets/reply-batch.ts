import { bufferAddress, trySystemCall } from "../system/ffi.ts";
import {
  asBytes,
  CONTROL,
  CONTROL_LENGTH,
  IOV,
  IOV_COUNT,
  IOVEC_WORDS,
  MMSGHDR_WORDS,
  NAME,
  NAME_LENGTH,
  SOURCE_BYTES,
  setPointer,
} from "./message-header.ts";
import { AF_INET, IPPROTO } from "./socket.ts";

const UDP_SEGMENT = 103;
/** Length and padded size of a control message with a 16-bit payload (cmsg(3)). */
const CONTROL_BYTES = 18;
const CONTROL_WORDS = 6;
/** Word offset of the segment size in the control message. */
const SEGMENT = 4;
/**
 * Maximum size of a reply that can be combined with other replies. Larger replies are sent individually, because
 * together they could exceed the maximum datagram size, and the kernel rejects segments that exceed the path MTU.
 */
const MAX_SEGMENT = 512;
const SOURCE_WORDS = SOURCE_BYTES / 4;
/** Size and multiplier of the hash table that groups replies without a linear search. */
const BUCKETS_LOG2 = 8;
const HASH_MULTIPLIER = 0x9e3779b1;
const NONE = -1;
/** Number of 32-bit words to compare in sockaddr_in and sockaddr_in6. */
const PEER_WORDS = { 4: 2, 6: 7 } as const;

/**
 * Kernels before 4.18 ignore the control message without an error, and would send the combined replies as one datagram.
 * Only the socket option reveals whether the kernel supports segmentation.
 */
function supportsSegmentation(fd: number): boolean {
  return trySystemCall("getsockopt", fd, IPPROTO.UDP, UDP_SEGMENT, new Uint8Array(4), Uint8Array.of(4, 0, 0, 0)) === 0;
}

/**
 * Sends replies with one sendmmsg(2) call. Replies with the same peer and length are combined into one message that the
 * kernel segments as late as possible (UDP_SEGMENT, udp(7), Linux 4.18). The combined replies traverse the network
 * stack only once, which saves most of their cost.
 */
export class ReplyBatch {
  /** Reply buffer, with one reply per slot. */
  readonly output: Uint8Array;
  readonly #outputAt: number;
  readonly #slot: number;
  readonly #sources: Uint32Array;
  readonly #sourcesAt: number;
  readonly #headers: Uint32Array;
  readonly #headersAt: number;
  readonly #vectors: Uint32Array;
  readonly #vectorsAt: number;
  readonly #controls: Uint32Array;
  readonly #controlsAt: number;
  /**
   * The next three arrays hold, for each reply, the peer's index in `sources`, the reply length and the index of its
   * message.
   */
  readonly #peer: Int32Array;
  readonly #length: Int32Array;
  readonly #message: Int32Array;
  /** The next three arrays hold, for each message, the first reply, the reply count and the next iovec to fill. */
  readonly #first: Int32Array;
  readonly #size: Int32Array;
  readonly #next: Int32Array;
  /** The index of the most recently started message in each hash bucket. */
  readonly #recent = new Int32Array(2 ** BUCKETS_LOG2);
  #replies = 0;
  /** Undefined until the first send. */
  #hasSegmentation: boolean | undefined;

  /** Allocates `count` slots of `slot` bytes each. `sources` holds sockaddr structs, SOURCE_BYTES apart. */
  constructor(count: number, slot: number, sources: Uint8Array) {
    this.output = new Uint8Array(count * slot);
    this.#outputAt = bufferAddress(this.output);
    this.#slot = slot;
    this.#sources = new Uint32Array(sources.buffer, sources.byteOffset, sources.length / 4);
    this.#sourcesAt = bufferAddress(sources);
    this.#headers = new Uint32Array(count * MMSGHDR_WORDS);
    this.#headersAt = bufferAddress(asBytes(this.#headers));
    this.#vectors = new Uint32Array(count * IOVEC_WORDS);
    this.#vectorsAt = bufferAddress(asBytes(this.#vectors));
    this.#controls = new Uint32Array(count * CONTROL_WORDS);
    this.#controlsAt = bufferAddress(asBytes(this.#controls));
    const numbers = () => new Int32Array(count);
    [this.#peer, this.#length, this.#message] = [numbers(), numbers(), numbers()];
    [this.#first, this.#size, this.#next] = [numbers(), numbers(), numbers()];
    for (let at = 0; at < this.#controls.length; at += CONTROL_WORDS)
      this.#controls.set([CONTROL_BYTES, 0, IPPROTO.UDP, UDP_SEGMENT], at);
  }

  /** Index of the slot for the next reply. */
  get next(): number {
    return this.#replies;
  }

  clear(): void {
    this.#replies = 0;
  }

  /** Queues the content of the next slot as a reply to `source`. */
  add(source: number, length: number): void {
    this.#peer[this.#replies] = source;
    this.#length[this.#replies] = length;
    this.#replies++;
  }

  /** Sends the queued replies, dropping any that the kernel rejects. Returns the number of combined messages. */
  send(fd: number): number {
    this.#hasSegmentation ??= supportsSegmentation(fd);
    const messages = this.#groupReplies();
    this.#write(messages);
    for (let done = 0; done < messages;) {
      const sent = this.#sendFrom(fd, done, messages);
      // Some paths, such as IPsec, do not support segmentation. Fall back to individual datagrams.
      if (sent < 1 && (this.#size[done] ?? 0) > 1) this.#sendSingly(fd, done);
      done += Math.max(1, sent);
    }
    return messages;
  }

  #sendFrom(fd: number, from: number, to: number): number {
    return trySystemCall("sendmmsg", fd, this.#headersAt + from * MMSGHDR_WORDS * 4, to - from, 0);
  }

  /** Groups replies into messages and returns the message count. */
  #groupReplies(): number {
    let messages = 0;
    this.#recent.fill(NONE);
    for (let reply = 0; reply < this.#replies; reply++) {
      const bucket = this.#bucketOf(reply);
      let message = this.#recent[bucket] ?? NONE;
      if (message === NONE || !this.#canCombine(reply, this.#first[message] ?? 0)) {
        message = messages++;
        this.#first[message] = reply;
        this.#size[message] = 0;
        this.#recent[bucket] = message;
      }
      this.#message[reply] = message;
      this.#size[message] = (this.#size[message] ?? 0) + 1;
    }
    return messages;
  }

  /** Hashes the peer's port and the reply length. */
  #bucketOf(reply: number): number {
    const port = (this.#sources[(this.#peer[reply] ?? 0) * SOURCE_WORDS] ?? 0) >>> 16;
    return Math.imul(port ^ ((this.#length[reply] ?? 0) << 16), HASH_MULTIPLIER) >>> (32 - BUCKETS_LOG2);
  }

  #canCombine(reply: number, first: number): boolean {
    const length = this.#length[reply] ?? 0;
    if (this.#hasSegmentation !== true || length > MAX_SEGMENT || length !== this.#length[first]) return false;
    return this.#isSamePeer(this.#peer[first] ?? 0, this.#peer[reply] ?? 0);
  }

  #isSamePeer(a: number, b: number): boolean {
    const sources = this.#sources;
    const from = a * SOURCE_WORDS;
    const to = b * SOURCE_WORDS;
    const words = ((sources[from] ?? 0) & 0xffff) === AF_INET ? PEER_WORDS[4] : PEER_WORDS[6];
    for (let word = 0; word < words; word++) if (sources[from + word] !== sources[to + word]) return false;
    return true;
  }

  #write(messages: number): void {
    let vector = 0;
    for (let message = 0; message < messages; message++) {
      const first = this.#first[message] ?? 0;
      const size = this.#size[message] ?? 0;
      this.#writeHeader(message, this.#peer[first] ?? 0, vector, size);
      if (size > 1) this.#writeControl(message, this.#length[first] ?? 0);
      this.#next[message] = vector;
      vector += size;
    }
    for (let reply = 0; reply < this.#replies; reply++) {
      const message = this.#message[reply] ?? 0;
      const at = this.#next[message] ?? 0;
      this.#next[message] = at + 1;
      setPointer(this.#vectors, at * IOVEC_WORDS, this.#outputAt + reply * this.#slot);
      this.#vectors[at * IOVEC_WORDS + 2] = this.#length[reply] ?? 0;
    }
  }

  #writeHeader(message: number, source: number, vector: number, size: number): void {
    const headers = this.#headers;
    const header = message * MMSGHDR_WORDS;
    const isIpv4 = ((this.#sources[source * SOURCE_WORDS] ?? 0) & 0xffff) === AF_INET;
    setPointer(headers, header + NAME, this.#sourcesAt + source * SOURCE_BYTES);
    headers[header + NAME_LENGTH] = isIpv4 ? 16 : 28;
    setPointer(headers, header + IOV, this.#vectorsAt + vector * IOVEC_WORDS * 4);
    headers[header + IOV_COUNT] = size;
    setPointer(headers, header + CONTROL, 0);
    headers[header + CONTROL_LENGTH] = 0;
  }

  #writeControl(message: number, length: number): void {
    this.#controls[message * CONTROL_WORDS + SEGMENT] = length;
    setPointer(this.#headers, message * MMSGHDR_WORDS + CONTROL, this.#controlsAt + message * CONTROL_WORDS * 4);
    this.#headers[message * MMSGHDR_WORDS + CONTROL_LENGTH] = CONTROL_WORDS * 4;
  }

  /** Sends a message's segments as separate datagrams, reusing its header. */
  #sendSingly(fd: number, message: number): void {
    const source = this.#peer[this.#first[message] ?? 0] ?? 0;
    const end = this.#next[message] ?? 0;
    for (let vector = end - (this.#size[message] ?? 0); vector < end; vector++) {
      this.#writeHeader(message, source, vector, 1);
      this.#sendFrom(fd, message, message + 1);
    }
  }
}
