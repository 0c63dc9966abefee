import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import { isTracing } from "../../kernel/changes.ts";
import type { Tuple } from "../../kernel/conntrack/linux.ts";
import { hasXfrmPolicies } from "../../kernel/routing/xfrm-policy.ts";
import { equalData } from "../../lib/collections/equal-data.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import type { Steps } from "../../lib/scheduling/steps.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { Files } from "../../lib/storage/files.ts";
import { Datapath } from "./kernel/datapath.ts";
import { findRulesetSymbols } from "./kernel/ruleset-symbols.ts";
import { detachAll, releaseLeftovers } from "./leftovers.ts";
import type { FlowCacheReport, NetworksReport } from "./report.ts";
import { Session, type SessionOptions } from "./session.ts";
import { type Survey, Surveyor } from "./sites/survey.ts";

/** The interval at which the agent looks for new rules and containers, while it is active and at rest. */
const POLL_MS = [500, 1000] as const;
const MIN_GAP_MS = 100;
/** The interval of the checks for changes of traffic control, which the kernel does not announce. */
const REVIEW_MS = 10_000;
const RETRY_MS = 30_000;

export interface FlowCacheOptions extends SessionOptions {
  readonly files: Files;
  /** Without an overlay, the programs of the previous run stay attached, so that a restart drops no packet. */
  readonly readTarget: () => { readonly overlay: AppliedOverlay; readonly routesDirectly: boolean } | "off" | "waiting";
  /** Called with true before the first filter is added, and with false after the last one has been removed. */
  readonly setInstalled: (isInstalled: boolean) => void;
  readonly onStateChange: () => void;
}

type Inactive = Pick<FlowCacheReport, "state" | "reason">;

/** Runs a session whenever the host allows it. Any problem leaves the traffic on the kernel's path. */
export class FlowCache {
  readonly #options: FlowCacheOptions;
  readonly #surveyor: Surveyor;
  readonly #controller: Controller;
  #session: Session | undefined;
  #survey: Survey | undefined;
  #inactive: Inactive = { state: "idle" };
  /** In monotonic time. */
  #retryAt = 0;
  #reviewAt = 0;
  #mayHaveLeftovers = true;
  #mayBeAttached = true;
  #isAwaitingEvents = false;
  #reported: readonly [FlowCacheReport, NetworksReport] | undefined;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(options: FlowCacheOptions) {
    this.#options = options;
    this.#surveyor = new Surveyor(options.kernel, options.files);
    this.#controller = startController(options.clock, {
      name: "flows",
      run: () => this.reconcile(),
      pace: POLL_MS,
      minGapMs: MIN_GAP_MS,
    });
  }

  report(): FlowCacheReport {
    const { state, reason } = this.reportNetworks();
    const peers = this.#session?.peers.size ?? 0;
    return {
      state,
      connections: this.#session?.connections.size ?? 0,
      ...(peers > 0 && { peers }),
      ...(reason && { reason }),
    };
  }

  reportNetworks(): NetworksReport {
    const [session, sites = []] = [this.#session, this.#survey?.sites];
    if (session === undefined) return { ...this.#inactive, networks: [], excluded: [] };
    const networks = sites.flatMap(({ name, ports }) => (ports.some(({ index }) => session.has(index)) ? name : []));
    const excluded = sites.flatMap(({ name, obstacle }) =>
      obstacle === undefined ? [] : { network: name, reason: obstacle },
    );
    const state = networks.length > 0 ? "active" : excluded.length > 0 ? "suspended" : "idle";
    return { state, networks, excluded };
  }

  /** Follows a change of rules or routes by this process: the kernel must forward each leased connection again. */
  followChange(): void {
    const terms = this.#session?.datapath.terms;
    if (terms === undefined) return;
    terms.revoke();
    if (isTracing()) terms.pauseForTrace();
    this.#options.totals.revocations++;
    this.#controller.request();
  }

  /** Makes nftables judge the edges of these addresses again. By default, that is all edges. */
  async retire(addresses?: ReadonlySet<string>): Promise<void> {
    // An edge must not be learned again on terms that no longer apply.
    if (addresses === undefined) await this.reconcile();
    await this.#enqueue(() => this.#retire(addresses));
  }

  carries(tuple: Tuple): boolean {
    return this.#session?.carries(tuple) === true;
  }

  request(): void {
    this.#controller.request();
  }

  /** Also tries again after an error. */
  reload(): void {
    this.#retryAt = 0;
    this.#controller.requestUrgently();
  }

  /** Never rejects. */
  async reconcile(): Promise<void> {
    await this.#enqueue(() => this.#pass()).catch(() => undefined);
    const reported = [this.report(), this.reportNetworks()] as const;
    const [{ state, reason }, previous] = [reported[0], this.#reported];
    this.#reported = reported;
    if (state !== previous?.[0].state || reason !== previous[0].reason)
      this.#options.log[state === "failed" ? "warn" : "info"]("flow cache changed", {
        state,
        ...(reason && { reason }),
      });
    if (!equalData(reported, previous)) this.#options.onStateChange();
  }

  /** Returns all traffic to the kernel. Unless `detaches` is set, the programs stay attached but forward nothing. */
  async stop(detaches: boolean): Promise<void> {
    await this.#controller.stop();
    this.#retryAt = Number.POSITIVE_INFINITY;
    await this.#enqueue(() => this.#close({ state: detaches ? "off" : "idle" }, detaches)).catch(() => undefined);
    await this.#options.tracking.stop();
  }

  /** Runs one job at a time. After an error, it removes the programs, and rejects only if that fails too. */
  #enqueue(job: () => Steps<void>): Promise<void> {
    const { clock } = this.#options;
    const result = this.#queue
      .then(() => runSliced(job(), clock))
      .catch((error: unknown) => {
        this.#retryAt = Math.max(this.#retryAt, clock.monotonic() + RETRY_MS);
        this.#inactive = { state: "failed", reason: messageOf(error) };
        return runSliced(this.#close(this.#inactive, true), clock);
      });
    this.#queue = result.catch(() => undefined);
    return result;
  }

  *#retire(addresses: ReadonlySet<string> | undefined): Steps<void> {
    if (this.#session === undefined) yield* this.#releaseLeftovers();
    else yield* this.#session.retire(addresses);
  }

  *#pass(): Steps<void> {
    const { kernel, clock, readTarget } = this.#options;
    const [target, now] = [readTarget(), clock.monotonic()];
    if (target === "off") return yield* this.#close({ state: "off" }, true);
    if (now < this.#retryAt) return;
    if (target === "waiting") return yield* this.#close({ state: "idle" }, false);
    if (kernel.enter(hasXfrmPolicies))
      return yield* this.#close({ state: "suspended", reason: "the host has IPsec policies" }, true);
    if (now >= this.#reviewAt) {
      this.#reviewAt = now + REVIEW_MS;
      this.#surveyor.forget();
      this.#session?.review();
    }
    const survey = yield* this.#surveyor.survey(target.overlay, target.routesDirectly);
    if (survey === undefined) return this.#controller.request();
    if (this.#session === undefined) yield* this.#open(survey);
    yield* this.#session?.follow(target.overlay, survey) ?? [];
    this.#survey = survey;
    this.#awaitEvents();
  }

  /** A node without containers loads nothing. */
  *#open({ sites }: Survey): Steps<void> {
    const { kernel, files, setInstalled } = this.#options;
    yield* this.#close({ state: "idle" }, false);
    if (sites.length === 0) return;
    const symbols = yield* findRulesetSymbols(files);
    let datapath: Datapath;
    try {
      datapath = new Datapath(kernel, { symbols });
    } catch (error) {
      this.#retryAt = Number.POSITIVE_INFINITY;
      return yield* this.#close({ state: "unsupported", reason: messageOf(error) }, true);
    }
    this.#session = new Session(datapath, this.#options);
    this.#mayBeAttached = true;
    setInstalled(true);
  }

  *#close(inactive: Inactive, detaches: boolean): Steps<void> {
    const { kernel, log, setInstalled } = this.#options;
    const session = this.#session;
    try {
      yield* session?.release() ?? [];
    } catch (error) {
      log.warn("flow cache not closed in order", { problem: messageOf(error) });
      this.#mayHaveLeftovers = true;
    }
    this.#session = undefined;
    session?.datapath.close();
    try {
      yield* this.#releaseLeftovers();
    } finally {
      if (detaches && this.#mayBeAttached) {
        yield* detachAll(kernel);
        setInstalled(false);
        this.#mayBeAttached = false;
      }
    }
    // The report changes last, so that the state `off` means that nothing is left.
    this.#inactive = inactive;
  }

  *#releaseLeftovers(): Steps<void> {
    if (this.#mayHaveLeftovers) yield* releaseLeftovers(this.#options);
    this.#mayHaveLeftovers = false;
  }

  #awaitEvents(): void {
    if (this.#isAwaitingEvents || this.#session === undefined) return;
    this.#isAwaitingEvents = true;
    const wake = (): void => {
      this.#isAwaitingEvents = false;
      this.#controller.request();
    };
    this.#session.datapath.waitForEvents().then(wake, wake);
  }
}
