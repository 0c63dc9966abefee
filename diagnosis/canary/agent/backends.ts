import { type Subject, subjectsOf } from "../../../agent/health/finding.ts";
import type { Cluster, ClusterNode, Overlay } from "../../../cluster/networks/cluster.ts";
import { findOverlayContaining } from "../../../cluster/networks/subnet.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import type { VipReport } from "../../../l4lb/report.ts";
import { collectBackends, type VipRow } from "../../../l4lb/row.ts";
import { type Backend, backendName } from "../../../l4lb/service.ts";
import { contains, equalIp, formatIp, type Ip, parseIp } from "../../../lib/address.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { isOpenOverlay } from "../../../overlay/canary.ts";

/** The average number of other nodes that probe each backend. */
const OBSERVERS = 3;
/** Limits of one round. */
const MAX_PROBED = 8;
const MAX_SCANNED = 256;

export interface CanaryBackend extends Pick<Backend, "ip" | "port"> {
  /** The ID of the node that has the address. */
  readonly node: string;
  readonly name: string;
  readonly subjects: readonly Subject[];
}

export interface BackendScope {
  readonly cluster: Cluster;
  readonly self: string;
  /** The canary's overlay. */
  readonly overlay: Overlay;
  readonly hasIpv6: boolean;
  readonly vips: Pick<VipReport, "rows">;
  isAlive(node: string): boolean;
}

/** Rotates over the TCP backends of virtual IPs that are on a cluster node and that the canary may reach. */
export class CanaryBackends {
  #cursor: Iterator<CanaryBackend | undefined> | undefined;
  readonly #indexNodes = memoLast(
    (cluster: Cluster) => new Map(cluster.nodes.map((node) => [formatIp(node.address), node])),
  );

  /** Returns the next few backends. A node probes its own backends and a fixed share of the others. */
  next(scope: () => BackendScope): CanaryBackend[] {
    this.#cursor ??= this.#scan(scope);
    const selected: CanaryBackend[] = [];
    for (let scanned = 0; scanned < MAX_SCANNED && selected.length < MAX_PROBED; scanned++) {
      const { done, value } = this.#cursor.next();
      if (done) {
        this.#cursor = undefined;
        break;
      }
      if (value !== undefined) selected.push(value);
    }
    return selected;
  }

  /** Returns the current backends that have one of the addresses. */
  find(scope: BackendScope, addresses: readonly string[]): CanaryBackend[] {
    if (addresses.length === 0) return [];
    // The list is short, and comparing BigInts costs far less than hashing one for each backend of the cluster.
    const values = addresses.map((address) => parseIp(address).value);
    const isWanted = ({ ip }: Pick<Backend, "ip">) => values.includes(ip.value);
    const found = new Map<string, CanaryBackend>();
    for (const row of scope.vips.rows()) {
      if (!row.service.backends.some(isWanted)) continue;
      for (const backend of this.#describe(scope, row, isWanted)) if (backend) found.set(backend.name, backend);
    }
    return [...found.values()];
  }

  *#scan(readScope: () => BackendScope): Generator<CanaryBackend | undefined> {
    for (const row of readScope().vips.rows()) {
      const scope = readScope();
      const { self, cluster } = scope;
      const isAssigned = (backend: Backend, node: string) =>
        node === self ||
        Bun.hash.crc32(`${self} ${backendName(backend)}`) % Math.max(1, cluster.nodes.length - 1) < OBSERVERS;
      yield undefined;
      yield* this.#describe(scope, row, isAssigned);
    }
  }

  /** Yields undefined for each backend that is skipped, so that the caller can limit its work. */
  *#describe(
    scope: BackendScope,
    row: VipRow,
    isWanted: (backend: Backend, node: string) => boolean,
  ): Generator<CanaryBackend | undefined> {
    if (row.service.protocol !== "tcp" || (row.service.ip.family === 6 && !scope.hasIpv6)) return;
    for (const { ip, port, weight, members } of collectBackends(row)) {
      const [member] = members;
      const host = member?.fact.body.agent.addresses.values().map((each) => this.#indexNodes(scope.cluster).get(each));
      const node = host?.find((each) => each !== undefined);
      const endpoint = backendName({ ip, port });
      if (!member || !node || weight === 0 || !isReachable(member.fact) || !isWanted({ ip, port, weight }, node.name))
        yield undefined;
      else if (!scope.isAlive(node.name) || !mayReach(scope, node, ip)) yield undefined;
      else {
        const { id } = member.fact.body;
        const subjects = subjectsOf("task", id);
        yield { ip, port, node: node.name, name: `${endpoint} (task ${id})`, subjects };
      }
    }
  }
}

/** Returns the address in the name of a backend. */
export function parseBackendAddress(name: string): string {
  return /^\[?(.*?)\]?:\d+ /.exec(name)?.[1] ?? "";
}

/** A task can declare any address, but the canary contacts only those of the task's own node. */
function mayReach({ cluster, overlay: own }: BackendScope, node: ClusterNode, ip: Ip): boolean {
  const overlay = findOverlayContaining(cluster.overlays, ip);
  if (overlay === undefined)
    return isOpenOverlay(own) && [node.address, node.address6].some((each) => each && equalIp(each, ip));
  const subnet = node.subnets.get(overlay.name)?.[ip.family === 4 ? "v4" : "v6"];
  if (subnet === undefined || !contains(subnet, ip)) return false;
  return overlay.name === own.name || (isOpenOverlay(own) && isOpenOverlay(overlay));
}
