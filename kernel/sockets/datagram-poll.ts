import { bufferAddress, systemCall, trySystemCall } from "../system/ffi.ts";
import { asBytes } from "./message-header.ts";

const EPOLL_CLOEXEC = 0o2000000;
const EPOLL_CTL = { add: 1, delete: 2 } as const;
const EPOLLIN = 1;
/** Size of struct epoll_event in 32-bit words. Only x86-64 packs it. The last two words are the caller's data. */
const EVENT_WORDS = process.arch === "x64" ? 3 : 4;
/** The timeout -1 as an unsigned argument. */
const NO_TIMEOUT = 0xffffffff;
/** Size of the kernel's sigset_t. No signal mask is passed. */
const SIGSET_BYTES = 8;

/** Opens an epoll(7) set. One thread can change it while another waits. The caller closes the descriptor. */
export function openPollSet(): number {
  return systemCall("open an epoll set", "epoll_create1", EPOLL_CLOEXEC);
}

/** {@link DatagramPoll} reports the descriptor together with `tag`. */
export function addToPollSet(set: number, fd: number, tag: number): void {
  const event = new Int32Array(EVENT_WORDS);
  event[0] = EPOLLIN;
  event.set([fd, tag], EVENT_WORDS - 2);
  systemCall("add a socket to an epoll set", "epoll_ctl", set, EPOLL_CTL.add, fd, asBytes(event));
}

/** A wait that has already ended in another thread may still report the descriptor. */
export function removeFromPollSet(set: number, fd: number): void {
  trySystemCall("epoll_ctl", set, EPOLL_CTL.delete, fd, null);
}

/** Waits for datagrams on the sockets of a poll set, at a cost that does not depend on the number of idle sockets. */
export class DatagramPoll {
  readonly #set: number;
  readonly #events: Int32Array;
  readonly #eventsAt: number;
  /** struct timespec, with 64-bit seconds and nanoseconds. The kernel overwrites it with the remaining time. */
  readonly #timeout = new Int32Array(4);
  readonly #timeoutAt = bufferAddress(asBytes(this.#timeout));

  /** If more than `maxReady` sockets are readable, consecutive waits report them in turn. */
  constructor(set: number, maxReady: number) {
    this.#set = set;
    this.#events = new Int32Array(maxReady * EVENT_WORDS);
    this.#eventsAt = bufferAddress(asBytes(this.#events));
  }

  /** Waits until a socket has a datagram or an error. Returns the number of such sockets, or 0 after a timeout. */
  wait(milliseconds = NO_TIMEOUT): number {
    const maxReady = this.#events.length / EVENT_WORDS;
    return Math.max(0, trySystemCall("epoll_pwait", this.#set, this.#eventsAt, maxReady, milliseconds, null));
  }

  /** Returns the descriptor of a socket that the last wait has counted. */
  fdAt(index: number): number {
    return this.#events[(index + 1) * EVENT_WORDS - 2] ?? -1;
  }

  tagAt(index: number): number {
    return this.#events[(index + 1) * EVENT_WORDS - 1] ?? -1;
  }

  /** Sleeps without watching the sockets. The kernel adds 50 µs of timer slack (PR_SET_TIMERSLACK, prctl(2)). */
  sleep(microseconds: number): void {
    this.#timeout.fill(0);
    this.#timeout[2] = microseconds * 1000;
    trySystemCall("ppoll", null, 0, this.#timeoutAt, null, SIGSET_BYTES);
  }
}
