import { formatIp, type Ip } from "../../lib/address.ts";
import { bufferAddress, systemCall, trySystemCall } from "../system/ffi.ts";
import {
  asBytes,
  FLAGS,
  IOV,
  IOV_COUNT,
  IOVEC_WORDS,
  LENGTH,
  MMSGHDR_WORDS,
  NAME,
  NAME_LENGTH,
  SOURCE_BYTES,
  setPointer,
} from "./message-header.ts";
import { bindSocket, openSocket, setOption, tryConnect } from "./options.ts";
import { ReplyBatch } from "./reply-batch.ts";
import { AF_INET, AF_INET6, IPPROTO, IPV6_V6ONLY, MSG, SO, SOCK, SOCKADDR_BYTES, SOL_SOCKET } from "./socket.ts";

export interface DatagramOptions {
  readonly ip: Ip;
  /** 0 lets the kernel choose. */
  readonly port: number;
  /** Receive buffer size. */
  readonly receiveBytes: number;
  /** Timeout of a blocking `receive`. */
  readonly waitMs: number;
}

/**
 * Binds a UDP socket with SO_REUSEPORT, so that several sockets can share the address. Returns the file descriptor or
 * throws a NetError with the errno name.
 */
export function openDatagram({ ip, port, receiveBytes, waitMs }: DatagramOptions): number {
  const tried = `listen on UDP ${formatIp(ip)} port ${port}`;
  const family = ip.family === 4 ? AF_INET : AF_INET6;
  return openSocket(tried, family, SOCK.DGRAM, 0, (fd) => {
    setOption(tried, fd, SOL_SOCKET, SO.REUSEADDR, 1);
    setOption(tried, fd, SOL_SOCKET, SO.REUSEPORT, 1);
    setOption(tried, fd, SOL_SOCKET, SO.RCVBUF, receiveBytes);
    setOption(tried, fd, SOL_SOCKET, SO.RCVTIMEO, asBytes(toTimeval(waitMs)));
    if (ip.family === 6) setOption(tried, fd, IPPROTO.IPV6, IPV6_V6ONLY, 1);
    bindSocket(tried, fd, ip, port);
  });
}

/**
 * Stops new datagrams from reaching a socket by connecting it to a peer that never sends. The other sockets on the
 * address then receive all new datagrams. This socket can still read its queue and reply, so closing it later loses no
 * datagram. `ip` is the socket's local address.
 */
export function retireDatagram(fd: number, ip: Ip): void {
  const isWildcard = ip.value === 0n;
  const peer = isWildcard ? { family: ip.family, value: LOOPBACK[ip.family] } : ip;
  tryConnect(fd, peer, SILENT_PORT);
}

/** 127.0.0.1 and ::1. */
const LOOPBACK = { 4: 0x7f000001n, 6: 1n } as const;
/** The port of a peer that never sends. Port 1 belongs to TCPMUX (RFC 1078), which is not used over UDP. */
const SILENT_PORT = 1;

export function closeDatagram(fd: number): void {
  trySystemCall("close", fd);
}

/** Returns true if a datagram waits to be read, and leaves it in the queue. */
export function hasQueuedDatagram(fd: number): boolean {
  return trySystemCall("recvfrom", fd, null, 0, MSG.PEEK | MSG.DONTWAIT, null) >= 0;
}

/** Returns a socket's local port. */
export function readLocalPort(fd: number): number {
  const address = new Uint8Array(SOCKADDR_BYTES);
  const length = new Uint8Array(Uint32Array.of(SOCKADDR_BYTES).buffer);
  systemCall("get a socket's local port", "getsockname", fd, address, length);
  return ((address[2] ?? 0) << 8) | (address[3] ?? 0);
}

/** Sends one datagram to a struct sockaddr, which may have trailing padding. Returns false if the kernel rejects it. */
export function sendDatagram(fd: number, message: Uint8Array, to: Uint8Array): boolean {
  return trySendDatagram(fd, message, to) >= 0;
}

/** Like {@link sendDatagram}, but returns a negative errno on failure. */
export function trySendDatagram(fd: number, message: Uint8Array, to: Uint8Array): number {
  sender ??= new DatagramSender();
  return sender.send(fd, message, to);
}

let sender: DatagramSender | undefined;

/**
 * Sends single datagrams. Uses sendmmsg, because sendto needs six arguments and the system call binding takes at most
 * five. Copies the message and address to permanent buffers, because the garbage collector cannot see pointers in C
 * structs and could free the originals.
 */
class DatagramSender {
  readonly #message = new Uint8Array(65_535);
  readonly #address = new Uint8Array(SOCKADDR_BYTES);
  readonly #vector = new Uint32Array(IOVEC_WORDS);
  readonly #header = new Uint32Array(MMSGHDR_WORDS);

  constructor() {
    setPointer(this.#vector, 0, bufferAddress(this.#message));
    setPointer(this.#header, NAME, bufferAddress(this.#address));
    setPointer(this.#header, IOV, bufferAddress(asBytes(this.#vector)));
    this.#header[IOV_COUNT] = 1;
  }

  /** Returns 1 on success or a negative errno. */
  send(fd: number, message: Uint8Array, to: Uint8Array): number {
    this.#message.set(message);
    this.#address.set(to);
    this.#vector[2] = message.length;
    this.#header[NAME_LENGTH] = to.length;
    return trySystemCall("sendmmsg", fd, asBytes(this.#header), 1, MSG.DONTWAIT);
  }
}

/** Returns the 4 or 16 address bytes of a sockaddr_in or sockaddr_in6, in network byte order. */
export function addressIn(source: Uint8Array): Uint8Array {
  return source[0] === AF_INET ? source.subarray(4, 8) : source.subarray(8, 24);
}

/**
 * Receives and answers datagrams in batches, with one recvmmsg(2) and one sendmmsg(2) call per batch. Each `receive`
 * overwrites the buffers.
 */
export class DatagramBatch {
  /** Received datagrams, one per slot. */
  readonly input: Uint8Array;
  readonly #count: number;
  readonly #slot: number;
  /** The senders' sockaddr structs, SOURCE_BYTES apart. */
  readonly sources: Uint8Array;
  readonly #received: Uint32Array;
  readonly #receivedAt: number;
  /** Number of headers that the kernel has modified and that must be reset. */
  #written: number;
  readonly #vectors: Uint32Array;
  readonly #replies: ReplyBatch;

  /** Allocates `count` slots of `slot` bytes each. */
  constructor(count: number, slot: number) {
    this.#count = count;
    this.#slot = slot;
    this.input = new Uint8Array(count * slot);
    this.sources = new Uint8Array(count * SOURCE_BYTES);
    this.#replies = new ReplyBatch(count, slot, this.sources);
    this.#received = new Uint32Array(count * MMSGHDR_WORDS);
    this.#receivedAt = bufferAddress(asBytes(this.#received));
    this.#written = count;
    this.#vectors = buildIovecs(this.input, count, slot);
    attachIovecs(this.#received, this.#vectors, count);
    const sourcesAt = bufferAddress(this.sources);
    for (let index = 0; index < count; index++) {
      setPointer(this.#received, index * MMSGHDR_WORDS + NAME, sourcesAt + index * SOURCE_BYTES);
    }
  }

  /** Reply buffer, with one reply per slot. */
  get output(): Uint8Array {
    return this.#replies.output;
  }

  /** Returns the number of datagrams received, or 0 if none is queued or the wait times out. */
  receive(fd: number, wait: boolean): number {
    for (let index = 0; index < this.#written; index++) {
      this.#received[index * MMSGHDR_WORDS + NAME_LENGTH] = SOCKADDR_BYTES;
    }
    this.#replies.clear();
    const flags = wait ? MSG.WAITFORONE : MSG.DONTWAIT;
    this.#written = Math.max(0, trySystemCall("recvmmsg", fd, this.#receivedAt, this.#count, flags, null));
    return this.#written;
  }

  /** Returns a datagram's length, or 0 if it did not fit in its slot. */
  lengthOf(index: number): number {
    const header = index * MMSGHDR_WORDS;
    return ((this.#received[header + FLAGS] ?? 0) & MSG.TRUNC) === 0 ? (this.#received[header + LENGTH] ?? 0) : 0;
  }

  /** Returns the offset of a slot in `input` or `output`. */
  offsetOf(index: number): number {
    return index * this.#slot;
  }

  /** Returns the offset of a datagram's sender in `sources`. */
  sourceOffset(index: number): number {
    return index * SOURCE_BYTES;
  }

  /** Index of the slot for the next reply. */
  get nextReply(): number {
    return this.#replies.next;
  }

  /** Queues the content of the next reply slot for the sender of datagram `index`. */
  reply(index: number, length: number): void {
    this.#replies.add(index, length);
  }

  /** Sends the queued replies. See {@link ReplyBatch.send}. */
  send(fd: number): number {
    return this.#replies.send(fd);
  }
}

function buildIovecs(buffer: Uint8Array, count: number, slot: number): Uint32Array {
  const vectors = new Uint32Array(count * IOVEC_WORDS);
  const base = bufferAddress(buffer);
  for (let index = 0; index < count; index++) {
    setPointer(vectors, index * IOVEC_WORDS, base + index * slot);
    vectors[index * IOVEC_WORDS + 2] = slot;
  }
  return vectors;
}

function attachIovecs(headers: Uint32Array, vectors: Uint32Array, count: number): void {
  const base = bufferAddress(asBytes(vectors));
  for (let index = 0; index < count; index++) {
    setPointer(headers, index * MMSGHDR_WORDS + IOV, base + index * IOVEC_WORDS * 4);
    headers[index * MMSGHDR_WORDS + IOV_COUNT] = 1;
  }
}

/** struct timeval. */
export function toTimeval(milliseconds: number): BigInt64Array {
  return new BigInt64Array([BigInt(Math.floor(milliseconds / 1000)), BigInt(milliseconds % 1000) * 1000n]);
}
