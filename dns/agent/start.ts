import type { Config } from "../../agent/config/config.ts";
import { GUEST_RULES } from "../../agent/contracts/packet-path.ts";
import { VIP_NAME_SERVER, type VipNameServer } from "../../agent/contracts/vip-names.ts";
import type { FeatureContext, RunningFeature, StopReason } from "../../agent/feature.ts";
import { identifyProcess } from "../../agent/host/process.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import { createViewReadiness } from "../../agent/view-readiness.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { NodeFact } from "../../facts/fact.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import type { Prefix } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { tryOr } from "../../lib/error.ts";
import { waitAtMost } from "../../lib/scheduling/time-limit.ts";
import { findMesosLeader } from "../cluster-addresses.ts";
import { getListenEndpoints, type MesosDnsConfig } from "../mesos/config.ts";
import { parseDnsSettings } from "../settings.ts";
import { AgentDns, MESOS_DNS_OPERATION } from "./agent-dns.ts";
import { loadEmbeddedMesosDnsConfig, selectSourceRule } from "./agent-mesos-dns.ts";
import { isDnsBridged, waitForDnsBridge } from "./bridge-lock.ts";
import { failOver, selectFailoverSettings } from "./failover.ts";
import { canUseDropIn, HostResolver } from "./host-resolver.ts";
import { watchRecordLag, watchRecordLoading } from "./loading.ts";
import type { MesosDns } from "./mesos-dns.ts";
import { MesosMirror } from "./mesos-mirror.ts";
import { createEmbeddedCaller } from "./mesos-state.ts";
import { DnsProcessClient } from "./process/client.ts";
import { findDnsProcess, unregister } from "./process/registration.ts";
import { releasePreviousResolvConf } from "./resolv-conf.ts";
import { DNS_STATE, INTERNAL_NETWORKS } from "./state.ts";

export interface DnsDependencies
  extends Pick<FeatureContext, "clock" | "config" | "kernel" | "files" | "log" | "retries" | "state"> {
  readonly source: ClusterSource;
  readonly notifyStateChanged: () => void;
}

/** How long the records of the previous agent stay unchanged while this agent loads its own. */
const TAKEOVER_TIMEOUT_MS = 5000;

/** Connects the sources of names to the DNS process, and points the host's resolver at that process. */
export class RunningDns implements RunningFeature {
  readonly dns: AgentDns<DnsProcessClient>;
  readonly state: SlotValues;
  readonly #dependencies: DnsDependencies;
  readonly #mesosDns: MesosDns | undefined;
  readonly #mesosMirror: MesosMirror | undefined;
  readonly #mesosNamesLoaded = Promise.withResolvers<void>();
  readonly #expectedNames: Promise<unknown>[] = [this.#mesosNamesLoaded.promise];
  readonly #unsubscribe: () => void;
  readonly #unsubscribeMasters: (() => void) | undefined;
  readonly #stopRequested = Promise.withResolvers<void>();
  readonly #containerStarted = Promise.withResolvers<void>();
  readonly #hostResolver: HostResolver;
  #published: Promise<void> | undefined;
  #hasFeatureNames = false;
  #isServing = false;
  #isStopped = false;

  /** Throws a NetError `invalid` if the settings are invalid. */
  constructor(dependencies: DnsDependencies) {
    const { clock, config, kernel, files, log, retries, source } = dependencies;
    const { view } = source.facts;
    const masters = source.dcos?.masters;
    this.#dependencies = dependencies;
    const mesosConfig =
      config.mesos_dns === "on" ? loadEmbeddedMesosDnsConfig(config, Math.floor(clock.now() / 1000)) : undefined;
    const mesosDns = mesosConfig && this.#makeMesosDns(mesosConfig);
    this.#mesosDns = mesosDns;
    const settings = parseDnsSettings(config);
    void retries.attempt("restore the previous dns_resolv_conf", () => releasePreviousResolvConf(config, files));
    // The watchdog of DC/OS checks only DNS, and the DC/OS unit cannot use that of systemd.
    const watchedAgent = profileOf(config).service ? undefined : identifyProcess(process.pid);
    this.dns = new AgentDns({
      clock,
      settings,
      vipRanges: vipRanges(parseVipSettings(config)),
      overlayRanges: listOverlayRanges(source.current()?.cluster),
      kernel,
      log,
      node: source.self.id,
      view,
      usesDropIn: () => canUseDropIn({ config, kernel, settings }),
      processSettings: () => ({ failover: selectFailoverSettings(config), logLevel: config.log_level, watchedAgent }),
      createLink: (fixedSettings) =>
        new DnsProcessClient({
          files,
          clock,
          log,
          runDir: config.run_dir,
          fixedSettings,
          prepare: (isAnswered) => (this.#published ??= this.#publish(isAnswered)),
          isAnswered: () => findDnsProcess(files, config.run_dir) !== undefined || isDnsBridged(files, config.run_dir),
          isLoading: this.#watchLoading(),
          onChange: () => this.#handleProcessChange(),
        }),
      dcosMasters: masters && (() => masters.addresses),
      ...(mesosDns &&
        mesosConfig && {
          mesos: { zone: mesosDns.zone, listen: mesosConfig.DnsOn ? getListenEndpoints(mesosConfig) : [] },
        }),
    });
    this.#hostResolver = new HostResolver({ clock, config, kernel, files, log, settings, dns: this.dns });
    const link = this.dns.process;
    const lagSeconds = watchRecordLag(() => source.hasBacklog || link.feed.hasBacklog || !link.isServing, clock);
    const state = Object.assign(this.dns.state(), { lagSeconds, mesosMasters: () => mesosDns?.masters ?? [] });
    const rules = this.dns.notrackRules;
    const guest = rules && { rules, setHosted: (isHosted: boolean) => this.dns.setRulesHosted(isHosted) };
    const vipNames = this.#createVipNameServer();
    this.state = {
      ...DNS_STATE.provide(() => state),
      ...GUEST_RULES.provide(() => guest),
      ...VIP_NAME_SERVER.provide(() => vipNames),
    };
    this.#unsubscribeMasters = masters?.subscribe(() => this.dns.updateMasters());
    mesosDns?.start();
    const mirrorsMesosDns = mesosDns === undefined && profileOf(config).hasDcosServices;
    this.#mesosMirror = mirrorsMesosDns ? this.#startMesosMirror() : undefined;
    if (mesosDns === undefined) this.#mesosNamesLoaded.resolve();
    // Refresh ahead of the polling interval when gossip reports a leader or task change.
    this.#unsubscribe = view.subscribe(({ registrations: tasks, nodes }) => {
      if (nodes.changed.some(({ before, after }) => hasLeaderChanged(before.fact, after.fact))) mesosDns?.refresh();
      if (tasks.added.length + tasks.changed.length + tasks.removed.length > 0) mesosDns?.refreshSoon();
    });
  }

  /** True once the server has all names and the host's resolver has been configured. */
  get isServing(): boolean {
    return this.#isServing;
  }

  /** Updates the reverse zones from the overlay ranges. */
  overlayApplied({ cluster }: AppliedOverlay): void {
    this.dns.setOverlayRanges(listOverlayRanges(cluster));
  }

  /**
   * Keeps the previous agent's records until another feature has published its DNS names. Call this method before
   * `ready`.
   */
  expectNames(published: Promise<unknown>): void {
    this.#expectedNames.push(published);
  }

  /** Resolves once the DNS process serves the feed's containers. A starting container cannot wait for all names. */
  flushContainers(): Promise<void> {
    this.#containerStarted.resolve();
    return this.dns.process.flushContainers();
  }

  reload(config: Config): void {
    const settings = parseDnsSettings(config);
    this.#hostResolver.reconfigure(settings);
    this.dns.reconfigure(settings, vipRanges(parseVipSettings(config)));
  }

  stateChanged(): void {
    const internal = INTERNAL_NETWORKS.read(this.#dependencies.state);
    if (internal !== undefined) this.dns.setInternalNetworks(internal.networks.length === 0 ? undefined : internal);
  }

  ready(): void {
    void this.#serve();
  }

  /** Unless the node leaves or DNS is disabled, the DNS process keeps answering from the last records. */
  async stop(reason: StopReason): Promise<void> {
    const { config, files, log } = this.#dependencies;
    this.#isStopped = true;
    this.#stopRequested.resolve();
    this.#unsubscribe();
    this.#mesosMirror?.stop();
    this.#unsubscribeMasters?.();
    await this.dns.stop();
    await this.#mesosDns?.stop();
    await this.#hostResolver.stop();
    await this.dns.process.stop(reason === "leave" || reason === "disabled");
    const { pid } = findDnsProcess(files, config.run_dir) ?? {};
    if (pid !== undefined) return log.info("names are answered until the next agent does", { pid });
    if (reason === "restart") log.warn("nobody answers names until the next agent does");
    // This stop is orderly, even if the last process has crashed.
    tryOr(() => unregister(files, config.run_dir), undefined);
    await failOver(this.#dependencies, log);
  }

  async #serve(): Promise<void> {
    const allNamesLoaded = Promise.all(this.#expectedNames).then(() => {
      this.#hasFeatureNames = true;
    });
    await this.dns.process.start();
    await this.#hostResolver.start();
    await allNamesLoaded;
    await this.dns.process.feed.flush();
    this.#isServing = true;
  }

  /** If another agent's records are being served, waits for complete records, so that no answer gets worse. */
  async #publish(isAnswered: boolean): Promise<void> {
    const { clock, files, config } = this.#dependencies;
    await waitForDnsBridge(files, config.run_dir, () => this.#isStopped);
    const isLoaded = Promise.race([
      Promise.all(this.#expectedNames),
      this.#containerStarted.promise,
      this.#stopRequested.promise,
    ]);
    if (isAnswered) await waitAtMost(TAKEOVER_TIMEOUT_MS, isLoaded, clock);
    if (this.#isStopped) return;
    this.stateChanged();
    this.dns.publish();
  }

  #createVipNameServer(): VipNameServer {
    return {
      expect: (published) => this.expectNames(published),
      publish: (changed) =>
        this.dns.names.vips(
          changed.map(({ name, addresses }) => ({
            key: name,
            vip: addresses.length === 0 ? undefined : { label: name, framework: "", addresses },
          })),
        ),
      flush: () => this.dns.process.feed.flush(),
    };
  }

  #handleProcessChange(): void {
    this.#hostResolver.request();
    this.#dependencies.notifyStateChanged();
  }

  #watchLoading(): () => boolean {
    const { clock, source } = this.#dependencies;
    const readiness = createViewReadiness(source);
    return watchRecordLoading({
      source,
      isViewComplete: () => readiness.isComplete(),
      hasFeatureNames: () => this.#hasFeatureNames,
      clock,
    });
  }

  #startMesosMirror(): MesosMirror {
    const { clock, source, log } = this.#dependencies;
    const firstAttempt = Promise.withResolvers<void>();
    // Unreachable masters must not delay the agent's readiness.
    this.expectNames(
      waitAtMost(TAKEOVER_TIMEOUT_MS, Promise.race([firstAttempt.promise, this.#stopRequested.promise])),
    );
    return new MesosMirror({
      masters: () => this.dns.masters(),
      nodeCount: () => source.facts.view.snapshot().nodes.size,
      clock,
      random: Math.random,
      log,
      onName: (name, records, domain) => this.dns.names.mesos(name, records, domain),
      onAttempt: (problem) => {
        if (problem === undefined) this.dns.noteProblem(MESOS_DNS_OPERATION, undefined);
        else this.dns.noteFailure(MESOS_DNS_OPERATION, new Error(problem));
        firstAttempt.resolve();
      },
    });
  }

  #makeMesosDns(config: MesosDnsConfig): MesosDns {
    const { clock, files, log, source } = this.#dependencies;
    const { view } = source.facts;
    const { MesosDns } = require("./mesos-dns.ts") as typeof import("./mesos-dns.ts");
    return new MesosDns({
      clock,
      config,
      sourceRule: selectSourceRule(this.#dependencies.config, config),
      cluster: {
        view,
        isHostLocal: (address, agentAddresses) => view.isHostLocal(address, agentAddresses),
        findLeader: () => findMesosLeader(view.snapshot().nodes),
        findTrustedLeader: () => view.snapshot().nodes.get(source.self.id)?.fact.body.authority.leading?.address,
      },
      files,
      log,
      caller: createEmbeddedCaller(config, createMesosCaller(this.#dependencies.config, files, clock)),
      onProblem: (problem) => this.dns.noteProblem(MESOS_DNS_OPERATION, problem),
      onName: (name, records) => this.dns.setMesosName(name, records),
      onRead: () => {
        this.dns.completeMesosNames();
        this.#mesosNamesLoaded.resolve();
      },
    });
  }
}

function listOverlayRanges(cluster: Cluster | undefined): Prefix[] {
  return (cluster?.overlays ?? []).flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? []));
}

/** Returns true if the node now reports a different Mesos leader. */
function hasLeaderChanged(before: NodeFact, after: NodeFact): boolean {
  return before.body.authority.leading?.address !== after.body.authority.leading?.address;
}
