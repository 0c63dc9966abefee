import { vipName } from "../../../l4lb/api/vips.ts";
import type { VipRow } from "../../../l4lb/row.ts";
import { formatIp } from "../../../lib/address.ts";
import { VIP_ZONE } from "../../../lib/dcos/names.ts";
import type { Edge } from "../../../lib/net/edge.ts";

/** The kernel's counters have no backend port, so it is derived from the virtual IP's table entry. */
export interface Target {
  readonly vip?: string;
  /** The backend's port if the edge used a virtual IP, or else the port that the client used. */
  readonly targetPort: number;
  /** The {@link portKey} of the address and port, which can be a task's host port. */
  readonly targetKey: string;
  /** The virtual IP's backend ports by address, if the edge does not show which backend it selected. */
  readonly candidates?: ReadonlyMap<string, number>;
}

export function portKey(address: string, protocol: string, port: number): string {
  return `${address} ${protocol} ${port}`;
}

/** Removes the zone that all named virtual IPs share. */
export function shortenVip(name: string): string {
  return name.replace(`.${VIP_ZONE}`, "");
}

export function* addTargets<T extends Edge>(
  edges: readonly T[],
  rows: Iterable<VipRow>,
): Generator<void, (T & Target)[]> {
  const destinations = new Set(edges.map(({ destination }) => destination));
  const vips = new Map<string, { readonly vip: string; readonly ports: ReadonlyMap<string, number> }>();
  for (const { vip, service, members } of edges.length === 0 ? [] : [...rows]) {
    yield;
    const address = formatIp(service.ip);
    if (!destinations.has(address)) continue;
    const ports = new Map(members.flatMap(({ endpoints }) => endpoints.map(({ ip, port }) => [formatIp(ip), port])));
    vips.set(portKey(address, service.protocol, service.port), { vip: shortenVip(vipName(vip)), ports });
  }
  const targeted: (T & Target)[] = [];
  for (const edge of edges) {
    const { protocol, destination, port, backend } = edge;
    const key = portKey(destination, protocol, port);
    const { vip, ports } = vips.get(key) ?? {};
    // A backend that has just been removed probably had the same port as the others.
    const targetPort = ports?.get(backend) ?? ports?.values().next().value ?? port;
    const targetKey = vip === undefined ? key : portKey(backend, protocol, targetPort);
    const candidates = backend === destination && ports !== undefined && { candidates: ports };
    targeted.push({ ...edge, ...(vip !== undefined && { vip }), ...candidates, targetPort, targetKey });
    yield;
  }
  return targeted;
}
