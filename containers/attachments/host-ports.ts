import type { FirewallTable } from "../../firewall/commands.ts";
import { type ForwardedPort, HOST_PORTS, readForwardedPort } from "../../firewall/portmap-rules.ts";
import type { FirewallRecords } from "../../firewall/records.ts";
import { LIMIT } from "../../inventory/limit.ts";
import type { HostPortRange } from "../../inventory/record.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { compareText } from "../../lib/text/compare.ts";

export interface HostPortOptions {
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
 * Reads the host ports of this node's containers, so that a client's node can find the workload behind a
 * port. The firewall records cover every runtime, whereas Docker does not report the ports that a plugin publishes.
 */
export class HostPortReader {
  readonly #options: HostPortOptions;
  #cache = new Map<string, CachedRecord>();
  #ranges: ReadonlyMap<string, readonly HostPortRange[]> = new Map();
  #truncated = new Set<string>();

  constructor(options: HostPortOptions) {
    this.#options = options;
  }

  /** Returns the ranges by container address. After a failure, returns the previous result. */
  list(): ReadonlyMap<string, readonly HostPortRange[]> {
    try {
      this.#ranges = this.#describe(this.#readRecords());
    } catch (error) {
      this.#options.log.warn("host ports not published", { problem: messageOf(error) });
    }
    return this.#ranges;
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

  #describe(ports: readonly ForwardedPort[]): Map<string, HostPortRange[]> {
    const { listNodeAddresses, log } = this.#options;
    const own = listNodeAddresses();
    // If a port is bound to another address, such as loopback, other nodes reach the host itself at that port.
    const reachable = ports.filter(({ hostIp }) => hostIp === undefined || own.includes(hostIp));
    const bodies = [...Map.groupBy(reachable, ({ address }) => address)].map(([address, forwarded]) => ({
      address,
      ranges: toRanges(forwarded),
    }));
    const limit = LIMIT.hostPortRanges;
    const truncated = new Set(bodies.flatMap(({ address, ranges }) => (ranges.length > limit ? address : [])));
    for (const address of truncated.difference(this.#truncated))
      log.warn("too many host port ranges; other nodes treat the rest as ports of this node", { address, limit });
    this.#truncated = truncated;
    return new Map(bodies.map(({ address, ranges }) => [address, ranges.slice(0, limit)]));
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
