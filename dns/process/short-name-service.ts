import type { EndpointFact } from "../../facts/fact.ts";
import type { Changes } from "../../lib/collections/delta.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { createClientNames } from "../client-names.ts";
import { DNS_PORT } from "../endpoint.ts";
import { createSandboxServers, type SandboxControl, type SandboxServerOptions } from "../sandbox/servers.ts";
import type { DnsServer } from "../server.ts";
import { type EndpointTables, ShortNames } from "../short-names.ts";
import { createTable, type Entries, type ServerSettings } from "./tables.ts";

export interface ShortNameEnvironment extends Pick<SandboxServerOptions, "accessSandbox" | "clock" | "log"> {
  readonly isAgentPresent: () => boolean;
}

/** Resolves short names: inside Docker containers, and on the node's DNS addresses for other containers. */
export class ShortNameService {
  readonly endpoints = createTable<Entries["endpoints"]>((key, after, before) => {
    const list = (value: EndpointFact | undefined) => (value === undefined ? [] : [{ key, value }]);
    this.#onEndpoints?.({ endpoints: { added: list(after), changed: [], removed: list(before) } });
  });
  readonly #environment: ShortNameEnvironment;
  #onEndpoints: ((delta: EndpointTables<Changes<EndpointFact>>) => void) | undefined;

  constructor(environment: ShortNameEnvironment) {
    this.#environment = environment;
  }

  start(server: DnsServer, settings: () => ServerSettings, isLoading: () => boolean): SandboxControl {
    const { isAgentPresent } = this.#environment;
    const isClosed = (overlay: string): boolean => settings().shortNames?.closedOverlays.includes(overlay) === true;
    const shortNames = new ShortNames({ self: settings().node, isClosed });
    shortNames.follow({
      snapshot: () => ({ endpoints: [...this.endpoints.keys()].flatMap((key) => this.endpoints.get(key) ?? []) }),
      subscribe: (reader) => {
        this.#onEndpoints = reader;
        return () => {};
      },
    });
    const clientNames = createClientNames({ shortNames, isLoading, isLive: isAgentPresent });
    server.setClientNames((query, address) => settings().shortNames && clientNames(query, address));
    return createSandboxServers({
      ...this.#environment,
      shortNames,
      cluster: server,
      isUpstream: (ip) =>
        settings().forwardZones.some(
          ({ zone, upstreams, relay }) =>
            zone === "" && (relay?.servers ?? upstreams).includes(formatEndpoint({ ip, port: DNS_PORT })),
        ),
      isLoading,
    });
  }
}
