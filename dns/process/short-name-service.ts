import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { createClientNames, createClientWait } from "../client-names.ts";
import { DNS_PORT } from "../endpoint.ts";
import { RecordWaits } from "../record-waits.ts";
import { createSandboxServers, type SandboxControl, type SandboxServerOptions } from "../sandbox/servers.ts";
import type { DnsServer } from "../server.ts";
import { ShortNames } from "../short-names.ts";
import { createTable, type Entries, type ServerSettings } from "./tables.ts";

export interface ShortNameEnvironment extends Pick<SandboxServerOptions, "accessSandbox" | "clock" | "log"> {
  readonly isAgentPresent: () => boolean;
}

/** Resolves short names: inside Docker containers, and on the node's DNS addresses for other containers. */
export class ShortNameService {
  readonly endpoints = createTable<Entries["endpoints"]>((key, container) => this.#shortNames?.set(key, container));
  readonly #environment: ShortNameEnvironment;
  #shortNames: ShortNames | undefined;

  constructor(environment: ShortNameEnvironment) {
    this.#environment = environment;
  }

  start(server: DnsServer, settings: () => ServerSettings, isLoading: () => boolean): SandboxControl {
    const { isAgentPresent, clock } = this.#environment;
    const isClosed = (overlay: string): boolean => settings().shortNames?.closedOverlays.includes(overlay) === true;
    const shortNames = new ShortNames({ self: settings().node, isClosed });
    this.#shortNames = shortNames;
    for (const key of this.endpoints.keys()) shortNames.set(key, this.endpoints.get(key));
    const sources = { shortNames, settings: () => settings().shortNames, isLive: isAgentPresent };
    const waits = new RecordWaits({ ...sources, hasRecord: (name) => server.hasRecord(name), clock });
    const options = { ...sources, waits, isLoading, serves: (name: string) => server.serves(name) };
    const clientNames = createClientNames(options);
    server.setClientNames(
      (query, address, canHold) => settings().shortNames && clientNames(query, address, canHold),
      createClientWait(options, (message) => server.answer(message, "udp")),
    );
    return createSandboxServers({
      ...this.#environment,
      shortNames,
      waits,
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
