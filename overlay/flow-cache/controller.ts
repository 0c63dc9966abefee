import type { Cancel } from "../../lib/clock.ts";
import { every } from "../../lib/every.ts";
import { runSliced } from "../../lib/time-slice.ts";
import { Connections, type ConnectionsOptions } from "./connections.ts";
import type { Datapath, FlowEvent } from "./kernel/datapath.ts";

export const SWEEP_INTERVAL_MS = 2000;
const MAX_BATCH = 512;
/**
 * The pause after a batch has a fixed part and a part for each event. The agent therefore handles at most 4,000
 * admissions or 500 rejections per second. The programs drop further reports and repeat them later.
 */
const PAUSE_MS = { batch: 20, useful: 0.25, useless: 2 } as const;

export interface ControllerOptions extends ConnectionsOptions {
  /** Called before each batch of candidates. If it resolves to false, they are dropped. */
  readonly mayAdmit: () => Promise<boolean>;
  /** Called before each sweep. */
  readonly onSweep: () => void;
  /** Called when the first connection is added or the last one is released. */
  readonly onActivityChange: () => void;
  /** The controller must be closed after this call. */
  readonly onError: (error: unknown) => void;
}

/** Handles the events of one data path, and sweeps it. Has no timer while there is nothing to sweep. */
export class Controller {
  readonly #datapath: Datapath;
  readonly #options: ControllerOptions;
  readonly #connections: Connections;
  #cancelSweeps: Cancel | undefined;
  #cancelPause: Cancel | undefined;
  #isSweeping = false;
  #wasActive = false;
  #isClosed = false;

  constructor(datapath: Datapath, options: ControllerOptions) {
    this.#datapath = datapath;
    this.#options = options;
    this.#connections = new Connections(datapath, options);
    void this.#handleBatch();
  }

  get connections(): number {
    return this.#connections.size;
  }

  /** Makes the next packet of every cached connection pass through the kernel. Never throws. */
  revoke(): void {
    if (this.#connections.size === 0 || this.#isClosed) return;
    try {
      this.#datapath.revoke();
      this.#options.totals.revocations++;
    } catch (error) {
      this.#options.onError(error);
    }
  }

  /** Stops caching at once, and releases all connections. The programs stay attached. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelSweeps?.();
    this.#cancelPause?.();
    if (this.#connections.size > 0) {
      this.#datapath.renew(0);
      this.#datapath.revoke();
    }
    await runSliced(this.#connections.releaseAll(), this.#options.clock);
  }

  async #handleBatch(): Promise<void> {
    const { clock, mayAdmit } = this.#options;
    try {
      await this.#datapath.waitForEvents();
      if (this.#isClosed) return;
      const events = this.#datapath.takeEvents(MAX_BATCH);
      const admits = events.some(({ kind }) => kind === "candidate") && (await mayAdmit());
      const pauseMs = await this.#run(this.#handleEvents(events, admits));
      if (pauseMs !== undefined) this.#cancelPause = clock.schedule(pauseMs, () => void this.#handleBatch());
    } catch (error) {
      if (!this.#isClosed) this.#options.onError(error);
    }
  }

  /** Returns the pause before the next batch. */
  *#handleEvents(events: readonly FlowEvent[], admits: boolean): Generator<void, number> {
    let pauseMs: number = PAUSE_MS.batch;
    for (const event of events) {
      if (event.kind === "ended") this.#connections.end(event.id, event.reason);
      const isUseful = event.kind === "ended" || (admits && this.#connections.admit(event));
      pauseMs += isUseful ? PAUSE_MS.useful : PAUSE_MS.useless;
      yield;
    }
    return pauseMs;
  }

  async #sweep(): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    try {
      this.#options.onSweep();
      await this.#run(this.#connections.sweep());
    } catch (error) {
      if (!this.#isClosed) this.#options.onError(error);
    } finally {
      this.#isSweeping = false;
    }
  }

  /** Runs the steps in time slices. Abandons them and returns undefined once the controller is closed. */
  async #run<T>(steps: Iterator<void, T>): Promise<T | undefined> {
    const next = () => (this.#isClosed ? ({ done: true, value: undefined } as const) : steps.next());
    const result = await runSliced<T | undefined>({ next }, this.#options.clock);
    if (this.#isClosed) return undefined;
    this.#followConnections();
    return result;
  }

  #followConnections(): void {
    const { clock, onActivityChange } = this.#options;
    const isActive = this.#connections.size > 0;
    if (this.#connections.needsSweeps) this.#cancelSweeps ??= every(clock, SWEEP_INTERVAL_MS, () => void this.#sweep());
    else {
      this.#cancelSweeps?.();
      this.#cancelSweeps = undefined;
    }
    if (isActive === this.#wasActive) return;
    this.#wasActive = isActive;
    onActivityChange();
  }
}
