import type { Config } from "../../agent/config/config.ts";
import { parseNetworkPool } from "../../agent/config/kinds.ts";
import type { VipNameServer } from "../../agent/contracts/vip-names.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { openLedgerFiles } from "../../agent/ledger-files.ts";
import { createViewReadiness } from "../../agent/view-readiness.ts";
import { listOverlayRanges } from "../../cluster/allocation/network-ranges.ts";
import { parseVipSettings, type VipSettings } from "../../cluster/networks/vip-pools.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { NodeFacts } from "../../cluster/view/node-facts.ts";
import type { ViewReadiness } from "../../cluster/view/readiness.ts";
import type { Snapshot } from "../../facts/view.ts";
import { vipKey } from "../../facts/vip-key.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { formatIp, hostPrefix, type Ip, type Prefix, parseIp } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf } from "../../lib/error.ts";
import { type Log, truncateList } from "../../lib/log.ts";
import type { BindingSource } from "../../lib/net/bindings.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { poolHas } from "../address.ts";
import { chooseDataplane } from "../choose-dataplane.ts";
import type { Dataplane, DataplaneKind } from "../dataplane.ts";
import { createDataplaneFactories } from "../dataplanes/openers.ts";
import { needsDockerHostPorts } from "../docker-bridge.ts";
import { LabelRules } from "../label-rules.ts";
import type { ClaimUpdate } from "../own-claims.ts";
import type { VipState } from "../report.ts";
import { backendName, type Service } from "../service.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
import { Vips } from "../vips.ts";
import { AddressMonitor, type AddressMonitorOptions } from "./address-monitor.ts";
import { FenceReconciler, removeFence } from "./fence.ts";
import type { DataplaneFollower } from "./inputs.ts";
import { watchRegistrations } from "./registrations.ts";
import { bpfDirHistory, releaseBpfDirs, removeDataplane } from "./remove-dataplane.ts";
import { withSelfTest } from "./trial.ts";

/** Retry interval if no data plane is available. A missing kernel module may be loaded later. */
const RETRY_MS = 10_000;
const MAX_LISTED_OBJECTS = 20;

export interface VipDependencies
  extends Pick<FeatureContext, "clock" | "config" | "kernel" | "files" | "log" | "retries"> {
  readonly source: ClusterSource;
  /** Serves virtual IP names. Undefined if the DNS server is disabled. */
  readonly dns: VipNameServer | undefined;
  readonly isolation?: DataplaneFollower;
  readonly bindings: BindingSource;
  readonly publishProbed: AddressMonitorOptions["publish"];
  readonly isEncryptionRequired: () => boolean;
}

type RemovalDependencies = Omit<
  VipDependencies,
  "source" | "dns" | "bindings" | "publishProbed" | "isEncryptionRequired"
>;

/** Removes the kernel objects of all recorded data planes when virtual IPs are disabled. */
export function removeVips(dependencies: RemovalDependencies): void {
  removeOtherDataplanes(dependencies, new UsedDataplanes(dependencies.files, dependencies.config.state_dir), undefined);
  removeFence(dependencies);
}

/** Runs the agent's virtual IPs. Retries periodically until a data plane is available. */
export class RunningVips implements VipState {
  readonly fence: FenceReconciler;
  #settings: VipSettings;
  readonly #dependencies: VipDependencies;
  readonly #usedDataplanes: UsedDataplanes;
  readonly #readiness: ViewReadiness;
  readonly #rules: LabelRules;
  readonly #monitor: AddressMonitor;
  /** Defined until the first complete pass has replaced the services of the previous agent. */
  #wasServed: ((address: string) => boolean) | undefined;
  readonly #cancelBindings: Cancel;
  #vips: Vips | undefined;
  #localService: Service | undefined;
  readonly #problem = new ProblemRegistry();
  #cancelRetry: Cancel | undefined;
  readonly #cancelWatch: Cancel | undefined;
  readonly #namesPublished = Promise.withResolvers<void>();
  #onChange = () => {};

  /** Throws an `invalid` NetError if a setting is invalid. */
  constructor(dependencies: VipDependencies) {
    this.#dependencies = dependencies;
    this.#settings = parseVipSettings(dependencies.config);
    this.#usedDataplanes = new UsedDataplanes(dependencies.files, dependencies.config.state_dir);
    this.#readiness = createViewReadiness(dependencies.source);
    const { clock, source, bindings } = dependencies;
    this.#rules = new LabelRules({
      snapshot: () => source.facts.view.snapshot(),
      bindings: () => bindings.current(),
      overlayRanges: () => listOverlayRanges(source),
      isComplete: () => this.#readiness.isComplete(),
      wasServed: (address) => this.#wasServed?.(address) === true,
      onClaim: () => this.#monitor.request(),
    });
    this.#monitor = new AddressMonitor({
      ...dependencies,
      clock,
      random: Math.random,
      rules: this.#rules,
      snapshot: () => source.facts.view.snapshot(),
      listClaimed: () => this.#vips?.labels.listClaimedAddresses() ?? [],
      publish: dependencies.publishProbed,
    });
    this.fence = new FenceReconciler({
      ...dependencies,
      vips: () => this.#vips,
      listClusterRanges: followClusterRanges(source),
    });
    this.#applyLabelRanges(dependencies.config);
    this.#cancelBindings = bindings.subscribe(() => this.#vips?.recheckLabels());
    this.#tryStart();
    this.fence.followMode();
    if (profileOf(dependencies.config).matchesDaemon) {
      const directory = dependencies.config.l4lb_cni_dir;
      this.#cancelWatch = watchRegistrations(directory, watchDirectory, clock, () => this.#vips?.request());
    }
  }

  /** Resolves once all virtual IP names are published, or when startup fails. */
  get named(): Promise<void> {
    return this.#namesPublished.promise;
  }

  current(): Vips | undefined {
    return this.#vips;
  }

  problem(): string | undefined {
    return this.#vips === undefined ? this.#problem.get() : this.#vips.failure;
  }

  stopped(): ReadonlyMap<string, string> {
    const stopped = new Map<string, string>();
    for (const claim of this.#vips?.labels.listDoubtfulClaims() ?? []) {
      const refusal = this.#rules.checkAddress(claim.ip);
      if (refusal?.kind === "displaced" || refusal?.kind === "reserved")
        stopped.set(backendName(claim), refusal.reason);
    }
    return stopped;
  }

  /** A previous data plane stays recorded, and serves traffic, until the chosen one has all services. */
  mayUse(kind: DataplaneKind): boolean {
    return this.#vips === undefined || this.#usedDataplanes.others(undefined).includes(kind);
  }

  /** Calls `onChange` whenever the state may have changed. */
  watch(onChange: () => void): void {
    this.#onChange = onChange;
  }

  setLocalService(service: Service | undefined): void {
    this.#localService = service;
    this.#vips?.setLocalService(service);
  }

  reload(config: Config): void {
    const previous = this.#settings;
    this.#settings = parseVipSettings(config);
    this.#applyLabelRanges(config);
    if (!Bun.deepEquals(previous.pools, this.#settings.pools)) this.#vips?.setPools(this.#settings.pools);
  }

  async stop(): Promise<void> {
    this.#monitor.stop();
    this.#cancelBindings();
    this.#cancelRetry?.();
    this.#cancelWatch?.();
    await this.#vips?.stop();
    this.fence.stop();
  }

  #applyLabelRanges(config: Config): void {
    this.#rules.setAllowedRanges(parseNetworkPool(config.l4lb_label_ranges) ?? []);
    this.#vips?.recheckLabels();
  }

  #isInPool(ip: Ip): boolean {
    const pool = this.#settings.pools[ip.family];
    return pool !== undefined && poolHas(pool, ip);
  }

  #tryStart(): void {
    const { clock, log } = this.#dependencies;
    try {
      this.#vips = this.#start();
      this.#vips.setLocalService(this.#localService);
      this.#problem.clear();
    } catch (error) {
      const problem = messageOf(error);
      if (this.#problem.note(problem)) log.error("no virtual IPs", { problem });
      this.#namesPublished.resolve();
      this.#cancelRetry = clock.schedule(RETRY_MS, () => this.#tryStart());
    }
    this.#onChange();
  }

  #start(): Vips {
    const { clock, config, kernel, files, log, source, dns, retries } = this.#dependencies;
    // Skip the self-test if nftables has worked on this node before. The test would delay every restart.
    const needsSelfTest = config.l4lb === "auto" && !this.#usedDataplanes.others(undefined).includes("nftables");
    const allowed = createDataplaneFactories(
      config,
      (problem) =>
        retries.note(
          "update the IP sets of virtual IPs",
          problem,
          "a host port may capture connections to a virtual IP",
        ),
      (ip) => this.#isInPool(ip),
      openLedgerFiles(files, config.run_dir),
    );
    const factories = needsSelfTest ? withSelfTest(allowed) : allowed;
    const chosen = chooseDataplane(factories, kernel, config.l4lb === "off" ? "auto" : config.l4lb, (dataplane) => {
      if (dataplane.kind === "socket") {
        void retries.attempt("record l4lb_bpf_dir", () => bpfDirHistory(this.#dependencies).add(config.l4lb_bpf_dir));
      }
      const result = this.#usedDataplanes.prepare(dataplane);
      if (result.created.length > 0)
        log.info("data plane prepared", {
          dataplane: dataplane.kind,
          objects: truncateList(result.created, MAX_LISTED_OBJECTS),
        });
      return result;
    });
    const { kind } = chosen.dataplane;
    log.info("data plane of virtual IPs", { dataplane: kind, reason: chosen.reason });
    this.#wasServed = createServedCheck(chosen.dataplane);
    return new Vips({
      chosen: { ...chosen, dataplane: this.#dependencies.isolation?.follow(chosen.dataplane) ?? chosen.dataplane },
      settings: this.#settings,
      node: source.self.id,
      addresses: source.self.addresses,
      view: source.facts.view,
      rules: this.#rules,
      needsHostPorts: (task) => needsDockerHostPorts(kernel, kind, task),
      log,
      isComplete: () => this.#readiness.isComplete(),
      allowsCreation: () =>
        this.#readiness.allowsCreation() && this.#dependencies.isolation?.admitsServices() !== false,
      publish: (updates) => publishClaims(source.facts, updates, log),
      name: (names) => {
        if (names.length > 0) dns?.publish(names);
      },
      flushNames: dns && (() => dns.flush()),
      onSettled: () => {
        this.#wasServed = undefined;
        // The rules record which addresses are in service only with a complete view.
        this.#rules.invalidate();
        this.#vips?.recheckLabels();
        this.#namesPublished.resolve();
        void retries.attempt("clean up the previous l4lb_bpf_dir", () =>
          releaseBpfDirs(this.#dependencies, config.l4lb_bpf_dir),
        );
        // The clients of the previous data plane keep sending to the virtual IPs after its removal.
        this.fence.reconcile();
        return removeOtherDataplanes(this.#dependencies, this.#usedDataplanes, kind);
      },
      onServicesChanged: () => this.fence.noteServices(),
      onChange: () => this.#onChange(),
      clock,
      random: Math.random,
    });
  }
}

function followClusterRanges(source: ClusterSource): () => readonly Prefix[] | undefined {
  const list = memoLast((nodes: Snapshot["nodes"], overlays: ReturnType<typeof listOverlayRanges>) => [
    ...overlays.map(({ prefix }) => prefix),
    ...[...nodes.values()]
      .flatMap(({ fact: { body } }) => [...body.addresses, ...(body.tunnelSources ?? [])])
      .map((address) => hostPrefix(parseIp(address))),
  ]);
  return () => source.current() && list(source.facts.view.snapshot().nodes, listOverlayRanges(source));
}

/** Reads the data plane on the first call, which only a label in a node's network or on another host causes. */
function createServedCheck(dataplane: Dataplane): (address: string) => boolean {
  let served: ReadonlySet<string> | undefined;
  return (address) => {
    try {
      served ??= new Set(dataplane.read().map(({ ip }) => formatIp(ip)));
    } catch {
      // The label then waits for its probe, and the next pass reports the error.
      return false;
    }
    return served.has(address);
  };
}

/** Removes all recorded data planes except `activeKind`. Returns true if there were any. */
function removeOtherDataplanes(
  dependencies: RemovalDependencies,
  used: UsedDataplanes,
  activeKind: DataplaneKind | undefined,
): boolean {
  const { config, log, retries } = dependencies;
  // The DC/OS mode cannot open the other data planes. Their records stay for a later cleanup.
  const allowed = createDataplaneFactories(config);
  const obsoleteKinds = used.others(activeKind).filter((kind) => allowed.has(kind));
  for (const kind of obsoleteKinds) {
    void retries.attempt(`remove the previous virtual IP data plane (${kind})`, () => {
      removeDataplane(dependencies, kind);
      used.delete(kind);
      log.info("former data plane of virtual IPs removed", { dataplane: kind });
    });
  }
  return obsoleteKinds.length > 0;
}

function publishClaims({ publisher }: NodeFacts, updates: readonly ClaimUpdate[], log: Log): void {
  for (const { key, claim } of updates) {
    const { name, family } = key;
    try {
      if (claim === undefined) publisher.remove({ kind: "vip", key: `${family}/${name}` });
      else {
        const body = { name, address: formatIp(claim.address), since: claim.since };
        publisher.put({ kind: "vip", key: vipKey(body), body });
      }
    } catch (error) {
      log.error("address of a virtual IP not claimed", { name, problem: messageOf(error) });
    }
  }
  publisher.flush();
}
