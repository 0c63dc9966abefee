import type { ProbedAddresses } from "../facts/kinds/node.ts";
import type { NodeView } from "../facts/view.ts";
import { contains, formatIp, type Ip, type Prefix, parsePrefix } from "../lib/address.ts";

interface Prober extends ProbedAddresses {
  readonly networks: readonly Prefix[];
  readonly isAlive: boolean;
}

/** Combines the nodes' reports about other hosts on their networks. */
export class Occupancy {
  readonly #users = new Map<string, string>();
  readonly #probers: Prober[] = [];

  constructor(nodes: Iterable<NodeView>) {
    // Later entries replace earlier ones, so the message names the first node in alphabetical order.
    for (const { fact, liveness } of [...nodes].sort((a, b) => (a.fact.owner < b.fact.owner ? 1 : -1))) {
      const { name, reserved } = fact.body;
      if (reserved === undefined) continue;
      const { probed, gateways = [], upstreams, interfaces } = reserved;
      for (const address of probed?.used ?? []) this.#users.set(address, `in use on a network of node ${name}`);
      for (const address of gateways) this.#users.set(address, `a gateway of node ${name}`);
      for (const address of upstreams) this.#users.set(address, `a DNS upstream of node ${name}`);
      if (probed === undefined) continue;
      this.#probers.push({ ...probed, networks: interfaces.map(parsePrefix), isAlive: liveness === "alive" });
    }
  }

  /** Describes the host outside the cluster that has the address. */
  findUser(ip: Ip): string | undefined {
    return this.#users.get(formatIp(ip));
  }

  /** Every live node on the network must agree, because bridges such as docker0 have the same subnet on many nodes. */
  isUnused(ip: Ip): boolean {
    const address = formatIp(ip);
    const answers = this.#probers
      .filter(({ networks }) => networks.some((network) => contains(network, ip)))
      .flatMap(({ unused, isAlive }) => (unused.includes(address) ? [true] : isAlive ? [false] : []));
    return answers.length > 0 && !answers.includes(false);
  }
}
