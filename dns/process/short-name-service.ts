import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { createClientNames, createClientWait } from "../client-names.ts";
import { DNS_PORT } from "../endpoint.ts";
import { RecordWaits } from "../record-waits.ts";
import {
  createSandboxServers,
  type SandboxControl,
  type SandboxServerOptions,
  type SandboxServers,
} from "../sandbox/servers.ts";
import type { DnsServer } from "../server.ts";
import { listShortNameDomains, type NamedContainer, ShortNames } from "../short-names.ts";
import { createTable, type Entries, type ServerSettings } from "./tables.ts";

export interface ShortNameEnvironment extends Pick<SandboxServerOptions, "accessSandbox" | "clock" | "log"> {
  readonly isAgentPresent: () => boolean;
}

/** Resolves short names: inside Docker containers, and on the node's DNS addresses for other containers. */
export class ShortNameService {
  readonly endpoints = createTable<Entries["endpoints"]>((key, after, before) => this.#update(key, after, before));
  readonly #environment: ShortNameEnvironment;
  #serving:
    | { readonly shortNames: ShortNames; readonly server: DnsServer; readonly sandboxes: SandboxServers }
    | undefined;

  constructor(environment: ShortNameEnvironment) {
    this.#environment = environment;
  }

  start(server: DnsServer, settings: () => ServerSettings, isLoading: () => boolean): SandboxControl {
    const { isAgentPresent, clock } = this.#environment;
    const isClosed = (overlay: string): boolean => settings().shortNames?.closedOverlays.includes(overlay) === true;
    const shortNames = new ShortNames({ self: settings().node, isClosed });
    const sources = { shortNames, settings: () => settings().shortNames, isLive: isAgentPresent };
    const waits = new RecordWaits({ ...sources, hasRecord: (name) => server.hasRecord(name), clock });
    const options = { ...sources, waits, isLoading, serves: (name: string) => server.serves(name) };
    const clientNames = createClientNames(options);
    server.setClientNames(
      (query, address, canHold) => settings().shortNames && clientNames(query, address, canHold),
      createClientWait(options, (message) => server.answer(message, "udp")),
    );
    const sandboxes = createSandboxServers({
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
    this.#serving = { shortNames, server, sandboxes };
    for (const key of this.endpoints.keys()) this.#update(key, this.endpoints.get(key), undefined);
    return sandboxes;
  }

  /** Call this method after the settings have changed, because they determine which networks are closed or internal. */
  applySettings(): void {
    this.#serving?.sandboxes.applySettings();
  }

  #update(key: string, after: NamedContainer | undefined, before: NamedContainer | undefined): void {
    if (this.#serving === undefined) return;
    const { shortNames, server, sandboxes } = this.#serving;
    const changed = [after, before].flatMap((container) => container?.body.networks ?? []);
    shortNames.set(key, after);
    server.reserveDomains(listShortNameDomains(after), listShortNameDomains(before));
    sandboxes.withdrawShortNames(({ networks }) => changed.some(({ overlay }) => networks.includes(overlay)));
  }
}
