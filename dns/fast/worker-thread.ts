import { closeDatagram } from "../../kernel/sockets/datagram.ts";
import { addToPollSet, openPollSet, removeFromPollSet } from "../../kernel/sockets/datagram-poll.ts";
import { openWakeSignal, raiseWakeSignal } from "../../kernel/system/wake-signal.ts";
import { systemClock } from "../../lib/clock.ts";
import { CONTROL, IDLE, POLL_TAG } from "./layout.ts";
import { type DeferredQuery, QueryRing } from "./query-ring.ts";
import type { RestrictedClients } from "./restricted.ts";
import type { SharedTable } from "./table.ts";
import type { WorkerEvent, WorkerStart } from "./worker.ts";

/** Delay before a failed worker is restarted. */
const RESTART_MS = 100;

/**
 * The worker script, which the executable embeds under its source path. The path is absolute so that a file in the
 * working directory cannot shadow it.
 */
let workerUrl = import.meta.url.includes("/$bunfs/")
  ? "/$bunfs/root/dns/fast/worker.js"
  : new URL("./worker.ts", import.meta.url).href;

/** When running from source, loads the worker script into memory, because the DNS user may be unable to read it. */
export async function preloadWorker(): Promise<void> {
  if (Bun.isStandaloneExecutable) return;
  const { outputs } = await Bun.build({ entrypoints: [Bun.fileURLToPath(workerUrl)], target: "bun" });
  workerUrl = URL.createObjectURL(new Blob(outputs, { type: "text/javascript" }));
}

export interface ThreadOptions {
  readonly table: SharedTable;
  readonly restricted: RestrictedClients;
  /** Whether responses set the RA flag. */
  readonly recursion: boolean;
  /** Handles the queries on the node's sockets that the worker cannot answer. */
  readonly onDeferred: (query: DeferredQuery) => void;
  /** Called when the worker fails, before it is restarted. */
  readonly onFailure: (message: string) => void;
}

/** The main thread's side of one worker. It owns the worker's sockets, and restarts the thread if it fails. */
export class WorkerThread {
  readonly #options: ThreadOptions;
  readonly #index: number;
  readonly #control: Int32Array;
  readonly #pollSet = openPollSet();
  readonly #wakeSignal = openWakeSignal();
  /** The sockets that have not been released. A container's socket has its own query handler. */
  readonly #sockets = new Map<number, ((query: DeferredQuery) => void) | undefined>();
  /** The actions that wait for the worker to pass a checkpoint, oldest first. */
  readonly #checkpoints: { readonly checkpoint: number; readonly action: () => void }[] = [];
  readonly #ended = Promise.withResolvers<void>();
  #hasEnded = false;
  #thread: Worker;

  constructor(options: ThreadOptions, index: number) {
    this.#options = options;
    this.#index = index;
    this.#control = new Int32Array(options.table.memory);
    addToPollSet(this.#pollSet, this.#wakeSignal, POLL_TAG.wakeSignal);
    this.#thread = this.#start();
  }

  /** Takes ownership of a socket, even if this method throws. A container's socket needs `onContainerQuery`. */
  add(fd: number, onContainerQuery?: (query: DeferredQuery) => void): void {
    try {
      if (Atomics.load(this.#control, CONTROL.stop) !== 0) throw new Error("the DNS server has stopped");
      addToPollSet(this.#pollSet, fd, onContainerQuery === undefined ? POLL_TAG.node : POLL_TAG.container);
    } catch (error) {
      closeDatagram(fd);
      throw error;
    }
    this.#sockets.set(fd, onContainerQuery);
    Atomics.store(this.#control, CONTROL.sockets + this.#index, this.#sockets.size);
  }

  /** Returns true if the socket was added with this handler, and has not been released. */
  has(fd: number, onContainerQuery: (query: DeferredQuery) => void): boolean {
    return this.#sockets.get(fd) === onContainerQuery;
  }

  /**
   * Stops reading a socket, and closes it once neither the worker nor a queued query can refer to it. Any earlier, they
   * could reach another socket that has received the same descriptor.
   */
  release(fd: number): void {
    if (!this.#sockets.delete(fd)) return;
    removeFromPollSet(this.#pollSet, fd);
    this.afterBatch(() => closeDatagram(fd));
    Atomics.store(this.#control, CONTROL.sockets + this.#index, this.#sockets.size);
  }

  /** Runs `action` once the worker has answered or handed over all queries that it has read so far. */
  afterBatch(action: () => void): void {
    if (this.#hasEnded) {
      action();
      return;
    }
    const checkpoint = Atomics.add(this.#control, CONTROL.checkpoints + this.#index, 1) + 1;
    this.#checkpoints.push({ checkpoint, action });
    raiseWakeSignal(this.#wakeSignal);
  }

  /** Resolves when the worker has answered its last query. The caller must have set the stop request. */
  async end(): Promise<void> {
    // A container could keep the worker busy forever.
    for (const [fd, onContainerQuery] of this.#sockets) if (onContainerQuery !== undefined) this.release(fd);
    if (!this.#hasEnded) raiseWakeSignal(this.#wakeSignal);
    await this.#ended.promise;
    this.#thread.terminate();
  }

  /** Closes all descriptors. Call once, after `end`. */
  close(): void {
    for (const fd of this.#sockets.keys()) this.release(fd);
    for (const fd of [this.#pollSet, this.#wakeSignal]) closeDatagram(fd);
  }

  #start(): Worker {
    const { table, recursion, onDeferred, onFailure } = this.#options;
    // bun-ignore TS100082 scripts/compile.ts lists the script as an entry point.
    const thread = new Worker(workerUrl);
    const [nodeQueries, containerQueries] = [new QueryRing(), new QueryRing()];
    const drainRings = (): void => {
      for (const query of nodeQueries.take()) onDeferred(query);
      for (const query of containerQueries.take()) this.#sockets.get(query.fd)?.(query);
    };
    let problem = "the DNS worker thread exited";
    thread.addEventListener("message", ({ data }: MessageEvent<WorkerEvent>) => {
      drainRings();
      if (data === "ended") this.#finish();
      else if (data !== "deferred") this.#pass(data);
    });
    thread.addEventListener("error", ({ message }) => {
      problem = message;
    });
    thread.addEventListener("close", () => {
      drainRings();
      if (Atomics.load(this.#control, CONTROL.stop) !== 0) return this.#finish();
      onFailure(problem);
      // A dead worker must not block memory reclamation.
      Atomics.store(this.#control, CONTROL.workers + this.#index, IDLE);
      // The sockets keep receiving queries, which the replacement thread will answer.
      systemClock.schedule(RESTART_MS, () => {
        this.#thread = this.#start();
      });
    });
    const start: WorkerStart = {
      memory: table.memory,
      restrictedMemory: this.#options.restricted.memory,
      worker: this.#index,
      recursion,
      nodeQueryMemory: nodeQueries.memory,
      containerQueryMemory: containerQueries.memory,
      pollSet: this.#pollSet,
    };
    thread.postMessage(start);
    return thread;
  }

  #pass(passed: number): void {
    const count = this.#checkpoints.findLastIndex(({ checkpoint }) => checkpoint <= passed) + 1;
    for (const { action } of this.#checkpoints.splice(0, count)) action();
  }

  #finish(): void {
    this.#hasEnded = true;
    this.#pass(Number.POSITIVE_INFINITY);
    this.#ended.resolve();
  }
}
