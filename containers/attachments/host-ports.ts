import type { NodeFacts } from "../../cluster/view/node-facts.ts";
import { type HostPortRange, type HostPortsBody, hostPorts } from "../../facts/kinds/host-ports.ts";
import { LIMIT } from "../../facts/limit.ts";
import type { FirewallTable } from "../../firewall/commands.ts";
import { type ForwardedPort, HOST_PORTS, readForwardedPort } from "../../firewall/portmap-rules.ts";
import type { FirewallRecords } from "../../firewall/records.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { compareText } from "../../lib/text/compare.ts";

export interface HostPortOptions {
  readonly facts: NodeFacts;
  readonly records: FirewallRecords;
  /** Returns the node's underlay addresses. */
  readonly listNodeAddresses: () => readonly string[];
  readonly log: Log;
}

interface CachedRecord {
  readonly stamp: string | undefined;
  readonly ports: readonly ForwardedPort[];
}

/**
 * Publishes the host ports of this node's containers, so that a client's node can find the workload behind a
 * port. The firewall records cover every runtime, whereas Docker does not report the ports that a plugin publishes.
 */
export class HostPortPublisher {
  readonly #options: HostPortOptions;
  #cache = new Map<string, CachedRecord>();
  #truncated = new Set<string>();

  constructor(options: HostPortOptions) {
    this.#options = options;
  }

  /** `leased` has the containers' addresses. Does not throw: after a failure, the facts stay until the next call. */
  update(leased: ReadonlySet<string>): void {
    try {
      this.#publish(this.#describe(this.#readRecords(), leased));
    } catch (error) {
      this.#options.log.warn("host ports not published", { problem: messageOf(error) });
    }
  }

  #readRecords(): ForwardedPort[] {
    const cache = new Map<string, CachedRecord>();
    for (const table of [HOST_PORTS[4], HOST_PORTS[6]]) {
      for (const owner of this.#options.records.owners(table)) {
        const key = `${table.family} ${owner}`;
        cache.set(key, this.#readRecord(table, owner, this.#cache.get(key)));
      }
    }
    this.#cache = cache;
    return [...cache.values()].flatMap(({ ports }) => ports);
  }

  #readRecord(table: FirewallTable, owner: string, cached: CachedRecord | undefined): CachedRecord {
    const { records } = this.#options;
    const stamp = records.stamp(table, owner);
    if (cached !== undefined && cached.stamp === stamp) return cached;
    const record = records.read(table, owner);
    // A plugin may be rewriting the record.
    if (record === undefined) return { stamp: undefined, ports: cached?.ports ?? [] };
    return { stamp, ports: record.elements.flatMap((element) => readForwardedPort(element) ?? []) };
  }

  #describe(ports: readonly ForwardedPort[], leased: ReadonlySet<string>): HostPortsBody[] {
    const { facts, listNodeAddresses, log } = this.#options;
    const { inventory } = facts.view.snapshot();
    // The canary has a host port too, but is no workload.
    const isContainer = (address: string): boolean =>
      leased.has(address) || inventory.claimants(address).some(({ node }) => node === facts.id);
    const own = listNodeAddresses();
    // If a port is bound to another address, such as loopback, other nodes reach the host itself at that port.
    const reachable = ports.filter(({ hostIp }) => hostIp === undefined || own.includes(hostIp));
    const bodies = [...Map.groupBy(reachable, ({ address }) => address)]
      .filter(([address]) => isContainer(address))
      .map(([address, forwarded]) => ({ address, ranges: toRanges(forwarded) }));
    const limit = LIMIT.hostPortRanges;
    const truncated = new Set(bodies.flatMap(({ address, ranges }) => (ranges.length > limit ? address : [])));
    for (const address of truncated.difference(this.#truncated))
      log.warn("too many host port ranges; other nodes treat the rest as ports of this node", { address, limit });
    this.#truncated = truncated;
    return bodies.map(({ address, ranges }) => ({ address, ranges: ranges.slice(0, limit) }));
  }

  #publish(bodies: readonly HostPortsBody[]): void {
    const { facts } = this.#options;
    const stale = new Set([...facts.view.ownedBy(facts.id, "host-ports")].map(({ key }) => key));
    for (const body of bodies) {
      const key = hostPorts.keyOf(body, facts.id);
      facts.publisher.put({ kind: "host-ports", key, body });
      stale.delete(key);
    }
    for (const key of stale) facts.publisher.remove({ kind: "host-ports", key });
    facts.publisher.flush();
    // The publisher does not know the facts of the previous run.
    if (stale.size > 0) facts.withdrawStale(["host-ports"]);
  }
}

function toRanges(ports: readonly ForwardedPort[]): HostPortRange[] {
  const ranges: HostPortRange[] = [];
  const sorted = ports.toSorted((a, b) => compareText(a.protocol, b.protocol) || a.host - b.host);
  for (const { protocol, host, container } of sorted) {
    const last = ranges.at(-1);
    if (last?.protocol === protocol && last.host + last.count === host && last.container + last.count === container)
      ranges[ranges.length - 1] = { ...last, count: last.count + 1 };
    else ranges.push({ protocol, host, container, count: 1 });
  }
  return ranges;
}
