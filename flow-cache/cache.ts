import type { Cancel } from "../lib/clock.ts";
import { hasErrno, messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { runSliced } from "../lib/time-slice.ts";
import type { ConnectionsOptions } from "./connections.ts";
import { Controller } from "./controller.ts";
import type { Datapath, FlowKernel } from "./kernel/datapath.ts";
import { removeLeftovers } from "./leftovers.ts";
import type { FlowCacheReport } from "./report.ts";

/** The delay after an error, and between checks for an obstacle whose removal causes no notification. */
export const RETRY_MS = 30_000;
const IPSEC_CACHE_MS = 1000;
const IPSEC = "the host has IPsec policies";
const FOREIGN_TC = "another program has added a qdisc or a filter to the VXLAN link";

/** The index of the VXLAN link, or the reason why there is nothing to cache. `off` removes everything. */
export type Target = { readonly tunnel: number } | { readonly suspended: string } | "off";

export interface FlowCacheOptions extends ConnectionsOptions {
  readonly kernel: FlowKernel;
  readonly log: Log;
  readonly findTarget: () => Target;
  readonly hasIpsec: () => boolean;
  /** Called with true before the first filter is added, and with false after the last one has been removed. */
  readonly setInstalled: (isInstalled: boolean) => void;
  readonly onStateChange: () => void;
}

interface Running {
  readonly tunnel: number;
  readonly datapath: Datapath;
  readonly controller: Controller;
}

type Inactive = Omit<FlowCacheReport, "connections">;

/** Runs a controller whenever the host allows it. Any problem leaves the traffic on the kernel's path. */
export class FlowCache {
  readonly #options: FlowCacheOptions;
  #running: Running | undefined;
  #inactive: Inactive = { state: "off" };
  /** Prevents a start: an `unsupported` state until the next reload, and any other until the retry. */
  #obstacle: Inactive | undefined;
  #mayHaveLeftovers = true;
  #trial: Promise<string | undefined> | undefined;
  #ipsecCheckedAt = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | undefined;
  #last: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(options: FlowCacheOptions) {
    this.#options = options;
  }

  report(): FlowCacheReport {
    const connections = this.#running?.controller.connections;
    if (connections === undefined) return { ...this.#inactive, connections: 0 };
    return { state: connections > 0 ? "active" : "idle", connections };
  }

  revoke(): void {
    this.#running?.controller.revoke();
  }

  /** Follows a change of the target, and repairs the tunnel's filter. Calls run in sequence and never reject. */
  reconcile(): Promise<void> {
    this.#last = this.#last.then(async () => {
      const before = this.report();
      await this.#reconcile().catch((error: unknown) => {
        this.#inactive = { state: "failed", reason: messageOf(error) };
        this.#block(this.#inactive);
        return this.#close().catch(() => undefined);
      });
      const { state, reason } = this.report();
      if (state === before.state && reason === before.reason) return;
      this.#options.log[state === "failed" ? "warn" : "info"]("flow cache changed", {
        state,
        ...(reason && { reason }),
      });
      this.#options.onStateChange();
    });
    return this.#last;
  }

  /** Like {@link reconcile}, but also tries again after a failed trial or an error. */
  reload(): Promise<void> {
    if (this.#obstacle?.state === "unsupported") this.#trial = undefined;
    this.#obstacle = undefined;
    return this.reconcile();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRetry?.();
    await this.reconcile();
    await this.#trial;
    this.#options.tracking.stop();
  }

  async #reconcile(): Promise<void> {
    const target = this.#isStopped ? "off" : this.#options.findTarget();
    const tunnel = target !== "off" && "tunnel" in target && this.#obstacle === undefined ? target.tunnel : undefined;
    if (tunnel !== undefined && this.#running?.tunnel === tunnel && this.#isIntact(this.#running)) return;
    if (target === "off") this.#inactive = { state: "off" };
    else if ("suspended" in target) this.#inactive = { state: "suspended", reason: target.suspended };
    else this.#inactive = this.#obstacle ?? { state: "idle" };
    await this.#close();
    if (tunnel !== undefined) this.#open(tunnel);
  }

  #isIntact({ datapath, tunnel }: Running): boolean {
    return datapath.isAttached(tunnel, "tunnel");
  }

  async #close(): Promise<void> {
    const { kernel, tracking, clock, setInstalled } = this.#options;
    const running = this.#running;
    if (running === undefined && !this.#mayHaveLeftovers) return;
    if (running !== undefined) {
      try {
        await running.controller.close();
        running.datapath.detach(running.tunnel);
      } catch (error) {
        this.#options.log.warn("flow cache not closed in order", { problem: messageOf(error) });
        this.#mayHaveLeftovers = true;
      } finally {
        this.#running = undefined;
        running.datapath.close();
      }
    }
    if (this.#mayHaveLeftovers) await runSliced(removeLeftovers(kernel, tracking), clock);
    this.#mayHaveLeftovers = false;
    setInstalled(false);
  }

  #open(tunnel: number): void {
    const { kernel, setInstalled } = this.#options;
    setInstalled(true);
    let datapath: Datapath | undefined;
    try {
      datapath = kernel.open();
      if (datapath.attach(tunnel, "tunnel")) {
        this.#running = { tunnel, datapath, controller: this.#createController(datapath) };
        return;
      }
      this.#inactive = { state: "suspended", reason: FOREIGN_TC };
    } catch (error) {
      this.#inactive = { state: hasErrno(error, "ENODEV") ? "failed" : "unsupported", reason: messageOf(error) };
    }
    datapath?.close();
    this.#block(this.#inactive);
    // A failed attachment can leave a qdisc behind.
    kernel.detach(tunnel);
    setInstalled(false);
  }

  #createController(datapath: Datapath): Controller {
    return new Controller(datapath, {
      ...this.#options,
      mayAdmit: () => this.#mayAdmit(),
      onSweep: () => {
        this.#checkIpsec();
        void this.reconcile();
      },
      onActivityChange: this.#options.onStateChange,
      onError: (error) => this.#interrupt({ state: "failed", reason: messageOf(error) }),
    });
  }

  async #mayAdmit(): Promise<boolean> {
    this.#checkIpsec();
    if (this.#obstacle !== undefined) return false;
    this.#trial ??= this.#options.kernel.trial().catch(messageOf);
    const reason = await this.#trial;
    if (reason !== undefined) this.#interrupt({ state: "unsupported", reason });
    return reason === undefined;
  }

  #checkIpsec(): void {
    const now = this.#options.clock.monotonic();
    if (now - this.#ipsecCheckedAt < IPSEC_CACHE_MS) return;
    if (this.#options.hasIpsec()) this.#interrupt({ state: "suspended", reason: IPSEC });
    else this.#ipsecCheckedAt = now;
  }

  #interrupt(obstacle: Inactive): void {
    this.#block(obstacle);
    void this.reconcile();
  }

  #block(obstacle: Inactive): void {
    this.#obstacle = obstacle;
    this.#cancelRetry?.();
    if (obstacle.state === "unsupported" || this.#isStopped) return;
    this.#cancelRetry = this.#options.clock.schedule(RETRY_MS, () => this.#retry());
  }

  #retry(): void {
    const obstacle = this.#obstacle;
    try {
      if (obstacle?.reason === IPSEC && this.#options.findTarget() !== "off" && this.#options.hasIpsec()) {
        this.#block(obstacle);
        return;
      }
    } catch {
      // The next candidate repeats the check and reports its error.
    }
    this.#obstacle = undefined;
    void this.reconcile();
  }
}
