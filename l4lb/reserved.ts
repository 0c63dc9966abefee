import type { NodeFact } from "../facts/fact.ts";
import {
  contains,
  formatIp,
  formatPrefix,
  hostPrefix,
  type Ip,
  networkPrefix,
  type Prefix,
  parseIp,
  parsePrefix,
} from "../lib/address.ts";

/** An address range and a description of its user, such as `network dcos (9.0.0.0/8)`. */
export interface ReservedRange {
  readonly prefix: Prefix;
  readonly by: string;
}

/** The addresses that the cluster itself uses. Built only from replicated facts, so that all nodes agree. */
export class ReservedAddresses {
  /** Descriptions by canonical address. */
  readonly #addresses = new Map<string, string>();
  readonly #overlayRanges: readonly ReservedRange[];
  /** The ranges that a binding can open, longest prefix first. */
  readonly #bindable: readonly ReservedRange[];

  constructor(nodes: Iterable<NodeFact>, overlayRanges: readonly ReservedRange[]) {
    this.#overlayRanges = overlayRanges;
    const bindable = new Map<string, ReservedRange>();
    const addBindable = (prefix: Prefix, by: string): void => void bindable.set(formatPrefix(prefix), { prefix, by });
    // Later entries replace earlier ones, so the message names the first node in alphabetical order.
    for (const { body } of [...nodes].sort((a, b) => (a.owner < b.owner ? 1 : -1))) {
      const { name, addresses, publicAddresses = [], reserved } = body;
      for (const text of reserved?.interfaces ?? []) {
        const address = parsePrefix(text);
        const network = networkPrefix(address);
        this.#addresses.set(formatIp(address.ip), `an address of node ${name}`);
        addBindable(network, `in the network ${formatPrefix(network)} of node ${name}`);
      }
      for (const text of reserved?.upstreams ?? [])
        addBindable(hostPrefix(parseIp(text)), `a DNS upstream of node ${name}`);
      for (const text of reserved?.dns ?? []) this.#addresses.set(text, "an address of the DNS server");
      for (const text of [...addresses, ...publicAddresses]) this.#addresses.set(text, `an address of node ${name}`);
    }
    this.#bindable = [...bindable.values()].sort((a, b) => b.prefix.length - a.prefix.length);
  }

  /** Describes the user of an address that no binding can open. */
  findOwner(ip: Ip): string | undefined {
    const range = this.#overlayRanges.find(({ prefix }) => contains(prefix, ip));
    return this.#addresses.get(formatIp(ip)) ?? (range && `in ${range.by}`);
  }

  /** Returns the narrowest node network or DNS upstream that contains the address. */
  findBindable(ip: Ip): ReservedRange | undefined {
    return this.#bindable.find(({ prefix }) => contains(prefix, ip));
  }
}
