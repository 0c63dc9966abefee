import { bufferAddress, trySystemCall } from "./ffi.ts";
import {
  asBytes,
  CONTROL,
  CONTROL_LENGTH,
  IOV,
  IOV_COUNT,
  IOVEC_WORDS,
  MMSGHDR_WORDS,
  setPointer,
} from "./message-header.ts";
import { MSG } from "./socket.ts";

/** Size of a struct cmsghdr with a struct timespec, in 32-bit words. */
const CONTROL_WORDS = 16;

/** Reads packets with their arrival times from a socket that has SO_TIMESTAMPNS. */
export class TimestampedReader {
  /** The start of the last packet. */
  readonly packet: Uint8Array;
  readonly #control = new Uint32Array(CONTROL_WORDS);
  readonly #vector = new Uint32Array(IOVEC_WORDS);
  readonly #header = new Uint32Array(MMSGHDR_WORDS);

  constructor(bytes: number) {
    // Without an explicit ArrayBuffer, the runtime moves a small array when a subarray is created.
    this.packet = new Uint8Array(new ArrayBuffer(bytes));
    setPointer(this.#vector, 0, bufferAddress(this.packet));
    this.#vector[2] = bytes;
    setPointer(this.#header, IOV, bufferAddress(asBytes(this.#vector)));
    this.#header[IOV_COUNT] = 1;
    setPointer(this.#header, CONTROL, bufferAddress(asBytes(this.#control)));
  }

  /** The arrival time of the last packet, in fractional Unix milliseconds. */
  get at(): number {
    // The struct timespec follows the 16-byte struct cmsghdr.
    const view = new DataView(this.#control.buffer);
    return Number(view.getBigInt64(16, true)) * 1000 + Number(view.getBigInt64(24, true)) / 1e6;
  }

  /** Returns false if no packet is queued. */
  read(fd: number): boolean {
    this.#header[CONTROL_LENGTH] = this.#control.byteLength;
    return trySystemCall("recvmmsg", fd, asBytes(this.#header), 1, MSG.DONTWAIT, null) === 1;
  }
}
