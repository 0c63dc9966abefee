import { type ListenerReport, reportListeners } from "../../lib/listeners/stats.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { type Endpoint, tryParseScopedUpstream } from "../endpoint.ts";
import { TABLE_BYTES } from "../fast/layout.ts";
import type { ForwardExplanation, Forwarder } from "../forward/forwarder.ts";
import { type ExternalAnswer, lookUpExternal } from "../forward/lookup.ts";
import type { QueryPolicy } from "../forward/policy.ts";
import type { ProbeVerdict } from "../forward/probe.ts";
import type { ForwardZone } from "../forward/route.ts";
import { startForwarder } from "../forwarding.ts";
import { withoutWildcards } from "../mesos/zone.ts";
import type { Query } from "../message.ts";
import { isUnder, type Name } from "../name.ts";
import type { DnsReport, ForwardTimes } from "../report.ts";
import type { SandboxControl } from "../sandbox/servers.ts";
import { DnsServer, type DnsServerOptions } from "../server.ts";
import { Replica } from "./replica.ts";
import { type ShortNameEnvironment, ShortNameService } from "./short-name-service.ts";
import { createTable, SETTINGS_KEY, type ServerSettings, type Update } from "./tables.ts";
import { ZoneReplica } from "./zone-replica.ts";

/** A task has four names or more, and clients query few of them. Further names enter the table on demand. */
const PRELOADED_NAMES = 10_000;

export interface ServiceReport extends Omit<DnsReport, "waiting" | "problems" | "workers"> {
  readonly times: readonly ForwardTimes[];
  readonly listeners: readonly ListenerReport[];
}

export type ServiceEnvironment = ShortNameEnvironment & Pick<DnsServerOptions, "openSocket">;

interface Question {
  readonly name: Name;
  readonly type: number;
}

/** Everything that the DNS process serves. It binds no socket until `serve` is called. */
export class DnsService {
  readonly replica: Replica;
  readonly #environment: ServiceEnvironment;
  readonly #zones = new ZoneReplica();
  readonly #shortNames: ShortNameService;
  readonly #settings = createTable<ServerSettings>(() => this.#applySettings());
  readonly #listen = new Set<string>();
  #serving: { readonly server: DnsServer; readonly forwarder: Forwarder } | undefined;
  #sandboxes: SandboxControl | undefined;
  /** True once any agent has sent all records. Until then, the server denies no name. */
  #isComplete = false;

  constructor(environment: ServiceEnvironment) {
    this.#environment = environment;
    this.#shortNames = new ShortNameService(environment);
    const { zones, records } = this.#zones;
    const { endpoints } = this.#shortNames;
    this.replica = new Replica({ endpoints, records, zones, settings: this.#settings });
  }

  get settings(): ServerSettings | undefined {
    return this.#settings.get(SETTINGS_KEY);
  }

  /** Throws until `serve` is called. */
  get sandboxes(): SandboxControl {
    if (this.#sandboxes === undefined) throw new Error("the DNS process is not ready");
    return this.#sandboxes;
  }

  update(updates: readonly Update[]): void {
    for (const update of updates) this.replica.apply(update);
    this.#serving?.server.publish();
  }

  /** Marks the end of the agent's initial transmission. */
  complete(): void {
    this.#isComplete = true;
    this.replica.dropInherited();
    this.#serving?.server.publish();
  }

  /** Starts answering queries, unless the service already does. Throws if it has no settings. */
  serve(): void {
    if (this.#serving !== undefined) return;
    const { clock, log } = this.#environment;
    const { workers, cacheBytes, listen } = this.#requireSettings();
    const isLoading = (): boolean => !this.#isComplete;
    const forwarder = startForwarder({ zones: [], listen: parseEndpoints(listen), cacheBytes, log });
    const server = new DnsServer({
      listen: [],
      zones: this.#zones,
      authority: { aliases: [], rewrite: (query) => this.#rewriteQuery(query), isLoading },
      forward: forwarder,
      workers,
      openSocket: this.#environment.openSocket,
      tableBytes: TABLE_BYTES,
      preloadedNames: PRELOADED_NAMES,
      clock,
      log,
    });
    this.#serving = { server, forwarder };
    this.#sandboxes = this.#shortNames.start(server, () => this.#requireSettings(), isLoading);
    this.#applySettings();
  }

  /** Returns undefined until `serve` is called. */
  report(): ServiceReport | undefined {
    if (this.#serving === undefined) return undefined;
    const { server, forwarder } = this.#serving;
    const { names, bytes, answered } = server.fastPath();
    return {
      listening: server.bound().map(({ ip, udpPort }) => formatEndpoint({ ip, port: udpPort })),
      fastNames: names,
      fastBytes: bytes,
      fastAnswers: answered,
      forwarding: forwarder.status(),
      times: [...forwarder.times()].map(([zone, { durations, failures, lastFailureAt }]) => {
        const { bounds, sum, cumulative } = durations;
        const failureAgeMs =
          lastFailureAt === undefined ? undefined : this.#environment.clock.monotonic() - lastFailureAt;
        return { zone, durations: { bounds, sum, cumulative }, failures, failureAgeMs };
      }),
      listeners: reportListeners(this.#environment.clock.monotonic()),
    };
  }

  explain({ name, type }: Question): ForwardExplanation | undefined {
    return this.#serving?.forwarder.explain(name, type);
  }

  async lookUp({ name, type }: Question): Promise<ExternalAnswer | undefined> {
    return this.#serving && (await lookUpExternal(this.#serving.forwarder, name, type));
  }

  async probe({ servers, policy }: { servers: readonly string[]; policy: QueryPolicy }): Promise<ProbeVerdict> {
    return (await this.#serving?.forwarder.check(parseEndpoints(servers), policy)) ?? "silent";
  }

  /** Answers the pending queries first. No query is lost if another process already serves the same clients. */
  async stop(): Promise<void> {
    await this.#serving?.server.stop();
    this.#serving?.forwarder.stop();
  }

  #requireSettings(): ServerSettings {
    if (this.settings === undefined) throw new Error("the DNS process has received no settings");
    return this.settings;
  }

  #applySettings(): void {
    if (this.#serving === undefined) return;
    const { aliases, forwardZones, listen, internal } = this.#requireSettings();
    this.#serving.server.setInternalNetworks(internal);
    this.#serving.server.setAliases(aliases);
    this.#shortNames.applySettings();
    this.#serving.forwarder.setZones(
      forwardZones.map((zone): ForwardZone => ({ ...zone, upstreams: parseEndpoints(zone.upstreams) })),
    );
    this.#serving.server.listen(parseEndpoints(listen.filter((endpoint) => !this.#listen.has(endpoint))));
    for (const endpoint of listen) this.#listen.add(endpoint);
  }

  #rewriteQuery(query: Query): Query {
    const zone = this.settings?.mesosZone;
    return zone !== undefined && isUnder(query.name, zone) ? withoutWildcards(query) : query;
  }
}

function parseEndpoints(texts: readonly string[]): Endpoint[] {
  return texts.flatMap((text) => tryParseScopedUpstream(text) ?? []);
}
