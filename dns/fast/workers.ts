import {
  closeDatagram,
  hasQueuedDatagram,
  openDatagram,
  readLocalPort,
  retireDatagram,
  sendDatagram,
} from "../../kernel/sockets/datagram.ts";
import { setDiscarding, trySetOption } from "../../kernel/sockets/options.ts";
import { SO, SOL_SOCKET } from "../../kernel/sockets/socket.ts";
import { isPrivilegedPort } from "../../kernel/system/privileges.ts";
import type { Ip } from "../../lib/address.ts";
import { CONTROL, MAX_SOCKETS, RECEIVE_TIMEOUT_MS } from "./layout.ts";
import type { DeferredQuery } from "./query-ring.ts";
import { type ThreadOptions, WorkerThread } from "./worker-thread.ts";

/** Receive buffer size per socket. It absorbs bursts while a worker is busy. */
const RECEIVE_BYTES = 1 << 20;

/**
 * With SO_REUSEADDR, any user who may bind the port could take its queries. The option stays set only on a privileged
 * port, where `migrate` uses it to return the queries to the DC/OS daemon.
 */
export function openWorkerSocket(ip: Ip, port: number): number {
  const isPrivileged = isPrivilegedPort(port);
  const fd = openDatagram({ ip, port, receiveBytes: RECEIVE_BYTES, waitMs: RECEIVE_TIMEOUT_MS });
  if (!isPrivileged) trySetOption(fd, SOL_SOCKET, SO.REUSEADDR, 0);
  return fd;
}

export interface WorkersOptions extends ThreadOptions {
  /** Replaces {@link openWorkerSocket} in an unprivileged process. */
  readonly openSocket?: typeof openWorkerSocket | undefined;
  /** Number of workers, from 1 to 64. */
  readonly count: number;
}

/** A container's socket that a worker reads. Once it is closed, no function uses its descriptor. */
export interface AdoptedSocket {
  readonly isOpen: () => boolean;
  readonly hasQueued: () => boolean;
  /** If the container's firewall rejects the reply, the client times out, as with any lost datagram. */
  readonly send: (reply: Uint8Array, to: Uint8Array) => void;
  readonly setDiscarding: (isDiscarding: boolean) => void;
  /** See {@link WorkerThread.afterBatch}. */
  readonly afterBatch: (action: () => void) => void;
  readonly close: () => void;
}

/**
 * The UDP worker threads. Each thread has its own socket for each address, and the kernel distributes clients among the
 * sockets. A container has one socket, which one of the threads reads.
 */
export class Workers {
  readonly #options: WorkersOptions;
  readonly #control: Int32Array;
  readonly #threads: WorkerThread[];
  readonly #sockets: { readonly fd: number; readonly ip: Ip }[] = [];
  #adopted = 0;

  constructor(options: WorkersOptions) {
    this.#options = options;
    this.#control = new Int32Array(options.table.memory);
    this.#threads = Array.from({ length: options.count }, (_, index) => new WorkerThread(options, index));
  }

  /** Binds another address and returns the port. Port 0 lets the kernel choose. Throws a NetError if binding fails. */
  listen(ip: Ip, port: number): number {
    if (Atomics.load(this.#control, CONTROL.stop) !== 0) throw new Error("the DNS server has stopped");
    // Check before binding. A bound socket that no worker reads would take queries from the wildcard socket.
    if (this.#sockets.length >= MAX_SOCKETS * this.#options.count) {
      throw new Error(`the DNS server cannot listen on more than ${MAX_SOCKETS} addresses`);
    }
    const { openSocket = openWorkerSocket } = this.#options;
    const opened: number[] = [];
    try {
      for (let worker = 0; worker < this.#options.count; worker++) {
        const first = opened[0];
        const requestedPort = first === undefined ? port : readLocalPort(first);
        opened.push(openSocket(ip, requestedPort));
      }
    } catch (error) {
      for (const fd of opened) closeDatagram(fd);
      throw error;
    }
    this.#distribute(opened);
    this.#sockets.push(...opened.map((fd) => ({ fd, ip })));
    return readLocalPort(opened[0] ?? -1);
  }

  /** Takes ownership of a container's nonblocking socket, even if this method throws. */
  adopt(fd: number, onQuery: (query: DeferredQuery) => void): AdoptedSocket {
    const thread = this.#threads[this.#adopted++ % this.#threads.length];
    if (thread === undefined) {
      closeDatagram(fd);
      throw new Error("the DNS server has stopped");
    }
    // The handler identifies this socket among all that ever have its descriptor.
    const handler = (query: DeferredQuery): void => onQuery(query);
    thread.add(fd, handler);
    const isOpen = (): boolean => thread.has(fd, handler);
    return {
      isOpen,
      hasQueued: () => isOpen() && hasQueuedDatagram(fd),
      send(reply, to) {
        if (isOpen()) sendDatagram(fd, reply, to);
      },
      setDiscarding(isDiscarding) {
        if (isOpen()) setDiscarding(fd, isDiscarding);
      },
      afterBatch: (action) => thread.afterBatch(action),
      close() {
        if (isOpen()) thread.release(fd);
      },
    };
  }

  /** Marks one deferred query from the node's sockets as completed. */
  finished(): void {
    Atomics.sub(this.#control, CONTROL.waiting, 1);
  }

  /** Returns the total number of queries answered on the fast path. */
  answered(): number {
    const counts = this.#control.subarray(CONTROL.answered, CONTROL.answered + this.#options.count);
    return counts.reduce((sum, count) => sum + (count >>> 0), 0);
  }

  /** Returns the number of deferred queries still in progress. */
  waiting(): number {
    return Atomics.load(this.#control, CONTROL.waiting);
  }

  /**
   * Stops receiving, answers queued queries and terminates the threads. New queries go to other processes bound to the
   * same addresses.
   */
  async end(): Promise<void> {
    for (const { fd, ip } of this.#sockets.splice(0)) retireDatagram(fd, ip);
    Atomics.store(this.#control, CONTROL.stop, 1);
    await Promise.all(this.#threads.map((thread) => thread.end()));
  }

  /** Closes the sockets. Call after `end`. */
  close(): void {
    for (const thread of this.#threads.splice(0)) thread.close();
  }

  /** Gives each worker one of the sockets. If that fails for any worker, closes all of them and throws. */
  #distribute(fds: readonly number[]): void {
    for (const [worker, fd] of fds.entries()) {
      try {
        this.#threads[worker]?.add(fd);
      } catch (error) {
        for (const [earlier, added] of fds.slice(0, worker).entries()) this.#threads[earlier]?.release(added);
        for (const unused of fds.slice(worker + 1)) closeDatagram(unused);
        throw error;
      }
    }
  }
}
