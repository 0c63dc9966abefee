import { DatagramBatch } from "../../kernel/sockets/datagram.ts";
import { DatagramPoll } from "../../kernel/sockets/datagram-poll.ts";
import { clearWakeSignal } from "../../kernel/system/wake-signal.ts";
import { systemClock } from "../../lib/clock.ts";
import { LARGE_BYTES, RateLimit } from "../rate.ts";
import { CONTROL, IDLE, MAX_WAITING, POLL_TAG } from "./layout.ts";
import { QueryRing } from "./query-ring.ts";
import { Responder } from "./responder.ts";
import { RestrictedClients } from "./restricted.ts";

/** The startup message for a worker. */
export interface WorkerStart {
  readonly memory: SharedArrayBuffer;
  /** Memory of the {@link RestrictedClients}. */
  readonly restrictedMemory: SharedArrayBuffer;
  /** Zero-based worker index. */
  readonly worker: number;
  readonly recursion: boolean;
  /** Memory of the two {@link QueryRing}s to the main thread. A flood on one kind of socket cannot fill the other. */
  readonly nodeQueryMemory: SharedArrayBuffer;
  readonly containerQueryMemory: SharedArrayBuffer;
  /** The sockets, and a signal that the main thread raises after a stop request or a new checkpoint. */
  readonly pollSet: number;
}

/** Notifies the main thread that queries are queued, or that the worker has stopped or passed a checkpoint. */
export type WorkerEvent = "deferred" | "ended" | number;

const NO_SOCKET = -1;
const MAX_READY_SOCKETS = 64;
const BATCH = 64;
/** Maximum query size. Legitimate queries are much shorter, and longer ones are dropped. */
const SLOT_BYTES = 2048;
/**
 * After a batch larger than this, the worker pauses briefly so that more queries accumulate and their replies can be
 * sent together. Clients with this many queries in flight gain more from throughput than they lose in latency.
 */
const PAUSE_THRESHOLD = 16;
const PAUSE_MICROSECONDS = 20;

declare const self: Worker;

self.onmessage = ({ data }: MessageEvent<WorkerStart>) => {
  new QueryWorker(data).serve();
  notifyMainThread("ended");
};

/**
 * Serves queries on a dedicated thread with blocking reads. The loop must not allocate: the garbage collector counts
 * the shared table toward this thread's heap, so it would not run until the garbage had grown larger than the table.
 */
class QueryWorker {
  readonly #control: Int32Array;
  readonly #worker: number;
  readonly #responder: Responder;
  readonly #restricted: RestrictedClients;
  readonly #nodeQueries: QueryRing;
  readonly #containerQueries: QueryRing;
  readonly #batch = new DatagramBatch(BATCH, SLOT_BYTES);
  readonly #poll: DatagramPoll;
  readonly #rateLimit = new RateLimit(crypto.getRandomValues(new Int32Array(1))[0] ?? 0);
  #shouldPause = false;
  /** The node's socket from which the last batch came, unless that batch was empty. */
  #busySocket = NO_SOCKET;
  #checkpoint = 0;

  constructor(start: WorkerStart) {
    const { memory, worker, recursion, nodeQueryMemory, containerQueryMemory, pollSet } = start;
    this.#restricted = new RestrictedClients(start.restrictedMemory);
    this.#control = new Int32Array(memory);
    this.#worker = worker;
    this.#responder = new Responder(memory, recursion);
    this.#nodeQueries = new QueryRing(nodeQueryMemory);
    this.#containerQueries = new QueryRing(containerQueryMemory);
    this.#poll = new DatagramPoll(pollSet, MAX_READY_SOCKETS);
  }

  serve(): void {
    while (Atomics.load(this.#control, CONTROL.stop) === 0) {
      this.#reportCheckpoint();
      // While queries arrive on the only socket, a blocking receive saves the poll call.
      if (this.#busySocket !== NO_SOCKET && Atomics.load(this.#control, CONTROL.sockets + this.#worker) === 1)
        this.#answerBatch(this.#busySocket, false, true);
      else this.#answerReady(this.#poll.wait());
      if (this.#shouldPause) this.#poll.sleep(PAUSE_MICROSECONDS);
      this.#shouldPause = false;
    }
    // The sockets no longer receive queries. Answer the ones already queued.
    while (this.#answerReady(this.#poll.wait(0)));
  }

  /** From here on, the worker uses no socket that left the poll set before the main thread set the checkpoint. */
  #reportCheckpoint(): void {
    const checkpoint = Atomics.load(this.#control, CONTROL.checkpoints + this.#worker);
    if (checkpoint === this.#checkpoint) return;
    this.#checkpoint = checkpoint;
    this.#busySocket = NO_SOCKET;
    notifyMainThread(checkpoint);
  }

  /** Answers one batch from each readable socket. Returns true if there was a query. */
  #answerReady(ready: number): boolean {
    let received = 0;
    for (let index = 0; index < ready; index++) {
      const fd = this.#poll.fdAt(index);
      const tag = this.#poll.tagAt(index);
      if (tag === POLL_TAG.wakeSignal) clearWakeSignal(fd);
      else received += this.#answerBatch(fd, tag === POLL_TAG.container, false);
    }
    return received > 0;
  }

  /** Returns the number of queries received. */
  #answerBatch(fd: number, isContainer: boolean, wait: boolean): number {
    const batch = this.#batch;
    const received = batch.receive(fd, wait);
    let hasDeferred = false;
    this.#busySocket = received > 0 && !isContainer ? fd : NO_SOCKET;
    Atomics.store(this.#control, CONTROL.workers + this.#worker, Atomics.load(this.#control, CONTROL.epoch));
    for (let index = 0; index < received; index++) {
      const reply = isContainer ? this.#respondInContainer(fd, index) : this.#respond(index);
      if (reply > 0) batch.reply(index, reply);
      else if (batch.lengthOf(index) > 0)
        hasDeferred = (isContainer ? this.#deferContainerQuery(fd, index) : this.#deferQuery(fd, index)) || hasDeferred;
    }
    Atomics.store(this.#control, CONTROL.workers + this.#worker, IDLE);
    if (batch.nextReply > 0) {
      const messages = batch.send(fd);
      // Pausing does not help if the batch was full or if each reply went to a different client.
      if (received > PAUSE_THRESHOLD && received < BATCH && messages * 1.25 <= received) this.#shouldPause = true;
      Atomics.add(this.#control, CONTROL.answered + this.#worker, batch.nextReply);
    }
    const ring = isContainer ? this.#containerQueries : this.#nodeQueries;
    if (hasDeferred && ring.requestWakeup()) notifyMainThread("deferred");
    return received;
  }

  /** Writes the reply to the next output slot. Returns its length, or 0 to defer to the main thread. */
  #respond(index: number): number {
    const { input, output, sources, nextReply } = this.#batch;
    if (this.#restricted.hasSource(sources, this.#batch.sourceOffset(index))) return 0;
    const out = this.#batch.offsetOf(nextReply);
    const reply = this.#responder.respond(input, this.#batch.offsetOf(index), this.#batch.lengthOf(index), output, out);
    if (reply <= LARGE_BYTES) return reply;
    const allowed = this.#rateLimit.allows(sources, this.#batch.sourceOffset(index), systemClock.monotonic());
    return allowed ? reply : this.#responder.truncate(output, out);
  }

  /** Only the container can reach its socket, so replies need no rate limit. */
  #respondInContainer(fd: number, index: number): number {
    const batch = this.#batch;
    const at = batch.offsetOf(index);
    const out = batch.offsetOf(batch.nextReply);
    const hasZones = !this.#restricted.hasSocket(fd);
    return this.#responder.respondInContainer(fd, batch.input, at, batch.lengthOf(index), batch.output, out, hasZones);
  }

  /** Queues a query for the main thread. If the queue is full, drops the query and returns false. */
  #deferQuery(fd: number, index: number): boolean {
    const control = this.#control;
    if (Atomics.load(control, CONTROL.waiting) >= MAX_WAITING) return false;
    Atomics.add(control, CONTROL.waiting, 1);
    if (this.#enqueue(this.#nodeQueries, fd, index)) return true;
    Atomics.sub(control, CONTROL.waiting, 1);
    return false;
  }

  /** Like `#deferQuery`, but a flood drops only the queries of the container that sends it. */
  #deferContainerQuery(fd: number, index: number): boolean {
    const ring = this.#containerQueries;
    return ring.claim(fd, this.#batch.lengthOf(index)) && this.#enqueue(ring, fd, index);
  }

  #enqueue(ring: QueryRing, fd: number, index: number): boolean {
    const batch = this.#batch;
    const at = batch.offsetOf(index);
    return ring.put(fd, batch.input, at, batch.lengthOf(index), batch.sources, batch.sourceOffset(index));
  }
}

function notifyMainThread(event: WorkerEvent): void {
  self.postMessage(event);
}
