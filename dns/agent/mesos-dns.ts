import { lookup } from "node:dns/promises";
import type { Snapshot } from "../../facts/view.ts";
import type { Caller } from "../../inventory/adapters/mesos/http.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { DEFAULT_MESOS_MASTER_PORT } from "../../lib/dcos/names.ts";
import { messageOf } from "../../lib/error.ts";
import { type HttpServer, serveHttp } from "../../lib/listeners/http-server.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { Deferred } from "../../lib/scheduling/deferred.ts";
import type { Services } from "../../lib/services.ts";
import { VERSION } from "../../lib/version.ts";
import { MesosDnsApi } from "../mesos/api.ts";
import { configuredLabelMode, listensOnAllAddresses, type MesosDnsConfig } from "../mesos/config.ts";
import { generateMesosRecords, type MesosRecords, type RecordOptions, type SourceRule } from "../mesos/records.ts";
import { ServedNames } from "../mesos/served-names.ts";
import type { HostPort, MasterState, MesosState } from "../mesos/state.ts";
import { buildMesosZone } from "../mesos/zone.ts";
import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import type { Zone } from "../zone.ts";
import { addMissingAgents, type MesosView, removeEndedTasks, updateTasks } from "./mesos-inventory.ts";
import { createMasterDiscovery, type MesosMasters } from "./mesos-masters.ts";
import { fetchState } from "./mesos-state.ts";
import { listHostAddresses } from "./own-addresses.ts";

/**
 * Delay between a change notification and the refresh. The delay batches changes and gives the masters time to receive
 * updates from the Mesos agents.
 */
const REFRESH_DELAY_MS = 5000;
/** A master that is cut off does not refuse the connection, so the inventory is used after this time. */
const SLOW_MASTER_MS = 3000;
/** Requests fail during an election, and `leader.mesos` must follow its result soon. */
const MAX_RETRY_MS = 2000;

/** What the cluster knows about Mesos without asking a master. */
export interface ClusterKnowledge {
  readonly view: MesosView;
  readonly isHostLocal: RecordOptions["isHostLocal"];
  /** Returns the leader's address according to any node. */
  readonly findLeader: () => string | undefined;
  /** Returns the leader's address according to this node. Credentials must not go to a host that a peer names. */
  readonly findTrustedLeader: () => string | undefined;
}

export interface MesosDnsOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly config: MesosDnsConfig;
  readonly sourceRule: SourceRule;
  readonly cluster?: ClusterKnowledge;
  /** HTTP client for the masters. By default, it is built from the configuration. */
  readonly caller?: Caller;
  /** Called when a name's records change. The list is empty if the name was removed. */
  readonly onName: (name: Name, records: readonly DnsRecord[]) => void;
  /** Called once all changed names have been reported. */
  readonly onRead: () => void;
  /** Called with the error after a failed refresh, and with undefined after a successful one. */
  readonly onProblem?: (problem: string | undefined) => void;
}

/**
 * Polls the Mesos masters, generates Mesos-DNS records and serves the HTTP API. The caller serves the records over DNS.
 */
export class MesosDns {
  readonly zone: Zone;
  readonly #options: MesosDnsOptions;
  readonly #masters: MesosMasters;
  readonly #api: MesosDnsApi;
  readonly #served: ServedNames;
  #controller: Controller | undefined;
  readonly #pendingRefresh = new Deferred(() => this.#controller?.request());
  #fetching = new AbortController();
  #publishing: Promise<void> = Promise.resolve();
  #listed: readonly HostPort[] = [];
  #state: MesosState | undefined;
  /** The inventory behind the current records. Undefined while a master responds. */
  #followed: Snapshot | undefined;
  #generated: MesosRecords | undefined;
  #members: ReadonlySet<string> = new Set();
  #http: HttpServer | undefined;

  /** Throws a NetError `invalid` if the configuration is invalid. */
  constructor(options: MesosDnsOptions) {
    const { config, files } = options;
    this.#options = options;
    this.#masters = createMasterDiscovery(config, files);
    this.zone = buildMesosZone(config, config.SOASerial);
    this.#served = new ServedNames(config);
    const { serial } = this.zone.soa;
    this.#api = new MesosDnsApi(() => ({ config, generated: this.#generated, serial, version: VERSION }));
  }

  /** Starts polling. As in Mesos-DNS, the HTTP API (if enabled) starts after the first successful refresh. */
  start(): void {
    const { clock, config, cluster, log } = this.#options;
    let problem: string | undefined;
    this.#controller = startController(clock, {
      name: "mesos-dns",
      run: async () => {
        await this.#refresh();
        problem = undefined;
      },
      pace: config.RefreshSeconds * 1000,
      minGapMs: 100,
      backoff: { first: 500, max: cluster ? MAX_RETRY_MS : config.RefreshSeconds * 1000 },
      onFailure: (error, retry_ms) => {
        if (problem !== messageOf(error)) log.warn("cannot refresh", { error: messageOf(error), retry_ms });
        problem = messageOf(error);
        this.#options.onProblem?.(problem);
      },
    });
    this.#masters.watch(() => this.refresh());
  }

  /** Returns true if a master, an agent or a task had this address at the last refresh. Needs `ExternalOn`. */
  isMember(address: string): boolean {
    return this.#members.has(address);
  }

  /** The masters that the configuration or ZooKeeper names. */
  get masters(): readonly HostPort[] {
    return this.#listed;
  }

  /** Call this after a change of the leader. A request to the previous leader may never be answered. */
  refresh(): void {
    this.#fetching.abort();
    this.#controller?.requestUrgently();
  }

  /** Schedules a refresh after a short delay, ahead of the regular interval. */
  refreshSoon(): void {
    this.#pendingRefresh.request(this.#options.clock, REFRESH_DELAY_MS);
  }

  async stop(): Promise<void> {
    this.#pendingRefresh.cancel();
    this.#fetching.abort();
    await this.#masters.stop();
    await this.#controller?.stop();
    await this.#publishing;
    // Stop the HTTP server last, because a refresh that was still running may have started it.
    this.#http?.stop();
  }

  async #refresh(): Promise<void> {
    const { config, clock, onProblem } = this.#options;
    const cancel = clock.schedule(SLOW_MASTER_MS, () => void this.#followInventory());
    const state = await this.#fetch()
      .finally(cancel)
      .catch(async (error) => {
        await this.#followInventory();
        throw error;
      });
    if (state === undefined) return;
    this.#state = state;
    this.#followed = undefined;
    await this.#publish();
    onProblem?.(undefined);
    // The return of an agent changes no task, so nothing else would announce it.
    if (state.isRecovering) this.refreshSoon();
    if (config.HttpOn) this.#http ??= await this.#serve();
  }

  /** Returns undefined if the request was abandoned. */
  async #fetch(): Promise<MasterState | undefined> {
    const { config, caller, cluster, log } = this.#options;
    const onSkipped = (what: string): void => log.warn("left out of the state", { what });
    this.#listed = await this.#masters.list();
    this.#fetching = new AbortController();
    const { signal } = this.#fetching;
    // ZooKeeper lists the leader first, whereas a fixed list can start with a host that is cut off.
    const host = config.Zk === "" && this.#listed.length > 1 ? cluster?.findTrustedLeader() : undefined;
    const leader = host === undefined ? [] : [this.#toMaster(host)];
    const masters = [...leader, ...this.#listed.filter((master) => !Bun.deepEquals(master, leader[0]))];
    try {
      return await fetchState({ config, masters, caller, signal, onSkipped });
    } catch (error) {
      if (!signal.aborted) throw error;
      return undefined;
    }
  }

  #toMaster(host: string): HostPort {
    const similar = this.#listed.find((each) => each.host === host) ?? this.#listed[0];
    return { host, port: similar?.port ?? DEFAULT_MESOS_MASTER_PORT };
  }

  /** Applies the changes of the cluster while no master responds. */
  async #followInventory(): Promise<void> {
    const snapshot = this.#options.cluster?.view.snapshot();
    if (snapshot === this.#followed) return;
    this.#followed = snapshot;
    await this.#publish();
  }

  /** Serializes the updates, because each one yields to the event loop. */
  #publish(): Promise<void> {
    this.#publishing = this.#publishing
      .then(() => this.#updateRecords())
      .catch((error) => this.#options.log.error("records not updated", { error: messageOf(error) }));
    return this.#publishing;
  }

  async #updateRecords(): Promise<void> {
    const { config, log, onName, onRead } = this.#options;
    const state = this.#completeState();
    if (state === undefined) return;
    const options = await this.#buildRecordOptions(this.#listed, state);
    this.#generated = await generateMesosRecords(state, options);
    if (config.ExternalOn) this.#members = listMemberAddresses(state, this.#listed, options.resolve);
    log.debug("state read", { records: this.#generated.records.length });
    await this.#served.take(this.#generated.records, onName);
    onRead();
  }

  /** Returns undefined while neither a master nor the inventory has provided anything to serve. */
  #completeState(): MesosState | undefined {
    const { cluster } = this.#options;
    if (cluster === undefined) return this.#state;
    this.#state &&= removeEndedTasks(this.#state, cluster.view);
    if (this.#state !== undefined && this.#followed === undefined) return addMissingAgents(this.#state, cluster.view);
    const last = this.#state ?? { leader: undefined, agents: [], frameworks: [] };
    const host = cluster.findLeader();
    const leader = host === undefined || host === last.leader?.host ? last.leader : this.#toMaster(host);
    const state = updateTasks({ ...last, leader }, cluster.view);
    return state.agents.length > 0 || this.#generated !== undefined ? state : undefined;
  }

  async #buildRecordOptions(masters: readonly HostPort[], state: MesosState): Promise<RecordOptions> {
    const { config, sourceRule, cluster } = this.#options;
    const resolve = await resolveHosts([
      ...masters.concat(state.leader ?? []).map(({ host }) => host),
      ...state.agents.flatMap(({ endpoint }) => endpoint?.host ?? []),
      ...state.frameworks.flatMap(({ scheduler }) => scheduler?.host ?? []),
    ]);
    return {
      domain: config.Domain,
      labels: configuredLabelMode(config),
      sources: config.IPSources,
      sourceRule,
      isHostLocal: cluster?.isHostLocal,
      isOnOverlay: (address) => cluster?.view.snapshot().inventory.overlayOf(address) !== undefined,
      masters,
      server: config.SOAMname,
      serverAddresses: listensOnAllAddresses(config) ? listHostAddresses() : [config.Listener],
      resolve,
    };
  }

  async #serve(): Promise<HttpServer> {
    const { HTTPListener, HttpPort: port } = this.#options.config;
    const server = serveHttp("mesos-dns", { host: HTTPListener || "::", port }, ({ method, url, headers }) => {
      const path = new URL(url.startsWith("/") ? `http://localhost${url}` : url).pathname;
      const { status, type, body } = this.#api.answer({ method, path, accept: headers.get("accept") ?? "" });
      return { status, body, headers: { "Content-Type": type } };
    });
    await server.listening;
    return server;
  }
}

function listMemberAddresses(
  state: MesosState,
  masters: readonly HostPort[],
  resolve: RecordOptions["resolve"],
): Set<string> {
  const hosts = [...masters.concat(state.leader ?? []), ...state.agents.flatMap(({ endpoint }) => endpoint ?? [])];
  const tasks = state.frameworks.flatMap((framework) => framework.tasks);
  return new Set([
    ...hosts.flatMap(({ host }) => resolve(host)),
    ...tasks.flatMap(({ addresses }) => Object.values(addresses).flat()),
  ]);
}

/** Resolves each distinct host and returns a lookup function. A host that fails to resolve has no addresses. */
async function resolveHosts(hosts: Iterable<string>): Promise<(host: string) => readonly string[]> {
  const known = new Map<string, readonly string[]>();
  await Promise.all([...new Set(hosts)].map(async (host) => known.set(host, await resolveHost(host))));
  return (host) => known.get(host) ?? [];
}

async function resolveHost(host: string): Promise<readonly string[]> {
  const ip = tryParseIp(host);
  if (ip !== undefined) return [formatIp(ip)];
  try {
    return (await lookup(host, { all: true })).map(({ address }) => address);
  } catch {
    return [];
  }
}
