import type { Cancel } from "../../lib/clock.ts";
import { hasErrno, messageOf } from "../../lib/error.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { ConnectionsOptions } from "./connections.ts";
import { Controller, type ControllerOptions } from "./controller.ts";
import type { Datapath, FlowKernel } from "./kernel/datapath.ts";
import type { Symbols } from "./kernel/shortcut/symbols.ts";
import { detachAll, releaseLeftovers } from "./leftovers.ts";
import { type FlowCacheReport, reportStoppedShortcut, type ShortcutReport } from "./report.ts";
import type { ShortcutOptions } from "./shortcut/shortcut.ts";

/** The delay after an error, and between checks for an obstacle whose removal causes no notification. */
export const RETRY_MS = 30_000;
const IPSEC_CACHE_MS = 1000;
const IPSEC = "the host has IPsec policies";
const FOREIGN_TC = "another program has added a qdisc or a filter to the VXLAN link";

/**
 * The index of the VXLAN link, or the reason why there is nothing to cache. `waiting` leaves the programs of the
 * previous run attached, so that a restart drops no packet on kernels before 6.6.
 */
export type Target = { readonly tunnel: number } | { readonly suspended: string } | "off" | "waiting";

export interface FlowCacheOptions
  extends ConnectionsOptions,
    Omit<ShortcutOptions, "onSweep" | "onActivityChange" | "onError"> {
  readonly kernel: FlowKernel;
  readonly findTarget: () => Target;
  readonly wantsShortcut: () => boolean;
  /** Called with true before the first filter is added, and with false after the last one has been removed. */
  readonly setInstalled: (isInstalled: boolean) => void;
  readonly onStateChange: () => void;
}

interface Running {
  readonly tunnel: number;
  readonly symbols: Symbols | undefined;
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
  #mayBeAttached = true;
  #hasResumed = false;
  #trial: Promise<string | undefined> | undefined;
  /** The result of the shortcut's trial, or the reason for its failure. */
  #shortcutSupport: Symbols | string | undefined;
  #ipsecCheckedAt = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | undefined;
  #last: Promise<void> = Promise.resolve();
  #finalTarget: Target | undefined;

  constructor(options: FlowCacheOptions) {
    this.#options = options;
  }

  report(): FlowCacheReport {
    if (this.#running === undefined) return { ...this.#inactive, connections: 0 };
    const { isActive, connections, peers } = this.#running.controller;
    return { state: isActive ? "active" : "idle", connections, ...(peers > 0 && { peers }) };
  }

  reportShortcut(): ShortcutReport {
    const running = this.#running?.controller.shortcut;
    if (running !== undefined) return running;
    const [isWanted, { state, reason }] = [this.#options.wantsShortcut(), this.report()];
    if (!isWanted || state === "off") return reportStoppedShortcut(isWanted);
    const [support, none] = [this.#shortcutSupport, { networks: [], excluded: [] }];
    if (reason !== undefined) return { state, ...none, reason };
    if (typeof support === "string") return { state: "unsupported", ...none, reason: support };
    return { state: "idle", ...none };
  }

  revoke(): void {
    this.#running?.controller.revoke();
  }

  /** Follows a change of the target, and repairs the tunnel's filter. Calls run in sequence and never reject. */
  reconcile(): Promise<void> {
    this.#last = this.#last.then(async () => {
      const [before, shortcutBefore] = [this.report(), this.reportShortcut()];
      await this.#reconcile().catch((error: unknown) => {
        this.#inactive = { state: "failed", reason: messageOf(error) };
        this.#block(this.#inactive);
        return this.#close(false).catch(() => undefined);
      });
      if (!Bun.deepEquals(shortcutBefore, this.reportShortcut())) this.#options.onStateChange();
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
    if (typeof this.#shortcutSupport === "string") this.#shortcutSupport = undefined;
    this.#obstacle = undefined;
    return this.reconcile();
  }

  /** Releases all connections. Unless `detaches` is set, the programs stay attached but forward nothing. */
  async stop(detaches: boolean): Promise<void> {
    this.#finalTarget = detaches ? "off" : "waiting";
    this.#cancelRetry?.();
    await this.reconcile();
    await this.#trial;
    await this.#options.tracking.stop();
  }

  async #reconcile(): Promise<void> {
    const findTarget = (): Target => this.#finalTarget ?? this.#options.findTarget();
    const isUsable = (target: Target): target is { readonly tunnel: number } =>
      typeof target === "object" && "tunnel" in target && this.#obstacle === undefined;
    const wantsShortcut = this.#options.wantsShortcut();
    if (wantsShortcut && this.#shortcutSupport === undefined && isUsable(findTarget()))
      this.#shortcutSupport = await this.#options.kernel.prepareShortcut().catch(messageOf);
    const symbols = wantsShortcut && typeof this.#shortcutSupport === "object" ? this.#shortcutSupport : undefined;
    const [target, running] = [findTarget(), this.#running];
    const isSameKind = running === undefined || running.symbols === symbols;
    const isSame = isUsable(target) && isSameKind && running?.tunnel === target.tunnel;
    if (isSame && running.datapath.isAttached(target.tunnel, "tunnel")) return;
    this.#inactive = this.#describe(target);
    // Encryption and IPsec must apply at once.
    const handsOver = this.#obstacle === undefined && (typeof target === "string" || isUsable(target));
    await this.#close(isSameKind && (isUsable(target) || target === "waiting"), handsOver);
    if (isUsable(target) && !this.#open(target.tunnel, symbols)) await this.#close(false);
  }

  #describe(target: Target): Inactive {
    if (target === "off") return { state: "off" };
    if (target === "waiting") return { state: "idle" };
    return "suspended" in target
      ? { state: "suspended", reason: target.suspended }
      : (this.#obstacle ?? { state: "idle" });
  }

  async #close(staysAttached: boolean, handsOver = false): Promise<void> {
    const { kernel, tracking, clock, log, setInstalled } = this.#options;
    try {
      await this.#running?.controller.close(handsOver).catch((error: unknown) => {
        log.warn("flow cache not closed in order", { problem: messageOf(error) });
        this.#mayHaveLeftovers = true;
      });
      if (!this.#hasResumed) await runSliced(tracking.resume(), clock);
      this.#hasResumed = true;
      if (this.#mayHaveLeftovers) await runSliced(releaseLeftovers(kernel, tracking), clock);
      this.#mayHaveLeftovers = false;
      if (staysAttached || !this.#mayBeAttached) return;
      await runSliced(detachAll(kernel), clock);
      setInstalled(false);
      this.#mayBeAttached = false;
    } finally {
      // The report changes last, so that the state `off` means that nothing is left.
      const running = this.#running;
      this.#running = undefined;
      running?.datapath.close();
    }
  }

  /** Returns false if the programs cannot run on this tunnel. */
  #open(tunnel: number, symbols: Symbols | undefined): boolean {
    const { kernel, setInstalled } = this.#options;
    this.#mayBeAttached = true;
    setInstalled(true);
    let datapath: Datapath | undefined;
    try {
      datapath = kernel.open(symbols);
      if (datapath.attach(tunnel, "tunnel")) {
        const controller = this.#createController(datapath, symbols && tunnel);
        this.#running = { tunnel, symbols, datapath, controller };
        return true;
      }
      this.#inactive = { state: "suspended", reason: FOREIGN_TC };
    } catch (error) {
      this.#inactive = { state: hasErrno(error, "ENODEV") ? "failed" : "unsupported", reason: messageOf(error) };
    }
    datapath?.close();
    this.#block(this.#inactive);
    return false;
  }

  #createController(datapath: Datapath, shortcutTunnel: number | undefined): Controller {
    const options: ControllerOptions = {
      ...this.#options,
      mayAdmit: () => this.#mayAdmit(),
      onSweep: () => {
        this.#checkIpsec();
        void this.reconcile();
      },
      onActivityChange: this.#options.onStateChange,
      onError: (error) => this.#interrupt({ state: "failed", reason: messageOf(error) }),
    };
    return new Controller(datapath, options, shortcutTunnel);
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
    if (obstacle.state === "unsupported" || this.#finalTarget !== undefined) return;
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
