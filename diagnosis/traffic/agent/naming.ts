import type { Edge } from "../../../lib/net/edge.ts";
import type { Locator } from "../../../policy/agent/locator.ts";
import { formatParty, type Party } from "../../../policy/denials/denial.ts";
import { HISTORY_MINUTES, MINUTE_MS, type Pair, type TrafficParty, VISITORS } from "../report.ts";
import { isVisitor } from "../table.ts";
import type { Holders } from "./holders.ts";
import type { Target } from "./targets.ts";

/** A crawler or a scan must not fill the history with addresses. */
export const MAX_NAMED_ADDRESSES = 100;
export const MAX_NAME_LENGTH = 300;
const OTHER_ADDRESSES = "other addresses";

export interface NamingOptions extends Pick<Locator, "nodeAt" | "isOverlayAddress"> {
  readonly dnsAddresses: ReadonlySet<string>;
  readonly now: () => number;
}

export function serviceParty(name: string): TrafficParty {
  return { kind: "service", name: name.slice(0, MAX_NAME_LENGTH) };
}

/** Names the ends of edges and denials in the same way, so that they meet in one pair. */
export class PairNamer {
  readonly #options: NamingOptions;
  /** The time at which each separately listed address was last seen, oldest first. */
  readonly #addresses = new Map<string, number>();

  constructor(options: NamingOptions) {
    this.#options = options;
  }

  nameEdge(edge: Edge & Target, holders: Holders): Pair {
    const { protocol, client, destination, port, backend, vip, targetKey, targetPort } = edge;
    const calling = holders.get(client);
    const common = { client: calling ? serviceParty(calling.name) : this.#nameAddress(client), protocol, vip };
    if (vip !== undefined && backend === destination) return { ...common, server: { kind: "vip", name: vip }, port };
    if (port === 53 && this.#options.dnsAddresses.has(destination))
      return { ...common, server: { kind: "dns", name: "DNS" }, port };
    const serving = holders.get(targetKey) ?? holders.get(backend);
    const server = serving ? serviceParty(serving.name) : this.#nameAddress(backend);
    return { ...common, server, port: serving?.port ?? targetPort };
  }

  nameParty(party: Party): TrafficParty {
    if ("labels" in party) return serviceParty(formatParty(party));
    return party.kind === "node" ? { kind: "node", name: party.name } : this.#nameAddress(party.address);
  }

  #nameAddress(address: string): TrafficParty {
    if (isVisitor(address)) return { kind: "external", name: VISITORS };
    const { nodeAt, isOverlayAddress } = this.#options;
    const node = nodeAt(address);
    if (node !== undefined) return { kind: "node", name: node.name };
    const kind = isOverlayAddress(address) ? "unknown" : "external";
    return { kind, name: this.#admit(address) ? address : OTHER_ADDRESSES };
  }

  #admit(address: string): boolean {
    const now = this.#options.now();
    this.#addresses.delete(address);
    for (const [oldest, at] of this.#addresses.entries().take(1))
      if (now - at > HISTORY_MINUTES * MINUTE_MS) this.#addresses.delete(oldest);
    if (this.#addresses.size >= MAX_NAMED_ADDRESSES) return false;
    this.#addresses.set(address, now);
    return true;
  }
}
