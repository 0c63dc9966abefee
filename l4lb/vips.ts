import type { VipPools, VipSettings } from "../cluster/networks/vip-pools.ts";
import type { VipFact } from "../facts/fact.ts";
import type { FactView } from "../facts/view.ts";
import { equalIp, FAMILIES, type Ip, parseIp } from "../lib/address.ts";
import type { Cancel } from "../lib/clock.ts";
import { memoLast } from "../lib/collections/memo.ts";
import { messageOf } from "../lib/error.ts";
import { truncateList } from "../lib/log.ts";
import { createCheckInterval } from "../lib/scheduling/check-interval.ts";
import { type Controller, startController } from "../lib/scheduling/controller.ts";
import { Deferred } from "../lib/scheduling/deferred.ts";
import { ProblemRegistry } from "../lib/scheduling/problems.ts";
import { REST_MS } from "../lib/scheduling/rest.ts";
import { waitAtMost } from "../lib/scheduling/time-limit.ts";
import { runSliced } from "../lib/scheduling/time-slice.ts";
import { WAKE_UP_MS } from "../lib/scheduling/wake-ups.ts";
import type { Services } from "../lib/services.ts";
import { combineRejections, VipReconciler } from "./apply.ts";
import type { ChosenDataplane } from "./choose-dataplane.ts";
import { CounterCache } from "./counter-cache.ts";
import type { ServiceCounters } from "./dataplane.ts";
import type { LabelRules } from "./label-rules.ts";
import { newVipMetrics, type VipMetrics } from "./metric.ts";
import type { NameKey } from "./names.ts";
import { type ClaimUpdate, OwnClaims } from "./own-claims.ts";
import { equalServices } from "./plan.ts";
import { type PublishedName, PublishedNames } from "./published.ts";
import type { ServiceState, VipRepair, VipReport } from "./report.ts";
import { RetiredTables } from "./retired-tables.ts";
import type { VipRow } from "./row.ts";
import type { ServiceChange } from "./rows.ts";
import { type Service, serviceName } from "./service.ts";
import { VipTable, type VipTableOptions } from "./table.ts";
import { traceVip } from "./trace.ts";
import type { KernelView, VipTrace, VipTraceFacts, VipTraceQuery } from "./trace-types.ts";

/** How long to collect changes into one batch. */
const BATCH_DELAY_MS = 5;
/** A hung DNS process must not keep a dead backend in use for long. */
const DNS_WAIT_MS = 1000;
/** How many services the initial load creates before it may yield to the event loop. */
const SERVICES_PER_STEP = 256;
/** The interval for checking completion of the initial sync. Later checks share the agent's wake-ups. */
const STARTUP_TICK_MS = 250;
/**
 * The delay between drift checks, chosen to repair drift within 5 s. With very many services, the delay grows to
 * `IDLE_GAP_FACTOR` times the duration of an idle check, which limits checks to 1% of a CPU.
 */
const DRIFT_CHECK_MS = 2000;
const IDLE_GAP_FACTOR = 100;
const MIN_GAP_MS = 200;
const BACKOFF_MS = { first: 500, max: 4000 };
const MAX_REPAIRS = 20;
const MAX_REPAIR_OBJECTS = 20;

export interface VipsOptions extends Pick<Services, "log" | "clock" | "random"> {
  readonly chosen: ChosenDataplane;
  readonly settings: VipSettings;
  /** This node's ID and canonical addresses. */
  readonly node: string;
  readonly addresses: readonly string[];
  readonly view: FactView;
  /** Limits the addresses and names that labels may use. Call `recheckLabels` after a binding or setting changes. */
  readonly rules?: LabelRules;
  readonly needsHostPorts?: VipTableOptions["needsHostPorts"];
  /** Returns true after the initial sync. Until then, nothing is removed or newly claimed. */
  readonly isComplete: () => boolean;
  /** Returns false while a new service might lack backends or protection. */
  readonly allowsCreation: () => boolean;
  /** Publishes this node's claims. */
  readonly publish: (updates: readonly ClaimUpdate[]) => void;
  /** Publishes names in DNS. */
  readonly name: (names: readonly PublishedName[]) => void;
  /** Resolves once DNS answers from the published names. */
  readonly flushNames?: (() => Promise<void>) | undefined;
  /**
   * Called after the first successful pass with a complete view. Returns true if it removed kernel objects that the
   * active data plane may share.
   */
  readonly onSettled: () => boolean;
  /** Called when a table may have gained or lost a service, possibly during an update of the view. */
  readonly onServicesChanged?: () => void;
  /** Called when the report may have changed. */
  readonly onChange: () => void;
}

/** Keeps a node's data plane and virtual IP names in sync with the cluster's facts. */
export class Vips implements VipReport {
  #table: VipTable;
  readonly #retired: RetiredTables;
  readonly #reconciler: VipReconciler;
  readonly metrics: VipMetrics = newVipMetrics();
  readonly #options: VipsOptions;
  readonly #counterCache: CounterCache;
  readonly #names: PublishedNames;
  readonly #claims = new OwnClaims();
  readonly #controller: Controller;
  readonly #cancels: Cancel[];
  /** Changes waiting for the next batch. */
  readonly #pendingChanges = new Map<string, ServiceChange>();
  readonly #changedNames = new Set<string>();
  readonly #pendingBatch = new Deferred(() => void this.#afterWithdrawal(() => this.#applyBatch()));
  #withdrawal: Promise<unknown> | undefined;
  #firstUpdateAt = 0;
  #wasComplete = false;
  #isSettled = false;
  #isStopped = false;
  /** True if services may be waiting for `allowsCreation`. */
  #hasDeferredCreation = false;
  /** True until a pass has created all services, at the start and after their creation was deferred. */
  #needsLoad = true;
  readonly #failure = new ProblemRegistry();
  #repairs: readonly VipRepair[] = [];
  readonly #checkInterval = createCheckInterval(DRIFT_CHECK_MS, IDLE_GAP_FACTOR);
  #cancelNextPass: Cancel | undefined;
  /** Forces a full pass even if the data plane reports no drift. */
  #isPassRequested = true;
  #localService: Service | undefined;
  readonly #omitLocal = memoLast((counters: readonly ServiceCounters[], local: Service | undefined) =>
    counters.filter(({ key }) => key.port !== local?.port || serviceName(key) !== serviceName(local)),
  );

  constructor(options: VipsOptions) {
    const { chosen, settings, view, clock, random, log } = options;
    this.#options = options;
    this.#table = this.#createTable(settings.pools);
    this.#retired = new RetiredTables(view, clock, () => {
      this.request();
      options.onServicesChanged?.();
    });
    this.#reconciler = new VipReconciler({
      dataplane: chosen.dataplane,
      metrics: this.metrics,
      monotonic: () => clock.monotonic(),
    });
    this.#counterCache = new CounterCache(chosen.dataplane, clock, log);
    this.#names = new PublishedNames({
      addresses: (name) => this.#addressesOf(name),
      isServed: (name, ip) => this.#isServed(name, ip),
    });
    this.#queueChanges(this.#table.begin(view.snapshot()));
    const isUnsettled = (): boolean => this.#table.draining > 0 || this.#hasDeferredCreation;
    let cancelTicks = startController(clock, {
      name: "initial-sync",
      pace: STARTUP_TICK_MS,
      isUnsettled,
      run: () => {
        this.#tick();
        if (!this.#wasComplete) return;
        cancelTicks();
        cancelTicks = startController(clock, {
          name: "drains",
          pace: [WAKE_UP_MS, REST_MS],
          isUnsettled,
          run: () => this.#tick(),
        }).cancel;
      },
    }).cancel;
    this.#cancels = [
      view.subscribe((delta) => {
        options.rules?.change(delta);
        this.#queueChanges(this.#table.change(delta));
      }),
      () => cancelTicks(),
    ];
    this.#controller = startController(clock, {
      name: "virtual-ips",
      run: () => this.#runPass(),
      pace: [3_600_000, REST_MS],
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  get dataplane(): VipReport["dataplane"] {
    const { dataplane, reason } = this.#options.chosen;
    return { kind: dataplane.kind, reason };
  }

  /** The current reconciliation error, if any. */
  get failure(): string | undefined {
    return this.#failure.get();
  }

  get repairs(): readonly VipRepair[] {
    return this.#repairs;
  }

  get isSettled(): boolean {
    return this.#isSettled;
  }

  get lastSuccess(): number | undefined {
    return this.#controller.status().lastSuccess;
  }

  get waiting(): number {
    return this.#pendingChanges.size;
  }

  isNamed(name: string, ip: Ip): boolean {
    return this.#names.has(name, ip.family);
  }

  get serviceCount(): number {
    return this.#table.rows.size;
  }

  get totals(): VipReport["totals"] {
    return this.#table.rows.totals;
  }

  get revision(): number {
    return this.#table.rows.revision;
  }

  rows(): Iterable<VipRow> {
    return this.#table.rows;
  }

  /** Returns the current table, followed by those of the previous pools that are still draining. */
  servedTables(): readonly { readonly pools: VipPools; readonly rows: Iterable<VipRow> }[] {
    return [this.#table, ...this.#retired.tables()];
  }

  problems(): IteratorObject<string> {
    return this.#table.problems();
  }

  get labels(): Pick<VipTable, "listDoubtfulClaims" | "listClaimedAddresses"> {
    return this.#table;
  }

  recheckLabels(): void {
    this.#queueChanges(this.#table.tick());
    if (this.#retired.tick()) this.request();
    this.#options.onChange();
  }

  stateOf(service: Service): ServiceState {
    const name = serviceName(service);
    if (!this.#reconciler.isTakenOver) return { kernel: "unknown" };
    const refusal = this.#reconciler.refusals().get(name)?.message;
    if (refusal !== undefined) return { kernel: "refused", refusal };
    const known = this.#reconciler.known(name);
    if (known === undefined) return { kernel: "missing" };
    return { kernel: equalServices(known, service) ? "ok" : "differs" };
  }

  cachedCounters(): readonly ServiceCounters[] {
    return this.#omitLocal(this.#counterCache.counters(), this.#localService);
  }

  refreshCounters(): Promise<void> {
    return this.#counterCache.refresh(this.cachedCounters().length < this.serviceCount);
  }

  counters(): Promise<readonly ServiceCounters[]> {
    return this.#counterCache.read().then((counters) => this.#omitLocal(counters, this.#localService));
  }

  trace(query: VipTraceQuery, facts: VipTraceFacts): VipTrace {
    const isNamed = (name: string, ip: Ip): boolean => this.isNamed(name, ip);
    return traceVip(query, { ...facts, table: this.#table, kernel: this.#inspectKernel(), isNamed });
  }

  /**
   * Restores missing shared objects, reads the services and requests a pass to repair them. Throws a NetError if the
   * kernel cannot be read.
   */
  #inspectKernel(): KernelView {
    const { dataplane } = this.#options.chosen;
    const { created } = dataplane.prepare();
    const services = new Map(dataplane.read().map((service) => [serviceName(service), service]));
    this.request();
    return { problem: this.#failure.get(), missing: created, services };
  }

  /** Requests a full reconciliation pass. */
  request(): void {
    this.#isPassRequested = true;
    this.#controller.request();
  }

  /**
   * Sets or removes a service that exists only on this node and in no listing. It takes effect at once, so that a
   * stopping agent can remove it. A task's service at the same address and port takes precedence.
   */
  setLocalService(service: Service | undefined): void {
    const changes = new Map<string, ServiceChange>();
    if (this.#localService) changes.set(serviceName(this.#localService), { before: undefined, after: undefined });
    if (service) changes.set(serviceName(service), { before: undefined, after: service });
    this.#localService = service;
    if (!this.#reconciler.isTakenOver) return;
    const unclaimed = [...changes].filter(([name]) => this.#table.rows.get(name) === undefined);
    if (this.#reconciler.change(unclaimed, true).length > 0) this.request();
  }

  /** Moves the named virtual IPs to new pools. Their previous addresses keep working for the drain period. */
  setPools(pools: VipPools): void {
    const { view, settings } = this.#options;
    this.#retired.add(this.#table, settings.drainMs);
    this.#table = this.#createTable(pools);
    this.#queueChanges(this.#table.begin(view.snapshot()));
    // Reevaluate all claims, because a name may have lost an address family.
    this.#wasComplete = false;
    this.request();
  }

  /** Stops without changing kernel state. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
    this.#retired.clear();
    this.#pendingBatch.cancel();
    this.#cancelNextPass?.();
    await this.#controller.stop();
    this.#options.chosen.dataplane.close();
  }

  #createTable(pools: VipPools): VipTable {
    const { node, addresses, settings, clock, rules, needsHostPorts } = this.#options;
    return new VipTable({
      node,
      addresses,
      pools,
      drainMs: settings.drainMs,
      now: () => clock.now(),
      needsHostPorts,
      rules,
    });
  }

  /** Returns true if an address was withdrawn. While a previous pool is served, a name moves without a gap. */
  #withdrawNames(names: Iterable<string>): boolean {
    const withdrawn = this.#names.before(names, !this.#retired.isEmpty);
    this.#options.name(withdrawn);
    return withdrawn.length > 0;
  }

  /** Runs `changeKernel` once the DNS process no longer answers with the addresses that are about to stop working. */
  #afterWithdrawal(changeKernel: () => void): void | Promise<void> {
    const { flushNames, clock } = this.#options;
    if (this.#withdrawNames(this.#changedNames) && flushNames !== undefined) {
      this.#withdrawal ??= waitAtMost(DNS_WAIT_MS, flushNames(), clock).finally(() => {
        this.#withdrawal = undefined;
      });
    }
    if (this.#withdrawal === undefined) return changeKernel();
    return this.#withdrawal.then(() => (this.#isStopped ? undefined : changeKernel()));
  }

  /** Queues table changes instead of applying them, because this runs during a view update. */
  #queueChanges({ services, names }: ReturnType<VipTable["change"]>): void {
    if (services.size === 0 && names.length === 0) return;
    const { clock } = this.#options;
    if (this.#pendingChanges.size === 0) this.#firstUpdateAt = clock.monotonic();
    for (const [name, change] of services) this.#pendingChanges.set(name, change);
    if (services.values().some(({ before, after }) => !before || !after)) this.#options.onServicesChanged?.();
    for (const { name } of names) this.#changedNames.add(name);
    this.#pendingBatch.request(clock, BATCH_DELAY_MS);
  }

  /** Applies a batch incrementally, in order: claims, DNS withdrawals, kernel changes, DNS additions. */
  #applyBatch(): void {
    const { name, clock, isComplete } = this.#options;
    if (isComplete()) this.#updateClaims(listNameKeys(this.#changedNames));
    if (!this.#reconciler.isTakenOver) return;
    const names = [...this.#changedNames];
    this.#changedNames.clear();
    this.#withdrawNames(names);
    const complete = isComplete();
    const refused = this.#reconciler.change(this.#pendingChanges, complete, this.#checkCreation());
    const hasUpdates = this.#pendingChanges.size > 0;
    this.#pendingChanges.clear();
    name(this.#names.after(names));
    if (refused.length > 0) this.request();
    if (hasUpdates) this.#recordDelay(clock.monotonic() - this.#firstUpdateAt);
    this.#options.onChange();
  }

  #checkCreation(): boolean {
    const isAllowed = this.#options.allowsCreation();
    this.#hasDeferredCreation ||= !isAllowed;
    this.#needsLoad ||= !isAllowed;
    return isAllowed;
  }

  #recordDelay(delayMs: number): void {
    this.metrics.lastDelayMs = delayMs;
    this.metrics.longestDelayMs = Math.max(this.metrics.longestDelayMs, delayMs);
  }

  /** Periodic passes skip the full comparison unless the kernel may have drifted. */
  #runPass(): void | Promise<void> {
    const { clock } = this.#options;
    if (this.#needsLoad && this.#table.rows.size > SERVICES_PER_STEP && this.#checkCreation())
      return runSliced(this.#loadInSteps(), clock);
    const reading = this.#options.chosen.dataplane.workAhead?.();
    if (reading === undefined) return this.#checkKernel();
    return runSliced(reading, clock).then(() => (this.#isStopped ? undefined : this.#checkKernel()));
  }

  #checkKernel(): void | Promise<void> {
    const { clock } = this.#options;
    const startedAt = clock.monotonic();
    if (this.#isPassRequested || this.#failure.get() !== undefined || !this.#reconciler.isQuiet())
      return this.#afterWithdrawal(() => this.#reconcile());
    this.#scheduleNextPass(clock.monotonic() - startedAt);
  }

  /** Creates missing services and their names in steps before the pass, which would otherwise delay heartbeats. */
  *#loadInSteps(): Generator<void> {
    const table = this.#table;
    if (!this.#reconciler.isTakenOver) {
      // Before the first pass, a batch only publishes claims.
      this.#applyBatch();
      this.#reconciler.reconcile(this.#collectServices(), false, false);
      // So far, every service and name has been queued. The final pass covers those that the steps omit.
      this.#pendingChanges.clear();
      this.#changedNames.clear();
    }
    this.#firstUpdateAt = this.#options.clock.monotonic();
    for (const [service, row] of table.rows.entries()) {
      if (this.#reconciler.has(service)) continue;
      this.#pendingChanges.set(service, { before: undefined, after: row.service });
      if (row.vip.host.kind === "name") this.#changedNames.add(row.vip.host.name);
      if (this.#pendingChanges.size < SERVICES_PER_STEP) continue;
      this.#applyBatch();
      yield;
      if (this.#isStopped) return;
      if (table !== this.#table) break;
    }
    this.#reconcile();
  }

  #collectServices(): Map<string, Service> {
    const wanted = new Map<string, Service>();
    if (this.#localService !== undefined) wanted.set(serviceName(this.#localService), this.#localService);
    for (const { rows } of [...this.#retired.tables(), this.#table])
      for (const [name, { service }] of rows.entries()) wanted.set(name, service);
    return wanted;
  }

  #reconcile(): void {
    const { name, isComplete, log, clock } = this.#options;
    const { changes } = this.metrics;
    this.#cancelNextPass?.();
    const complete = isComplete();
    const names = new Set([...this.#names.names(), ...this.#changedNames]);
    for (const { vip } of this.#table.rows) if (vip.host.kind === "name") names.add(vip.host.name);
    this.#withdrawNames(names);
    const wanted = this.#collectServices();
    this.#needsLoad = false;
    const { repaired, refused } = this.#reconciler.reconcile(wanted, complete, this.#checkCreation());
    this.#pendingChanges.clear();
    name(this.#names.after(names));
    if (repaired.length > 0) {
      this.#repairs = [
        { at: clock.now(), objects: truncateList(repaired, MAX_REPAIR_OBJECTS) },
        ...this.#repairs,
      ].slice(0, MAX_REPAIRS);
      log.warn("foreign change of virtual IPs repaired", {
        count: repaired.length,
        objects: truncateList(repaired, MAX_REPAIR_OBJECTS),
      });
    }
    const error = combineRejections(refused);
    if (error !== undefined) throw error;
    this.#failure.clear();
    // The end of the initial sync requests the pass that performs the deferred removals.
    this.#isPassRequested = false;
    const wasIdle = repaired.length === 0 && this.metrics.changes === changes;
    this.#scheduleNextPass(wasIdle ? this.metrics.lastPassMs : 0);
    if (complete && !this.#needsLoad && !this.#isSettled) this.#handleSettled(wanted);
    this.#options.onChange();
  }

  #handleSettled(wanted: ReadonlyMap<string, Service>): void {
    const { onSettled, log, chosen } = this.#options;
    this.#isSettled = true;
    log.info("virtual IPs in the kernel", { dataplane: chosen.dataplane.kind, services: this.#table.rows.size });
    // Removing the previous data plane can delete the shared device, so reconcile again.
    if (onSettled()) this.#reconciler.reconcile(wanted, true);
  }

  /**
   * `idleCheckMs` is the duration of a check that found no work. Pass 0 after a repair, whose duration does not predict
   * the next check.
   */
  #scheduleNextPass(idleCheckMs: number): void {
    // IPVS and eBPF announce no changes.
    const evenAtRest = this.#options.chosen.dataplane.kind !== "nftables";
    this.#cancelNextPass?.();
    this.#cancelNextPass = this.#controller.requestWithin(this.#checkInterval(idleCheckMs), evenAtRest);
  }

  #handleFailure(error: unknown): void {
    const failure = messageOf(error);
    // Log each error once, not on every retry.
    if (this.#failure.note(failure)) this.#options.log.error("virtual IPs not as they should be", { problem: failure });
    this.#options.onChange();
  }

  #tick(): void {
    if (this.#table.draining > 0) this.#queueChanges(this.#table.tick());
    if (this.#hasDeferredCreation && this.#options.allowsCreation()) {
      this.#hasDeferredCreation = false;
      this.request();
    }
    const complete = this.#options.isComplete();
    if (complete && !this.#wasComplete) this.#handleInitialSync();
    else if (complete) this.#updateClaims(this.#claims.collectDue(this.#options.clock.monotonic()));
  }

  /** Runs after the initial sync, when it becomes safe to claim names and remove stale services. */
  #handleInitialSync(): void {
    this.#wasComplete = true;
    const { view, node } = this.#options;
    const own = [...view.snapshot().vips.values()].filter(({ owner }) => owner === node);
    this.#claims.resume(own.map(toOwnClaim));
    this.#options.publish(own.map((fact) => ({ key: toOwnClaim(fact), claim: toOwnClaim(fact) })));
    const named = [...this.#table.rows].flatMap(({ vip, service: { ip } }) => {
      return vip.host.kind === "name" ? [{ name: vip.host.name, family: ip.family }] : [];
    });
    this.#updateClaims([...named, ...own.map(toOwnClaim)]);
    this.request();
  }

  #updateClaims(names: Iterable<NameKey>): void {
    const { clock, publish } = this.#options;
    const [now, at] = [clock.now(), clock.monotonic()];
    const updates: ClaimUpdate[] = [];
    for (const key of names) {
      const view = { hosts: this.#table.hasLocalBackend(key), currentAssignment: this.#table.assignment(key) };
      updates.push(...this.#claims.evaluate(key, view, now, at));
    }
    if (updates.length > 0) publish(updates);
  }

  /** All rows of a name in one family have the same address. */
  #addressesOf(name: string): Ip[] {
    const addresses = this.#table.rowsNamed(name).map(({ service }) => service.ip);
    return FAMILIES.map((family) => addresses.find((ip) => ip.family === family)).filter((ip) => ip !== undefined);
  }

  /** One installed service is enough. A rejected service on another port must not remove the name from DNS. */
  #isServed(name: string, ip: Ip): boolean {
    const isInstalled = ({ service }: VipRow) => equalIp(service.ip, ip) && this.#reconciler.has(serviceName(service));
    return this.#table.rowsNamed(name).some(isInstalled);
  }
}

function* listNameKeys(names: Iterable<string>): Generator<NameKey> {
  for (const name of names) for (const family of FAMILIES) yield { name, family };
}

function toOwnClaim({ body: { name, address, since } }: VipFact) {
  const ip = parseIp(address);
  return { name, family: ip.family, address: ip, since };
}
