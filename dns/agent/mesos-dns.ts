import type { Caller } from "../../inventory/adapters/mesos/http.ts";
import { messageOf } from "../../lib/error.ts";
import { type HttpServer, serveHttp } from "../../lib/listeners/http-server.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { Deferred } from "../../lib/scheduling/deferred.ts";
import type { Services } from "../../lib/services.ts";
import { VERSION } from "../../lib/version.ts";
import { resolveHosts } from "../hosts.ts";
import { MesosDnsApi } from "../mesos/api.ts";
import { configuredLabelMode, listensOnAllAddresses, type MesosDnsConfig } from "../mesos/config.ts";
import { generateMesosRecords, type MesosRecords, type RecordOptions, type SourceRule } from "../mesos/records.ts";
import { ServedNames } from "../mesos/served-names.ts";
import type { HostPort, MesosState } from "../mesos/state.ts";
import { buildMesosZone } from "../mesos/zone.ts";
import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import type { Zone } from "../zone.ts";
import { createMasterDiscovery, type MesosMasters } from "./mesos-masters.ts";
import { fetchState } from "./mesos-state.ts";
import { listHostAddresses } from "./own-addresses.ts";

/**
 * Delay between a change notification and the refresh. The delay batches changes and gives the masters time to receive
 * updates from the Mesos agents.
 */
const REFRESH_DELAY_MS = 5000;

export interface MesosDnsOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly config: MesosDnsConfig;
  readonly sourceRule: SourceRule;
  readonly isHostLocal?: RecordOptions["isHostLocal"];
  /** HTTP client for the masters. By default, it is built from the configuration. */
  readonly caller?: Caller;
  /** Called when a name's records change. The list is empty if the name was removed. */
  readonly onName: (name: Name, records: readonly DnsRecord[]) => void;
  /** Called after each successful refresh, once all changed names have been reported. */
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
    const { clock, config, log } = this.#options;
    this.#controller = startController(clock, {
      name: "mesos-dns",
      run: () => this.#refresh(),
      pace: config.RefreshSeconds * 1000,
      minGapMs: 100,
      backoff: { first: 500, max: config.RefreshSeconds * 1000 },
      onFailure: (error, retry_ms) => {
        log.warn("cannot refresh", { error: messageOf(error), retry_ms });
        this.#options.onProblem?.(messageOf(error));
      },
    });
    this.#masters.watch(this.#controller.request);
  }

  /** Returns true if a master, an agent or a task had this address at the last refresh. Needs `ExternalOn`. */
  isMember(address: string): boolean {
    return this.#members.has(address);
  }

  /** Requests an immediate refresh. */
  refresh(): void {
    this.#controller?.request();
  }

  /** Schedules a refresh after a short delay, ahead of the regular interval. */
  refreshSoon(): void {
    this.#pendingRefresh.request(this.#options.clock, REFRESH_DELAY_MS);
  }

  async stop(): Promise<void> {
    this.#pendingRefresh.cancel();
    await this.#masters.stop();
    await this.#controller?.stop();
    // Stop the HTTP server last, because a refresh that was still running may have started it.
    this.#http?.stop();
  }

  async #refresh(): Promise<void> {
    const { config, caller, log, onName, onRead } = this.#options;
    const onSkipped = (what: string): void => log.warn("left out of the state", { what });
    const masters = await this.#masters.list();
    const state = await fetchState({ config, masters, caller, onSkipped });
    const options = await this.#buildRecordOptions(masters, state);
    this.#generated = await generateMesosRecords(state, options);
    if (config.ExternalOn) this.#members = listMemberAddresses(state, masters, options.resolve);
    log.debug("state read", { records: this.#generated.records.length });
    await this.#served.take(this.#generated.records, onName);
    onRead();
    this.#options.onProblem?.(undefined);
    if (config.HttpOn) this.#http ??= await this.#serve();
  }

  async #buildRecordOptions(masters: readonly HostPort[], state: MesosState): Promise<RecordOptions> {
    const { config, sourceRule, isHostLocal } = this.#options;
    const resolve = await resolveHosts([
      state.leader.host,
      ...masters.map(({ host }) => host),
      ...state.agents.flatMap(({ endpoint }) => endpoint?.host ?? []),
      ...state.frameworks.flatMap(({ scheduler }) => scheduler?.host ?? []),
    ]);
    return {
      domain: config.Domain,
      labels: configuredLabelMode(config),
      sources: config.IPSources,
      sourceRule,
      isHostLocal,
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
  const hosts = [state.leader, ...masters, ...state.agents.flatMap(({ endpoint }) => endpoint ?? [])];
  const tasks = state.frameworks.flatMap((framework) => framework.tasks);
  return new Set([
    ...hosts.flatMap(({ host }) => resolve(host)),
    ...tasks.flatMap(({ addresses }) => Object.values(addresses).flat()),
  ]);
}
