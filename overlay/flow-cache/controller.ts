import type { Cancel } from "../../lib/clock.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { Connections, type ConnectionsOptions, DEADLINE_MS } from "./connections.ts";
import type { Datapath, FlowEvent } from "./kernel/datapath.ts";
import { Links } from "./links.ts";
import type { ShortcutReport } from "./report.ts";
import { Shortcut, type ShortcutOptions } from "./shortcut/shortcut.ts";

export const SWEEP_INTERVAL_MS = 2000;
const MAX_BATCH = 512;
/**
 * The pause after a batch has a fixed part and a part for each event. The agent therefore handles at most 4,000
 * admissions or 500 rejections per second. The programs drop further reports and repeat them later.
 */
const PAUSE_MS = { batch: 20, useful: 0.25, useless: 2 } as const;

export interface ControllerOptions extends ConnectionsOptions, ShortcutOptions {
  /** Called before each batch of candidates. If it resolves to false, they are dropped. */
  readonly mayAdmit: () => Promise<boolean>;
  /** Called before each sweep. */
  readonly onSweep: () => void;
  /** Called when the first connection is added or the last one is released, and when the shortcut's report changes. */
  readonly onActivityChange: () => void;
  /** The controller must be closed after this call. */
  readonly onError: (error: unknown) => void;
}

/** Handles the events of one data path, and sweeps it. Has no timer while there is nothing to sweep. */
export class Controller {
  readonly #datapath: Datapath;
  readonly #options: ControllerOptions;
  readonly #links: Links;
  readonly #connections: Connections;
  readonly #shortcut: Shortcut | undefined;
  #cancelSweeps: Cancel | undefined;
  #cancelPause: Cancel | undefined;
  #isSweeping = false;
  #wasActive = false;
  #isClosed = false;

  /** `shortcutTunnel` is the index of the VXLAN link if the shortcut is to run. */
  constructor(datapath: Datapath, options: ControllerOptions, shortcutTunnel?: number) {
    this.#datapath = datapath;
    this.#options = options;
    this.#links = new Links(datapath, options.clock);
    this.#connections = new Connections(datapath, this.#links, options);
    if (shortcutTunnel !== undefined) this.#shortcut = new Shortcut(datapath, shortcutTunnel, this.#links, options);
    void this.#handleBatch();
  }

  get connections(): number {
    return this.#connections.size;
  }

  get peers(): number {
    return this.#shortcut?.peers ?? 0;
  }

  get shortcut(): ShortcutReport | undefined {
    return this.#shortcut?.report();
  }

  get isActive(): boolean {
    return this.connections + this.peers > 0;
  }

  /** Makes the next packet of every cached connection and peer pass through the kernel. Never throws. */
  revoke(): void {
    if ((!this.isActive && this.#shortcut === undefined) || this.#isClosed) return;
    try {
      this.#datapath.revoke();
      this.#options.totals.revocations++;
      this.#shortcut?.followChange();
    } catch (error) {
      this.#options.onError(error);
    }
  }

  /**
   * Stops caching at once, and releases all connections. With `handsOver`, the shortcut's connections continue until
   * conntrack has them. The programs stay attached.
   */
  async close(handsOver: boolean): Promise<void> {
    this.#isClosed = true;
    this.#cancelSweeps?.();
    this.#cancelPause?.();
    if (this.isActive) {
      this.#datapath.renew(0);
      this.#datapath.revoke();
    }
    await this.#shortcut?.close(handsOver);
    await runSliced(this.#connections.releaseAll(), this.#options.clock);
  }

  async #handleBatch(): Promise<void> {
    const { clock, mayAdmit } = this.#options;
    try {
      await this.#datapath.waitForEvents();
      if (this.#isClosed) return;
      const events = this.#datapath.takeEvents(MAX_BATCH);
      const admits = events.some(({ kind }) => kind !== "ended") && (await mayAdmit());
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
      await this.#run(this.#sweepInSteps());
    } catch (error) {
      if (!this.#isClosed) this.#options.onError(error);
    } finally {
      this.#isSweeping = false;
    }
  }

  *#sweepInSteps(): Generator<void> {
    this.#datapath.renew(DEADLINE_MS);
    const broken = this.#links.findBroken();
    yield* this.#connections.sweep(broken);
    for (const link of broken) this.#links.detach(link);
    this.#links.detachIdle();
  }

  /** Runs the steps in time slices. Abandons them and returns undefined once the controller is closed. */
  async #run<T>(steps: Iterator<void, T>): Promise<T | undefined> {
    const next = () => (this.#isClosed ? ({ done: true, value: undefined } as const) : steps.next());
    const result = await runSliced<T | undefined>({ next }, this.#options.clock);
    if (this.#isClosed) return undefined;
    this.#followActivity();
    return result;
  }

  #followActivity(): void {
    const { clock, onActivityChange } = this.#options;
    const isActive = this.connections > 0;
    if (isActive || this.#links.hasIdle)
      this.#cancelSweeps ??= startTimer(clock, "sweep", SWEEP_INTERVAL_MS, () => this.#sweep());
    else {
      this.#cancelSweeps?.();
      this.#cancelSweeps = undefined;
    }
    if (isActive === this.#wasActive) return;
    this.#wasActive = isActive;
    onActivityChange();
  }
}
