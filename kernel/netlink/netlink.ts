import { NetError } from "../../lib/error.ts";
import { fromCString } from "../../lib/formats/bytes.ts";
import { runSteps, type Steps } from "../../lib/scheduling/steps.ts";
import { errnoError, namedErrnoError } from "../system/errno.ts";
import { systemCall, trySystemCall } from "../system/ffi.ts";
import { HEADER_LENGTH, malformedReplyError, readAttributes, readU16, readU32 } from "./attribute.ts";

/** Netlink families (linux/netlink.h). */
export const NETLINK_ROUTE = 0;
export const NETLINK_NETFILTER = 12;
export const NETLINK_GENERIC = 16;

/** Flags of a request (linux/netlink.h). */
export const NLM_F_REQUEST = 0x1;
const NLM_F_ACK = 0x4;
export const NLM_F_REPLACE = 0x100;
export const NLM_F_EXCL = 0x200;
export const NLM_F_CREATE = 0x400;
export const NLM_F_APPEND = 0x800;
const NLM_F_DUMP = 0x300;

const NLM_F_DUMP_INTR = 0x10;
const NLM_F_CAPPED = 0x100;
const NLM_F_ACK_TLVS = 0x200;
const NLMSG_ERROR = 2;
const NLMSG_DONE = 3;
const NLMSGERR_ATTR_MSG = 1;

const AF_NETLINK = 16;
const SOCK_RAW = 3;
const SOCK_CLOEXEC = 0o2000000;
const SOL_SOCKET = 1;
const SO_RCVTIMEO = 20;
const SO_SNDBUFFORCE = 32;
const SO_RCVBUFFORCE = 33;
const SOL_NETLINK = 270;
const NETLINK_CAP_ACK = 10;
const NETLINK_EXT_ACK = 11;
const NETLINK_GET_STRICT_CHK = 12;
const MSG_DONTWAIT = 0x40;
const MSG_TRUNC = 0x20;
/** The request number and the layout of struct ifreq (linux/sockios.h, linux/if.h). */
const SIOCGIFNAME = 0x89_10;
const IFNAMSIZ = 16;
const IFREQ_LENGTH = 40;
const ENODEV = 19;
const EAGAIN = 11;
const ENOBUFS = 105;

/** Reply timeout. The kernel normally replies before send returns, unless a kernel lock is contended. */
const REPLY_TIMEOUT_S = 30;
/**
 * The receive buffer must hold the errors of an entire batch, because the kernel queues all of them before the first
 * error is read.
 */
const RECEIVE_BUFFER_BYTES = 4 << 20;
/**
 * The largest datagram to send with the default send buffer of about 200 KiB. The buffer is enlarged for larger
 * datagrams.
 */
const SEND_BYTES = 128 << 10;
/** Maximum messages per send, chosen so that the replies fit in the receive buffer even if every request fails. */
const BATCH_MESSAGES = 512;
const BATCH_BYTES = 64 << 10;
/** Maximum attempts to dump a table that keeps changing. */
const DUMP_TRIES = 10;

/** One received message. */
export interface Message {
  readonly type: number;
  readonly flags: number;
  readonly sequence: number;
  /** The bytes after nlmsghdr. This view of the receive buffer is valid only until the next receive. */
  readonly payload: Uint8Array;
}

/** Splits a datagram into messages. Throws a `kernel` NetError if a length is invalid. */
export function decodeMessages(bytes: Uint8Array): Message[] {
  const messages: Message[] = [];
  for (let offset = 0; offset + HEADER_LENGTH <= bytes.length;) {
    const length = readU32(bytes, offset);
    if (length < HEADER_LENGTH || offset + length > bytes.length) {
      throw malformedReplyError(`invalid message length ${length} at offset ${offset} of ${bytes.length} bytes`);
    }
    messages.push({
      type: readU16(bytes, offset + 4),
      flags: readU16(bytes, offset + 6),
      sequence: readU32(bytes, offset + 8),
      payload: bytes.subarray(offset + HEADER_LENGTH, offset + length),
    });
    offset += (length + 3) & ~3;
  }
  return messages;
}

/** Decodes NLMSG_ERROR into a positive errno (0 for an acknowledgment) and the extended ACK message, if any. */
export function decodeError(message: Message): ReplyStatus {
  const errno = -(readU32(message.payload) | 0);
  if ((message.flags & NLM_F_ACK_TLVS) === 0) return { errno, text: "" };
  const echoed = (message.flags & NLM_F_CAPPED) !== 0 ? HEADER_LENGTH : readU32(message.payload, 4);
  const text = readAttributes(message.payload, 4 + ((echoed + 3) & ~3)).get(NLMSGERR_ATTR_MSG);
  return { errno, text: text === undefined ? "" : fromCString(text) };
}

/** An encoded request with a description for error messages. */
export interface Request {
  readonly message: Uint8Array;
  readonly tried: () => string;
}

/** A netlink socket. It remains bound to the network namespace in which it was opened. */
export class Netlink {
  /** Large enough for any dump datagram. */
  private readonly buffer = new Uint8Array(32 << 10);
  private sequence = 1;
  /** Size of the largest datagram that fits in the send buffer. */
  private maxDatagramBytes = SEND_BYTES;

  private constructor(
    readonly descriptor: number,
    /** True if the kernel validates dump requests and applies their filters (Linux 4.20). */
    readonly isStrict: boolean,
  ) {}

  /** Returns the name of a link in the socket's namespace, or undefined if the link does not exist. */
  linkName(index: number): string | undefined {
    const request = new Uint8Array(IFREQ_LENGTH);
    new Int32Array(request.buffer, IFNAMSIZ, 1)[0] = index;
    const result = trySystemCall("ioctl", this.descriptor, SIOCGIFNAME, request);
    if (result === -ENODEV) return undefined;
    if (result < 0) throw errnoError(-result, { tried: `find the name of link ${index}` });
    return fromCString(request.subarray(0, IFNAMSIZ));
  }

  /** Opens a socket in the current namespace and subscribes to the multicast `groups` bit mask. */
  static open(family: number, groups = 0): Netlink {
    const descriptor = systemCall("open a netlink socket", "socket", AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, family);
    return Netlink.adopt(descriptor, family, groups);
  }

  /** Like {@link open}, for an existing socket. Takes ownership of the descriptor. */
  static adopt(descriptor: number, family: number, groups = 0): Netlink {
    // Older kernels reject these options. Their errors then have no text, and echo the whole request.
    enableOption(descriptor, NETLINK_EXT_ACK);
    enableOption(descriptor, NETLINK_CAP_ACK);
    const socket = new Netlink(
      descriptor,
      family === NETLINK_ROUTE && enableOption(descriptor, NETLINK_GET_STRICT_CHK),
    );
    trySystemCall(
      "setsockopt",
      descriptor,
      SOL_SOCKET,
      SO_RCVBUFFORCE,
      new Uint8Array(new Uint32Array([RECEIVE_BUFFER_BYTES]).buffer),
      4,
    );
    const timeout = new BigInt64Array([BigInt(REPLY_TIMEOUT_S), 0n]);
    trySystemCall("setsockopt", descriptor, SOL_SOCKET, SO_RCVTIMEO, new Uint8Array(timeout.buffer), 16);
    if (groups !== 0) {
      const address = new Uint8Array(12);
      new DataView(address.buffer).setUint16(0, AF_NETLINK, true);
      new DataView(address.buffer).setUint32(8, groups, true);
      systemCall("listen to netlink groups", "bind", descriptor, address, address.length);
    }
    return socket;
  }

  /**
   * Sends requests in batches and returns one entry per request: an error, or undefined on success. Only the last
   * request in a batch needs an acknowledgment, because the kernel always reports failures, in order. If replies are
   * lost, every request in that batch fails with ENOBUFS, although the kernel may have applied the request.
   */
  transact(requests: readonly Request[]): (Error | undefined)[] {
    const outcome = new Array<Error | undefined>(requests.length).fill(undefined);
    for (let start = 0; start < requests.length;) {
      const end = endOfBatch(requests, start);
      try {
        this.transactOnce(requests, start, end, outcome);
      } catch (error) {
        if (!(error instanceof NetError) || error.errno !== "ENOBUFS") throw error;
        this.drain();
        outcome.fill(error, start, end);
      }
      start = end;
    }
    return outcome;
  }

  /**
   * Sends requests as an atomic nf_tables transaction between `begin` and `end`. On failure, nothing changes and the
   * first error is thrown. NLM_F_ACK is set on the last request because older kernels do not acknowledge `end`.
   */
  transaction(requests: readonly Request[], [begin, end]: readonly [Uint8Array, Uint8Array]): void {
    const messages = requests.map(({ message }) => message);
    const last = messages.at(-1);
    if (last === undefined) return;
    new DataView(last.buffer, last.byteOffset).setUint16(6, readU16(last, 6) | NLM_F_ACK, true);
    const first = this.send([begin, ...messages, end], 0);
    let firstError: Error | undefined;
    this.receiveUntil(first, (message) => {
      if (message.type !== NLMSG_ERROR) return false;
      const { errno, text } = decodeError(message);
      const index = message.sequence - first - 1;
      // Errors for the whole batch, such as a failed commit, carry the sequence number of `begin`.
      const tried = requests[index]?.tried ?? (() => `commit ${requests.length} changes`);
      if (errno !== 0) firstError ??= errnoError(errno, { tried: tried(), reason: text });
      return index < 0 || index === requests.length - 1;
    });
    if (firstError !== undefined) throw firstError;
  }

  /** Sends a request that has a single reply and no acknowledgment. Throws if the kernel rejects it. */
  get<T>(request: Request, decode: (message: Message) => T): T {
    const sequence = this.send([request.message], NLM_F_REQUEST);
    for (;;) {
      for (const message of this.receive(sequence)) {
        if (message.sequence < sequence) continue;
        if (message.type !== NLMSG_ERROR) return decode(message);
        throwOnError(decodeError(message), request);
      }
    }
  }

  /**
   * Runs a dump and decodes each message, dropping undefined results. Retries if a concurrent change makes the dump
   * inconsistent (NLM_F_DUMP_INTR).
   */
  dump<T>(request: Request, decode: (message: Message) => T | undefined): T[] {
    return runSteps(this.dumpInSteps(request, decode));
  }

  /** Like {@link dump}, but yields after each datagram. Do not use the socket until the dump completes. */
  *dumpInSteps<T>(request: Request, decode: (message: Message) => T | undefined): Steps<T[]> {
    for (let attempt = 0; attempt < DUMP_TRIES; attempt++) {
      const dump = new Dump(request, this.send([request.message.slice()], NLM_F_REQUEST | NLM_F_DUMP), decode);
      const isLast = (message: Message): boolean => message.sequence >= dump.sequence && dump.take(message);
      while (!this.receive(dump.sequence).some(isLast)) yield;
      if (!dump.isInterrupted) return dump.values;
    }
    throw dumpInterruptedError(request);
  }

  /** Like {@link dump}, but runs the system calls on another thread. Do not use the socket until the dump completes. */
  async dumpAsync<T>(request: Request, decode: (message: Message) => T | undefined): Promise<T[]> {
    const { read, write } = await import("node:fs");
    const inThread = (tried: string, call: (done: (error: Error | null, bytes: number) => void) => void) =>
      new Promise<number>((resolve, reject) => {
        call((error, bytes) => (error === null ? resolve(bytes) : reject(systemError(error, tried))));
      });
    const { descriptor, buffer } = this;
    for (let attempt = 0; attempt < DUMP_TRIES; attempt++) {
      const { datagram, first } = this.buildDatagram([request.message.slice()], NLM_F_REQUEST | NLM_F_DUMP);
      const dump = new Dump(request, first, decode);
      await inThread("send a netlink request", (done) => write(descriptor, datagram, 0, datagram.length, null, done));
      for (let isDone = false; !isDone;) {
        const length = await inThread("read a netlink reply", (done) =>
          read(descriptor, buffer, 0, buffer.length, null, done),
        );
        isDone = decodeMessages(buffer.subarray(0, length)).some((message) => dump.take(message));
      }
      if (!dump.isInterrupted) return dump.values;
    }
    throw dumpInterruptedError(request);
  }

  /**
   * Sends a final request from another thread, and closes the socket when that send returns. Blocks only until a
   * notification satisfies `confirms` or the reply arrives. Throws if the kernel rejects the request.
   */
  finishWith(request: Request, confirms: (message: Message) => boolean): void {
    const { write } = require("node:fs") as typeof import("node:fs");
    const { datagram } = this.buildDatagram([request.message], NLM_F_ACK);
    write(this.descriptor, datagram, 0, datagram.length, null, () => this.close());
    this.receiveUntil(0, (message) => {
      if (message.type !== NLMSG_ERROR) return confirms(message);
      throwOnError(decodeError(message), request);
      return true;
    });
  }

  /**
   * Consumes queued notifications. Returns true if any notification satisfies `isRelevant` or the receive buffer
   * overflowed.
   */
  drain(isRelevant: (message: Message) => boolean = () => true): boolean {
    for (let hasChanges = false; ;) {
      const length = trySystemCall("recvfrom", this.descriptor, this.buffer, this.buffer.length, MSG_DONTWAIT, null);
      if (length === -EAGAIN) return hasChanges;
      if (length < 0 && length !== -ENOBUFS) throw errnoError(-length, { tried: "read netlink notifications" });
      hasChanges ||= length < 0 || decodeMessages(this.buffer.subarray(0, length)).some(isRelevant);
    }
  }

  /** Passes up to `maxDatagrams` queued notifications to `visit`. Returns false if any were lost or remain queued. */
  readQueued(maxDatagrams: number, visit: (message: Message) => void): boolean {
    let isComplete = true;
    for (let count = 0; count < maxDatagrams; count++) {
      const length = trySystemCall("recvfrom", this.descriptor, this.buffer, this.buffer.length, MSG_DONTWAIT, null);
      if (length === -EAGAIN) return isComplete;
      if (length === -ENOBUFS) isComplete = false;
      else if (length < 0) throw errnoError(-length, { tried: "read netlink notifications" });
      else for (const message of decodeMessages(this.buffer.subarray(0, length))) visit(message);
    }
    return false;
  }

  close(): void {
    trySystemCall("close", this.descriptor);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Closes the socket on another thread. After an nftables change, closing waits for an RCU grace period. */
  closeAsync(): Promise<void> {
    const { close } = require("node:fs") as typeof import("node:fs");
    return new Promise((resolve) => close(this.descriptor, () => resolve()));
  }

  /** Numbers and sends the messages, adding `flags` to the last message. Returns the first sequence number. */
  private send(messages: readonly Uint8Array[], flags: number): number {
    const { datagram, first } = this.buildDatagram(messages, flags);
    if (datagram.length > this.maxDatagramBytes) this.growSendBuffer(datagram.length);
    systemCall("send a netlink request", "sendto", this.descriptor, datagram, datagram.length, 0, null);
    return first;
  }

  private buildDatagram(
    messages: readonly Uint8Array[],
    flags: number,
  ): { readonly datagram: Uint8Array; first: number } {
    const first = this.sequence;
    const single = messages[0];
    const datagram = messages.length === 1 && single !== undefined ? single : concatMessages(messages);
    const view = new DataView(datagram.buffer, datagram.byteOffset, datagram.length);
    let last = 0;
    for (let offset = 0; offset < datagram.length; offset += (view.getUint32(offset, true) + 3) & ~3) {
      view.setUint32(offset + 8, this.sequence++, true);
      last = offset;
    }
    view.setUint16(last + 6, view.getUint16(last + 6, true) | flags, true);
    return { datagram, first };
  }

  /** Grows the send buffer. The kernel doubles the requested size to allow for overhead. */
  private growSendBuffer(bytes: number): void {
    const size = new Uint8Array(new Uint32Array([bytes]).buffer);
    systemCall("enlarge a netlink send buffer", "setsockopt", this.descriptor, SOL_SOCKET, SO_SNDBUFFORCE, size, 4);
    this.maxDatagramBytes = bytes;
  }

  private transactOnce(requests: readonly Request[], start: number, end: number, outcome: (Error | undefined)[]): void {
    const first = this.send(
      requests.slice(start, end).map((request) => request.message),
      NLM_F_ACK,
    );
    this.receiveUntil(first, (message) => {
      const index = start + message.sequence - first;
      const request = requests[index];
      if (message.type !== NLMSG_ERROR || index >= end || request === undefined) return false;
      const { errno, text } = decodeError(message);
      if (errno !== 0) outcome[index] = errnoError(errno, { tried: request.tried(), reason: text });
      return index === end - 1;
    });
  }

  /** Passes replies to `isLast` until it returns true. Skips replies to abandoned requests older than `sequence`. */
  private receiveUntil(sequence: number, isLast: (message: Message) => boolean): void {
    for (;;) {
      for (const message of this.receive(sequence)) {
        if (message.sequence >= sequence && isLast(message)) return;
      }
    }
  }

  private receive(sequence: number): Message[] {
    const length = trySystemCall("recvfrom", this.descriptor, this.buffer, this.buffer.length, MSG_TRUNC, null);
    if (length === -EAGAIN) {
      throw new NetError("timeout", {
        tried: `receive the reply to netlink request ${sequence}`,
        reason: `timed out after ${REPLY_TIMEOUT_S} s`,
      });
    }
    if (length < 0) throw errnoError(-length, { tried: "read a netlink reply" });
    if (length > this.buffer.length) throw malformedReplyError(`the datagram is too large (${length} bytes)`);
    return decodeMessages(this.buffer.subarray(0, length));
  }
}

function enableOption(descriptor: number, name: number): boolean {
  return trySystemCall("setsockopt", descriptor, SOL_NETLINK, name, Uint8Array.of(1, 0, 0, 0), 4) === 0;
}

/** Collects the results of a dump. Even an interrupted dump is read to its end, to leave the socket empty. */
class Dump<T> {
  readonly values: T[] = [];
  isInterrupted = false;

  constructor(
    private readonly request: Request,
    readonly sequence: number,
    private readonly decode: (message: Message) => T | undefined,
  ) {}

  /** Consumes a message and returns true if the dump is complete. Throws if the kernel reports an error. */
  take(message: Message): boolean {
    if (message.sequence < this.sequence) return false;
    this.isInterrupted ||= (message.flags & NLM_F_DUMP_INTR) !== 0;
    if (message.type === NLMSG_DONE || message.type === NLMSG_ERROR) {
      throwOnError(decodeDone(message), this.request);
      return true;
    }
    const value = this.decode(message);
    if (value !== undefined) this.values.push(value);
    return false;
  }
}

function dumpInterruptedError(request: Request): NetError {
  return new NetError("busy", {
    tried: request.tried(),
    reason: `the table changed during each of ${DUMP_TRIES} dump attempts`,
    remedy: "retry when the table changes less often",
  });
}

/** Converts a node:fs error to a NetError. */
function systemError(error: Error, tried: string): NetError {
  return namedErrnoError((error as NodeJS.ErrnoException).code ?? error.message, { tried });
}

interface ReplyStatus {
  readonly errno: number;
  readonly text: string;
}

function throwOnError({ errno, text }: ReplyStatus, request: Request): void {
  if (errno !== 0) throw errnoError(errno, { tried: request.tried(), reason: text });
}

/** NLMSG_DONE carries a status like NLMSG_ERROR, but its attributes directly follow the errno. */
function decodeDone(message: Message): ReplyStatus {
  if (message.payload.length < 4) return { errno: 0, text: "" };
  if (message.type === NLMSG_ERROR) return decodeError(message);
  const errno = -(readU32(message.payload) | 0);
  if ((message.flags & NLM_F_ACK_TLVS) === 0) return { errno, text: "" };
  const text = readAttributes(message.payload, 4).get(NLMSGERR_ATTR_MSG);
  return { errno, text: text === undefined ? "" : fromCString(text) };
}

/** Returns the exclusive end index of the batch that begins at `start`. */
function endOfBatch(requests: readonly Request[], start: number): number {
  let end = start;
  let bytes = 0;
  for (let next = requests[end]; next !== undefined && end - start < BATCH_MESSAGES; next = requests[++end]) {
    bytes += next.message.length;
    if (bytes > BATCH_BYTES && end > start) break;
  }
  return end;
}

function concatMessages(messages: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(messages.reduce((sum, message) => sum + ((message.length + 3) & ~3), 0));
  let offset = 0;
  for (const message of messages) {
    bytes.set(message, offset);
    offset += (message.length + 3) & ~3;
  }
  return bytes;
}
