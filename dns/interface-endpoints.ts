import type { Kernel } from "../kernel/kernel.ts";
import { compareIp, formatIp, type Ip } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";
import type { Endpoint } from "./endpoint.ts";
import { MAX_SOCKETS } from "./fast/layout.ts";
import type { DnsSettings } from "./settings.ts";

/** The value of `dns_listen_interface` that selects every interface. */
const ALL_INTERFACES = "*";

type ListenSettings = Pick<DnsSettings, "listen" | "listenInterface" | "excluded" | "port">;

/**
 * Tracks the listen endpoints that `dns_listen_interface` selects. Each address gets its own socket, because a wildcard
 * socket could exclude no address and would conflict with local resolvers such as systemd-resolved.
 */
export class InterfaceEndpoints {
  readonly #kernel: Pick<Kernel, "link" | "addresses">;
  readonly #settings: ListenSettings;
  /** The server never closes a socket, so an address that disappears stays here, and works again if it returns. */
  readonly #all = new Map<string, Endpoint>();
  #current: readonly Endpoint[] = [];

  constructor(kernel: Pick<Kernel, "link" | "addresses">, settings: ListenSettings) {
    this.#kernel = kernel;
    this.#settings = settings;
  }

  /** The endpoints whose addresses the host had at the last update. */
  get current(): readonly Endpoint[] {
    return this.#current;
  }

  /** Every endpoint found so far. */
  get all(): readonly Endpoint[] {
    return [...this.#all.values()];
  }

  /**
   * Reads the host's addresses. Skips `upstreams`, because listening there would create a forwarding loop. If there are
   * too many addresses, keeps those that fit and throws a NetError `exhausted`.
   */
  update(upstreams: readonly Endpoint[]): void {
    const { listen, excluded, port } = this.#settings;
    const skipped = new Set([...listen, ...upstreams, ...excluded.map((ip) => ({ ip, port }))].map(formatEndpoint));
    const current = new Set<Endpoint>();
    const surplus: string[] = [];
    for (const ip of this.#listAddresses()) {
      const text = formatEndpoint({ ip, port });
      if (skipped.has(text)) continue;
      if (!this.#all.has(text) && this.#all.size + listen.length < MAX_SOCKETS) this.#all.set(text, { ip, port });
      const endpoint = this.#all.get(text);
      if (endpoint === undefined) surplus.push(formatIp(ip));
      else current.add(endpoint);
    }
    this.#current = [...current];
    if (surplus.length === 0) return;
    throw new NetError("exhausted", {
      tried: `listen for DNS queries on ${surplus.slice(0, 5).join(", ")}${surplus.length > 5 ? " and others" : ""}`,
      reason: `the DNS server has reached its limit of ${MAX_SOCKETS} addresses`,
      remedy: "exclude unneeded addresses: `dcos-net config set dns_listen_exclude ADDRESSES`",
    });
  }

  #listAddresses(): Ip[] {
    const name = this.#settings.listenInterface;
    if (name === "" || (name !== ALL_INTERFACES && this.#kernel.link(name) === undefined)) return [];
    return this.#kernel
      .addresses(name === ALL_INTERFACES ? undefined : name)
      .filter(({ address, scope, tentative }) => !tentative && !(address.ip.family === 6 && scope === "link"))
      .map(({ address }) => address.ip)
      .sort(compareIp);
  }
}
