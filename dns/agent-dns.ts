import type { FactView } from "../facts/view.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { equalIp, formatIp, type Prefix, parseIp } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { formatEndpoint } from "../lib/endpoint.ts";
import { messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { type Loop, startLoop } from "../lib/loop.ts";
import { ProblemRegistry } from "../lib/problems.ts";
import type { Services } from "../lib/services.ts";
import { runSliced } from "../lib/time-slice.ts";
import { type Alias, resolveLocalRecords } from "./answer.ts";
import { DnsReconciler } from "./apply.ts";
import { deriveClusterAddresses } from "./cluster-addresses.ts";
import type { Endpoint } from "./endpoint.ts";
import type { Forwarder } from "./forward/forwarder.ts";
import { lookUpExternal } from "./forward/lookup.ts";
import { type ForwardZone, rejectSelfForwarding } from "./forward/route.ts";
import { startForwarder } from "./forwarding.ts";
import { readOriginalServers } from "./host-upstreams.ts";
import { InterfaceEndpoints } from "./interface-endpoints.ts";
import { withoutWildcards } from "./mesos/zone.ts";
import type { Query } from "./message.ts";
import { isUnder, type Name } from "./name.ts";
import { Names, type NamesOptions } from "./names.ts";
import { buildDomainAliases } from "./naming.ts";
import type { DnsRecord } from "./record.ts";
import type { DnsRepair, DnsReport, DnsState } from "./report.ts";
import type { SandboxHandover } from "./sandbox/handover.ts";
import { DnsServer } from "./server.ts";
import type { DnsSettings } from "./settings.ts";
import { traceName } from "./trace.ts";
import type { Zone } from "./zone.ts";

const MAX_REPAIR_HISTORY = 10;

/**
 * Size of the workers' shared table, enough for 500,000 names. The main thread answers for names that do not fit. Only
 * used pages consume memory. However, the garbage collector counts the full size as part of the heap, so it runs less
 * often if the table is larger.
 */
export const TABLE_BYTES = 1 << 26;
/** A task has four names or more, and clients query few of them. Further names enter the table on demand. */
const PRELOADED_NAMES = 10_000;

/** Interval between reconciliation passes, which bounds the time to repair drift. */
const POLL_INTERVAL_MS = 2000;
const FIRST_RETRY_MS = 500;
const MAX_RETRY_MS = 30_000;
/** The Mesos-DNS port on DC/OS (gen/dcos-config.yaml). */
export const MESOS_DNS_PORT = 61_053;
/** The Mesos-DNS forward zone, and the maximum number of masters used as its upstreams. */
const MESOS_DNS = { zone: "mesos", port: MESOS_DNS_PORT, maxMasters: 8 } as const;
/** TTL cap for Mesos-DNS responses, in seconds. The Mesos-DNS default of 60 s is too long after a leader change. */
const MAX_MESOS_TTL = 5;

/** The configuration that the standby responder needs in addition to the records. */
export interface Handover {
  readonly zones: readonly Zone[];
  readonly aliases: readonly Alias[];
  readonly listen: readonly Endpoint[];
  readonly forwardZones: readonly ForwardZone[];
  readonly cacheBytes: number;
  readonly workers: number;
  /** True if the agent had not loaded all records. Older releases omit this field. */
  readonly isPartial?: boolean;
  /** The containers in which to resolve short names. Older releases omit and ignore this field. */
  readonly sandboxes?: SandboxHandover;
}

export interface AgentDnsOptions extends Pick<Services, "log" | "clock"> {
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
  /** Returns true while records may still be missing after the start. */
  readonly isLoading?: () => boolean;
  /** Set if this node runs Mesos-DNS: the zone to serve locally and its additional listen endpoints. */
  readonly mesos?: { readonly zone: Zone; readonly listen: readonly Endpoint[] };
}

/**
 * A node's DNS server. Builds local zones from facts, forwards other queries, and reconciles the kernel configuration.
 */
export class AgentDns {
  readonly names: Names;
  readonly server: DnsServer;
  readonly forwarder: Forwarder;
  #settings: DnsSettings;
  #vipRanges: readonly Prefix[];
  #overlayRanges: readonly Prefix[];
  #upstreams: readonly string[] = [];
  readonly #reconciler: DnsReconciler;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #view: FactView;
  readonly #isLoading: () => boolean;
  readonly #mesosListen: readonly Endpoint[];
  readonly #mesosZone: Zone | undefined;
  readonly #namesOptions: NamesOptions & { publicAddresses: readonly string[] };
  readonly #interfaceEndpoints: InterfaceEndpoints;
  /** The server shares this list, so `setClusterId` changes it in place. */
  readonly #aliases: ReturnType<typeof buildDomainAliases>;
  readonly #loop: Loop;
  readonly #unsubscribe: () => void;
  /** Current errors by operation. */
  readonly #problems = new ProblemRegistry();
  #appliedZones: readonly ForwardZone[] | undefined;
  #hasReconciled = false;
  #repairs: readonly DnsRepair[] = [];
  #hasMesosNames = false;
  #isAnswering = false;
  #isFrozen = false;

  constructor(options: AgentDnsOptions) {
    this.#clock = options.clock;
    const {
      clock,
      settings,
      vipRanges,
      overlayRanges = [],
      kernel,
      log,
      node,
      view,
      mesos,
      dcosMasters,
      isLoading,
    } = options;
    const { workers, cacheBytes, custom } = settings;
    const listen = [...settings.listen, ...(mesos?.listen ?? [])];
    this.#mesosListen = mesos?.listen ?? [];
    this.#settings = settings;
    this.#vipRanges = vipRanges;
    this.#overlayRanges = overlayRanges;
    this.#log = log;
    this.#view = view;
    this.#isLoading = isLoading ?? (() => false);
    this.#aliases = buildDomainAliases(settings.clusterId);
    this.#reconciler = new DnsReconciler({ ...settings, kernel });
    this.#interfaceEndpoints = new InterfaceEndpoints(kernel, settings);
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
    this.forwarder = startForwarder({ zones: [], listen, cacheBytes, log });
    this.#attempt("listen addresses", () => this.#findInterfaceEndpoints());
    this.#attempt("upstreams", () => this.#syncUpstreams());
    // Add the addresses first so that the server can bind them on its first attempt.
    this.#attempt("kernel", () => this.#syncKernel());
    this.server = this.#createServer(workers);
    this.#unsubscribe = view.subscribe((delta, snapshot) => {
      this.names.change(delta, snapshot);
      this.server.publish();
      const { added, changed, removed } = delta.nodes;
      if (added.length + changed.length + removed.length > 0) this.#loop.request();
    });
    this.#loop = startLoop({
      run: () => this.#reconcile(),
      clock,
      random: Math.random,
      minGapMs: FIRST_RETRY_MS,
      maxGapMs: POLL_INTERVAL_MS,
      backoff: { first: FIRST_RETRY_MS, max: MAX_RETRY_MS },
      onFailure: () => {},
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

  /** Returns the read-only view used by the HTTP API and the CLI. */
  state(): DnsState {
    const { zones } = this.names;
    const authority = { zones, aliases: this.#aliases };
    return {
      aliases: this.#aliases,
      answers: (name, type) => resolveLocalRecords(name, type, authority),
      records: () => zones.records(),
      trace: (name, type) => {
        return traceName(name, type, { ...authority, sources: this.names.sources(this.#view.snapshot()) });
      },
      explain: (name, type) => this.forwarder.explain(name, type),
      lookUp: (name, type) => lookUpExternal(this.forwarder, name, type),
      report: () => this.#buildReport(),
      repairs: () => this.#repairs,
      upstreams: () => this.#upstreams,
      isDeferring: () => !this.#isAnswering,
      zoneCounts: () => zones.counts(),
      times: () => this.forwarder.times(),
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
    if (!this.#hasMesosNames && this.#mesosZone !== undefined) {
      this.#hasMesosNames = true;
      this.names.zones.open(this.#mesosZone);
      this.#attempt("upstreams", () => this.#syncUpstreams());
      if (this.#isAnswering) this.server.listen(this.#mesosListen);
    }
    this.server.publish();
  }

  /** Returns the addresses of the masters. */
  masters(): readonly string[] {
    return deriveClusterAddresses(this.#view.snapshot(), this.#namesOptions).masters;
  }

  /** Sets the addresses of `public.thisnode.thisdcos.directory`, in canonical form. */
  setPublicAddresses(addresses: readonly string[]): void {
    this.#namesOptions.publicAddresses = addresses;
    this.names.refreshCluster(this.#view.snapshot());
    this.server.publish();
  }

  /** Serves the cluster's names under `<clusterId>.dcos.directory` too. */
  setClusterId(clusterId: string): void {
    this.#aliases.splice(0, this.#aliases.length, ...buildDomainAliases(clusterId));
  }

  /** Applies a changed list of DC/OS masters. */
  updateMasters(): void {
    this.names.refreshCluster(this.#view.snapshot());
    this.server.publish();
    this.#loop.request();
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
    const steps = runSliced(this.names.ranges([...this.#vipRanges, ...this.#overlayRanges]), this.#clock);
    this.server.publish();
    void steps.then(() => this.#isFrozen || this.server.publish());
  }

  /** Applies the settings that can change while the server runs. */
  reconfigure({ upstreams, forwardZones }: DnsSettings, vipRanges: readonly Prefix[]): void {
    this.#settings = { ...this.#settings, upstreams, forwardZones };
    this.#attempt("upstreams", () => this.#syncUpstreams());
    if (Bun.deepEquals(vipRanges, this.#vipRanges)) return;
    this.#vipRanges = vipRanges;
    this.#applyRanges();
  }

  /** Starts answering queries. */
  listen(): void {
    this.#isAnswering = true;
    this.server.listen([...this.#settings.listen, ...(this.#hasMesosNames ? this.#mesosListen : [])]);
    this.#attempt("listen addresses", () => this.#syncInterfaceEndpoints());
  }

  /** Returns true once every listen address is bound. */
  isListening(): boolean {
    return this.#listUnbound().length === 0;
  }

  /** Returns the configuration for the standby responder. */
  handover(): Handover {
    return {
      zones: this.names.zones.zones(),
      aliases: this.#aliases,
      // The standby responder cannot bind a discovered address that another program uses.
      listen: this.#listen.filter((each) => !this.#interfaceEndpoints.current.includes(each) || this.#isBound(each)),
      forwardZones: this.#appliedZones ?? this.#buildForwardZones(),
      cacheBytes: this.#settings.cacheBytes,
      workers: this.#settings.workers,
      ...(this.#isLoading() && { isPartial: true }),
    };
  }

  /** Stops following the view, so that no answer is newer than the records that the standby responder receives. */
  freeze(): void {
    this.#isFrozen = true;
    this.#unsubscribe();
    this.names.finishRanges();
  }

  /** Stops serving. Addresses and rules stay in place. */
  async stop(): Promise<void> {
    this.freeze();
    await this.#loop.stop();
    await this.server.stop();
    this.forwarder.stop();
  }

  /** The server binds no address until `listen` is called. */
  #createServer(workers: number): DnsServer {
    return new DnsServer({
      listen: [],
      zones: this.names.zones,
      authority: { aliases: this.#aliases, rewrite: (query) => this.#rewriteQuery(query), isLoading: this.#isLoading },
      forward: this.forwarder,
      workers,
      tableBytes: TABLE_BYTES,
      preloadedNames: PRELOADED_NAMES,
      clock: this.#clock,
      log: this.#log,
    });
  }

  /** Applies Mesos-DNS wildcard handling to queries in its zone. */
  #rewriteQuery(query: Query): Query {
    const zone = this.#mesosZone?.name;
    return zone !== undefined && isUnder(query.name, zone) ? withoutWildcards(query) : query;
  }

  #isBound({ ip, port }: Endpoint): boolean {
    return this.server.bound().some((bound) => bound.udpPort === port && equalIp(bound.ip, ip));
  }

  #listUnbound(): Endpoint[] {
    return this.#listen.filter((endpoint) => !this.#isBound(endpoint));
  }

  #buildReport(): DnsReport {
    const { workers } = this.#settings;
    const bound = this.server.bound().map(({ ip, udpPort }) => formatEndpoint({ ip, port: udpPort }));
    const { names, bytes, answered } = this.server.fastPath();
    return {
      listening: bound,
      waiting: this.#listUnbound().map(formatEndpoint),
      problems: this.#problems.list(),
      workers,
      fastNames: names,
      fastBytes: bytes,
      fastAnswers: answered,
      forwarding: this.forwarder.status(),
    };
  }

  /** Runs every reconciliation step, then throws if any failed. */
  #reconcile(): void {
    const results = [
      this.#attempt("kernel", () => this.#syncKernel()),
      this.#attempt("listen addresses", () => this.#syncInterfaceEndpoints()),
      this.#attempt("upstreams", () => this.#syncUpstreams()),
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

  #syncInterfaceEndpoints(): void {
    try {
      this.#findInterfaceEndpoints();
    } finally {
      if (this.#isAnswering) this.server.listen(this.#interfaceEndpoints.takeNew());
    }
  }

  #syncUpstreams(): void {
    const zones = this.#buildForwardZones();
    rejectSelfForwarding(zones, this.#interfaceEndpoints.all);
    if (Bun.deepEquals(zones, this.#appliedZones)) return;
    this.forwarder.setZones(zones);
    this.#upstreams = [...new Set(zones.flatMap(({ upstreams }) => upstreams.map(({ ip }) => formatIp(ip))))].sort();
    this.#appliedZones = zones;
  }

  /**
   * Forwards the Mesos-DNS zone to the masters. Other names go to the configured upstreams or, by default, to the
   * servers in the original resolv.conf.
   */
  #buildForwardZones(): ForwardZone[] {
    const { upstreams, forwardZones } = this.#settings;
    const { masters: all, node } = deriveClusterAddresses(this.#view.snapshot(), this.#namesOptions);
    const masters = this.#mesosZone === undefined ? all : all.filter((address) => !node.includes(address));
    const defaultUpstreams = upstreams ?? readOriginalServers(this.#settings, this.#interfaceEndpoints.all);
    const mesos = masters
      .slice(0, MESOS_DNS.maxMasters)
      .map((address) => ({ ip: parseIp(address), port: MESOS_DNS.port }));
    const { zone } = MESOS_DNS;
    const mesosForwardZone = { zone, upstreams: mesos, assumed: true, maxTtlSeconds: MAX_MESOS_TTL };
    return [
      ...(this.#hasMesosNames ? [] : [mesosForwardZone]),
      { zone: "", upstreams: defaultUpstreams },
      ...forwardZones,
    ];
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
