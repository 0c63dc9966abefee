import { listMasters } from "../../facts/node-queries.ts";
import type { FactView } from "../../facts/view.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { RawRules } from "../../kernel/packet-path/raw-rules.ts";
import { formatIp, type Ip, type Prefix } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { Services } from "../../lib/services.ts";
import { type Alias, resolveLocalRecords } from "../answer.ts";
import { DnsReconciler } from "../apply.ts";
import { deriveClusterAddresses } from "../cluster-addresses.ts";
import type { InternalNetworks } from "../confinement.ts";
import { type Endpoint, tryParseScopedUpstream } from "../endpoint.ts";
import { type ForwardZone, Routes, rejectSelfForwarding } from "../forward/route.ts";
import { listOwnAddresses } from "../host-upstreams.ts";
import { InterfaceEndpoints } from "../interface-endpoints.ts";
import type { Name } from "../name.ts";
import { Names, type NamesOptions } from "../names.ts";
import { buildDomainAliases } from "../naming.ts";
import { expandWildcardEndpoint } from "../own-endpoints.ts";
import { createTable, SETTINGS_KEY, type ServerSettings, type ShortNameSettings } from "../process/tables.ts";
import type { DnsRecord } from "../record.ts";
import type { DnsRepair, DnsReport, DnsState } from "../report.ts";
import { parseResolvConf, parseTimeouts, type ResolvConf } from "../resolv-conf.ts";
import { ResolvConfFile } from "../resolv-conf-file.ts";
import type { HostZones } from "../resolved/zones.ts";
import type { DnsSettings } from "../settings.ts";
import { traceName } from "../trace.ts";
import type { Zone } from "../zone.ts";
import { HostZonePlanner } from "./host-zones.ts";
import { buildMesosForwardZone, servesMesosDns } from "./mesos-forward-zone.ts";
import type { DnsProcessClient } from "./process/client.ts";

/** The key of the problem with the source of the Mesos-DNS records. */
export const MESOS_DNS_OPERATION = "Mesos-DNS";

const MAX_REPAIR_HISTORY = 10;

/** Interval between reconciliation passes, which bounds the time to repair drift. */
const POLL_INTERVAL_MS = 2000;
const FIRST_RETRY_MS = 500;
const MAX_RETRY_MS = 30_000;

const NO_TRAFFIC: Omit<DnsReport, "listening" | "waiting" | "problems" | "workers"> = {
  fastNames: 0,
  fastBytes: 0,
  fastAnswers: 0,
  forwarding: {
    zones: [],
    cache: { entries: 0, bytes: 0, evicted: 0 },
    flights: 0,
    counters: { queries: 0, hits: 0, asked: 0, joined: 0, prefetched: 0, stale: 0, failed: 0 },
  },
};

/** The parts of {@link DnsProcessClient} that do not concern its lifecycle. */
export type DnsProcessLink = Pick<
  DnsProcessClient,
  "feed" | "isServing" | "isStarting" | "problem" | "report" | "refresh" | "query"
>;

export interface AgentDnsOptions<Link> extends Pick<Services, "log" | "clock"> {
  readonly settings: DnsSettings;
  /** Address pools for virtual IPs. */
  readonly vipRanges: readonly Prefix[];
  /** The overlay ranges, if they are already known. */
  readonly overlayRanges?: readonly Prefix[];
  readonly kernel: Kernel;
  /** The key of the fact that describes this node. */
  readonly node: string;
  readonly view: FactView;
  readonly dcosMasters?: NamesOptions["dcosMasters"];
  /** Returns true if `dns_resolv_conf` takes effect through systemd-resolved. */
  readonly usesDropIn?: () => boolean;
  /** Returns the settings that concern the DNS process itself. */
  readonly processSettings: () => Pick<ServerSettings, "failover" | "logLevel" | "watchedAgent">;
  /** Receives the settings that a running process cannot change. */
  readonly createLink: (fixedSettings: unknown) => Link;
  /** Set if this node runs Mesos-DNS: the zone to serve locally and its additional listen endpoints. */
  readonly mesos?: { readonly zone: Zone; readonly listen: readonly Endpoint[] };
}

/** Computes the zones and the settings of the DNS process, and reconciles the kernel configuration that it needs. */
export class AgentDns<Link extends DnsProcessLink = DnsProcessLink> {
  readonly names: Names;
  readonly process: Link;
  #settings: DnsSettings;
  #vipRanges: readonly Prefix[];
  #overlayRanges: readonly Prefix[];
  #aliases: readonly Alias[];
  #forwardZones: readonly ForwardZone[] = [];
  #shortNames: ShortNameSettings | undefined;
  #internal: InternalNetworks | undefined;
  #searchDomains: readonly string[] = [];
  readonly #serverSettings = createTable<ServerSettings>((key) => {
    this.process.feed.mark("settings", key);
    // An endpoint counts as unbound until a report lists it.
    void this.process.feed.flush().then(() => this.process.refresh());
  });
  readonly #processSettings: AgentDnsOptions<Link>["processSettings"];
  readonly #reconciler: DnsReconciler;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #view: FactView;
  readonly #mesosListen: readonly Endpoint[];
  readonly #mesosZone: Zone | undefined;
  readonly #namesOptions: NamesOptions & { publicAddresses: readonly string[] };
  readonly #interfaceEndpoints: InterfaceEndpoints;
  readonly #hostZones: HostZonePlanner;
  readonly #controller: Controller;
  readonly #unsubscribe: () => void;
  /** Current errors by operation. */
  readonly #problems = new ProblemRegistry();
  #hasReconciled = false;
  #repairs: readonly DnsRepair[] = [];
  #hasMesosNames = false;

  constructor(options: AgentDnsOptions<Link>) {
    const { clock, settings, vipRanges, overlayRanges = [], kernel, log, node, view, mesos, dcosMasters } = options;
    const { workers, cacheBytes, custom } = settings;
    this.#clock = clock;
    this.#processSettings = options.processSettings;
    this.#mesosListen = mesos?.listen ?? [];
    this.#settings = settings;
    this.#vipRanges = vipRanges;
    this.#overlayRanges = overlayRanges;
    this.#log = log;
    this.#view = view;
    this.#aliases = buildDomainAliases(settings.clusterId);
    this.#reconciler = new DnsReconciler({ ...settings, kernel });
    this.#interfaceEndpoints = new InterfaceEndpoints(kernel, settings);
    this.#hostZones = new HostZonePlanner(kernel, options.usesDropIn);
    this.#namesOptions = {
      node,
      publicAddresses: settings.publicAddresses,
      custom,
      dcosMasters,
      ranges: [...vipRanges, ...overlayRanges],
      forwarded: settings.forwardedNodeZones,
      zones: [],
    };
    this.#mesosZone = mesos?.zone;
    this.names = new Names(this.#namesOptions);
    if (mesos !== undefined) this.names.zones.prepare(mesos.zone);
    this.names.begin(view.snapshot());
    this.#attempt("listen addresses", () => this.#findInterfaceEndpoints());
    // Add the addresses first so that the server can bind them on its first attempt.
    this.#attempt("kernel", () => this.#syncKernel());
    const endpoints = [...this.#listen, ...this.#mesosListen].map(formatEndpoint);
    this.process = options.createLink({ node, workers, cacheBytes, endpoints });
    this.names.zones.observe((table, key) => this.process.feed.mark(table, key));
    this.#unsubscribe = view.subscribe((delta, snapshot) => {
      this.names.change(delta, snapshot);
      const { added, changed, removed } = delta.nodes;
      if (added.length + changed.length + removed.length > 0) this.#controller.request();
    });
    this.#controller = startController(clock, {
      name: "listeners",
      run: () => this.#reconcile(),
      pace: [POLL_INTERVAL_MS, REST_MS],
      minGapMs: FIRST_RETRY_MS,
      backoff: { first: FIRST_RETRY_MS, max: MAX_RETRY_MS },
    });
  }

  /** The listen endpoints. The Mesos-DNS endpoints are included only after the Mesos-DNS records have loaded. */
  get #listen(): readonly Endpoint[] {
    return [
      ...this.#settings.listen,
      ...this.#interfaceEndpoints.current,
      ...(this.#hasMesosNames ? this.#mesosListen : []),
    ];
  }

  /** Starts sending the records and the settings to the DNS process, in place of those of the previous agent. */
  publish(): void {
    const { zones } = this.names;
    const { feed } = this.process;
    const getOpenZone = (name: Name): Zone | undefined => [zones.zoneOf(name)].find((zone) => zone?.name === name);
    this.#syncSettings();
    feed.provide("records", { keys: () => zones.origins(), get: (origin) => zones.recordsOf(origin) });
    feed.provide("zones", {
      keys: () => zones.zones().flatMap(({ name }) => getOpenZone(name)?.name ?? []),
      get: getOpenZone,
    });
    feed.provide("settings", this.#serverSettings);
  }

  /** Returns the read-only view used by the HTTP API and the CLI. */
  state(): DnsState {
    const { names, process } = this;
    const { zones } = names;
    const getAliases = (): readonly Alias[] => this.#aliases;
    return {
      get aliases() {
        return getAliases();
      },
      answers: (name, type) => resolveLocalRecords(name, type, { zones, aliases: this.#aliases }),
      records: () => zones.records(),
      trace: (name, type) => {
        return traceName(name, type, { zones, aliases: this.#aliases, sources: names.sources(this.#view.snapshot()) });
      },
      explain: (name, type) => process.query("explain", { name, type }),
      lookUp: (name, type) => process.query("lookUp", { name, type }),
      refresh: () => process.refresh(),
      report: () => this.#buildReport(),
      repairs: () => this.#repairs,
      upstreams: () => [...new Set(this.#forwardZones.flatMap(listServers).map(({ ip }) => formatIp(ip)))].sort(),
      process: () => ({ isServing: process.isServing, isStarting: process.isStarting, problem: process.problem }),
      mesosLoadFailure: () =>
        this.#mesosZone === undefined || this.#hasMesosNames ? undefined : this.#problems.get(MESOS_DNS_OPERATION),
      zoneCounts: () => zones.counts(),
      times: () => process.report?.times ?? [],
      listeners: () => process.report?.listeners ?? [],
    };
  }

  /** Replaces the records of a name generated by embedded Mesos-DNS. */
  setMesosName(name: Name, records: readonly DnsRecord[]): void {
    if (this.#mesosZone === undefined) throw new Error("the Mesos-DNS zone is not configured");
    this.names.mesos(name, records, this.#mesosZone.name);
  }

  /**
   * Publishes a completed Mesos-DNS refresh. Until the first call, the zone is forwarded to other masters so that
   * clients do not get a false NXDOMAIN.
   */
  completeMesosNames(): void {
    if (this.#hasMesosNames || this.#mesosZone === undefined) return;
    this.#hasMesosNames = true;
    this.names.zones.open(this.#mesosZone);
    this.#syncSettings();
  }

  /** Returns the addresses of the masters. */
  masters(): readonly string[] {
    return deriveClusterAddresses(this.#view.snapshot(), this.#namesOptions).masters;
  }

  /** Sets the addresses of `public.thisnode.thisdcos.directory`, in canonical form. */
  setPublicAddresses(addresses: readonly string[]): void {
    this.#namesOptions.publicAddresses = addresses;
    this.names.refreshCluster(this.#view.snapshot());
  }

  /** Serves the cluster's names under `<clusterId>.dcos.directory` too. */
  setClusterId(clusterId: string): void {
    this.#aliases = buildDomainAliases(clusterId);
    this.#syncSettings();
  }

  setInternalNetworks(internal: InternalNetworks | undefined): void {
    if (internal === this.#internal) return;
    this.#internal = internal;
    const settings = this.#serverSettings.get(SETTINGS_KEY);
    if (settings !== undefined) this.#serverSettings.set(SETTINGS_KEY, { ...settings, internal });
  }

  /** Enables short names, or disables them if `settings` is undefined. */
  setShortNames(settings: ShortNameSettings | undefined): void {
    if (Bun.deepEquals(settings, this.#shortNames)) return;
    this.#shortNames = settings;
    this.#syncSettings();
  }

  /** Applies a changed list of DC/OS masters. */
  updateMasters(): void {
    this.names.refreshCluster(this.#view.snapshot());
    this.#controller.request();
  }

  /** Records a DNS problem, or clears it if `problem` is undefined. */
  noteProblem(operation: string, problem: string | undefined): void {
    this.#problems.note(problem, operation);
  }

  /** Records and logs a failed operation. A repeated error is logged only once. */
  noteFailure(operation: string, error: unknown): void {
    const problem = messageOf(error);
    if (this.#problems.note(problem, operation))
      this.#log.error("DNS not as it should be", { what: operation, problem });
  }

  /** Serves reverse zones for these overlay ranges in addition to the virtual IP pools. */
  setOverlayRanges(ranges: readonly Prefix[]): void {
    if (Bun.deepEquals(ranges, this.#overlayRanges)) return;
    this.#overlayRanges = ranges;
    this.#applyRanges();
  }

  #applyRanges(): void {
    void runSliced(this.names.ranges([...this.#vipRanges, ...this.#overlayRanges]), this.#clock);
  }

  /** Applies the settings that can change while the server runs. */
  reconfigure({ upstreams, forwardZones }: DnsSettings, vipRanges: readonly Prefix[]): void {
    this.#settings = { ...this.#settings, upstreams, forwardZones };
    this.#syncSettings();
    if (Bun.deepEquals(vipRanges, this.#vipRanges)) return;
    this.#vipRanges = vipRanges;
    this.#applyRanges();
  }

  get ownAddresses(): Ip[] {
    return listOwnAddresses(this.#settings, this.#interfaceEndpoints.all);
  }

  /** Returns the zones that would stand in for a resolv.conf. */
  planHostZones(conf: ResolvConf): HostZones {
    return this.#hostZones.plan(conf, this.#settings, this.#interfaceEndpoints.all);
  }

  /** Resolves once the DNS process forwards according to the host's current files. */
  syncUpstreams(): Promise<void> {
    this.#syncSettings();
    return this.process.feed.flush(["settings"]);
  }

  /** Returns true if the DNS process answers on the endpoint. */
  isBound(endpoint: Endpoint): boolean {
    return this.#listBound().includes(formatEndpoint(endpoint));
  }

  get notrackRules(): RawRules | undefined {
    return this.#reconciler.rules;
  }

  /** Says whether another table runs {@link notrackRules}. */
  setRulesHosted(isHosted: boolean): void {
    if (isHosted === this.#reconciler.isHosted) return;
    this.#reconciler.isHosted = isHosted;
    this.#attempt("kernel", () => this.#syncKernel());
  }

  /** Stops following the view. Addresses and rules stay in place. */
  async stop(): Promise<void> {
    this.#unsubscribe();
    this.setRulesHosted(false);
    this.names.finishRanges();
    await this.#controller.stop();
  }

  #listBound(): readonly string[] {
    return (this.process.isServing && this.process.report?.listening) || [];
  }

  #buildReport(): DnsReport {
    const { report } = this.process;
    const { fastNames, fastBytes, fastAnswers, forwarding } = report ?? NO_TRAFFIC;
    return {
      listening: this.#listBound(),
      waiting: this.#listen.filter((endpoint) => !this.isBound(endpoint)).map(formatEndpoint),
      problems: [...this.#problems.list(), ...(report?.problems ?? [])],
      workers: this.#settings.workers,
      fastNames,
      fastBytes,
      fastAnswers,
      forwarding,
    };
  }

  /** Runs every reconciliation step, then throws if any failed. */
  #reconcile(): void {
    const results = [
      this.#attempt("kernel", () => this.#syncKernel()),
      this.#attempt("listen addresses", () => this.#findInterfaceEndpoints()),
      this.#syncSettings(),
    ];
    if (results.includes(false)) throw new Error("DNS reconciliation failed");
  }

  #syncKernel(): void {
    const objects = this.#reconciler.pass();
    if (objects.length > 0 && this.#hasReconciled) {
      this.#log.warn("foreign change repaired", { objects });
      this.#repairs = [{ at: this.#clock.now(), objects }, ...this.#repairs].slice(0, MAX_REPAIR_HISTORY);
    } else if (objects.length > 0) this.#log.info("DNS set up in the kernel", { objects });
    this.#hasReconciled = true;
  }

  #findInterfaceEndpoints(): void {
    const { upstreams = [], forwardZones } = this.#settings;
    this.#interfaceEndpoints.update([...upstreams, ...forwardZones.flatMap((zone) => zone.upstreams)]);
  }

  /** Returns false if the upstreams are invalid. The previous upstreams then stay in use. */
  #syncSettings(): boolean {
    const isValid = this.#attempt("upstreams", () => {
      const zones = this.#buildForwardZones();
      const own = [...this.#settings.listen, ...this.#mesosListen].flatMap(expandWildcardEndpoint);
      rejectSelfForwarding(zones, [...own, ...this.#interfaceEndpoints.all]);
      this.#forwardZones = new Routes(zones).zones();
    });
    const { workers, cacheBytes } = this.#settings;
    this.#serverSettings.set(SETTINGS_KEY, {
      node: this.#namesOptions.node,
      workers,
      cacheBytes,
      listen: this.#listen.map(formatEndpoint),
      aliases: this.#aliases,
      forwardZones: this.#forwardZones.map((zone) => ({ ...zone, upstreams: zone.upstreams.map(formatEndpoint) })),
      mesosZone: this.#mesosZone?.name,
      shortNames: this.#shortNames && { ...this.#shortNames, searchDomains: this.#searchDomains },
      internal: this.#internal,
      ...this.#processSettings(),
    });
    return isValid;
  }

  /**
   * Forwards the Mesos-DNS zone to the masters. Other names go to the configured upstreams or, by default, to the
   * servers in the original resolv.conf.
   */
  #buildForwardZones(): ForwardZone[] {
    const { upstreams, forwardZones } = this.#settings;
    // With dns_upstreams, the file contributes only its timeouts.
    const conf =
      upstreams === undefined ? this.#readHostConf() : tryOr(() => this.#readHostConf(), parseResolvConf(""));
    this.#searchDomains = conf.search;
    return [
      ...(this.#hasMesosNames ? [] : [this.#buildMesosForwardZone()]),
      ...this.planHostZones(conf).zones,
      ...forwardZones.map((each) => ({ ...each, policy: parseTimeouts(conf) })),
    ];
  }

  #buildMesosForwardZone(): ForwardZone {
    const snapshot = this.#view.snapshot();
    const { masters, node } = deriveClusterAddresses(snapshot, this.#namesOptions);
    const servers = snapshot.nodes.select(servesMesosDns);
    const all = new Set([...masters, ...servers.flatMap(({ fact }) => fact.body.addresses[0] ?? []).sort()]);
    const others = [...all].filter((address) => this.#mesosZone === undefined || !node.includes(address));
    return buildMesosForwardZone(others, [...listMasters(snapshot.nodes), ...servers]);
  }

  /** If the agent maintains the file, another program's version counts only after a probe has made it the original. */
  #readHostConf(): ResolvConf {
    const { resolvConf } = this.#settings;
    const file = new ResolvConfFile(resolvConf);
    return (resolvConf.isEnabled ? file.saved() : undefined) ?? file.before();
  }

  /** Returns false if the action fails. */
  #attempt(operation: string, action: () => void): boolean {
    try {
      action();
      this.#problems.clear(operation);
      return true;
    } catch (error) {
      this.noteFailure(operation, error);
      return false;
    }
  }
}

/** Returns the servers on the network that a zone depends on. */
function listServers({ upstreams, relay }: ForwardZone): readonly Endpoint[] {
  return relay?.servers.flatMap((text) => tryParseScopedUpstream(text) ?? []) ?? upstreams;
}
