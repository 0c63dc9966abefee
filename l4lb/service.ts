import { compareIp, type Ip } from "../lib/address.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";

export type VipProtocol = "tcp" | "udp";

/**
 * The load balancing algorithm, named as in ipvsadm(8): `wlc` (weighted least connections), `rr` (weighted round
 * robin), `sh` (source hashing) or `mh` (Maglev source hashing, which moves few clients when backends change). Data
 * planes that cannot count connections use weighted random selection for `wlc` and `rr`.
 */
export type Scheduler = "wlc" | "rr" | "sh" | "mh";

/** Identifies a service in the kernel. */
export interface ServiceKey {
  readonly protocol: VipProtocol;
  readonly ip: Ip;
  /** 1 … 65535. */
  readonly port: number;
}

/** A destination for a service's connections. */
export interface Backend {
  /** Must be in the same family as the service address. */
  readonly ip: Ip;
  /** 1 … 65535. */
  readonly port: number;
  /** The relative share of new connections, from 0 to `MAX_WEIGHT`. At 0, only existing connections continue. */
  readonly weight: number;
}

/** The maximum backend weight in all data planes. IPVS alone would allow more (IP_VS_MAX_WEIGHT). */
export const MAX_WEIGHT = 65_535;

/** The desired or actual state of one virtual IP port, independent of the data plane. */
export interface Service extends ServiceKey {
  readonly scheduler: Scheduler;
  /** Seconds that a client keeps its backend after its last new connection, up to 86,400. 0 disables affinity. */
  readonly affinity: number;
  /** Unique and sorted by `compareBackends`. If empty, connections are refused. */
  readonly backends: readonly Backend[];
}

/** Formats a service for map keys and messages: `tcp 11.0.0.1:80`, `udp [fd01:c::1]:53`. */
export function serviceName(key: ServiceKey): string {
  return `${key.protocol} ${formatEndpoint(key)}`;
}

/** Formats a backend as a key that is unique within its service: `9.0.1.5:8080`. */
export function backendName(backend: Pick<Backend, "ip" | "port">): string {
  return formatEndpoint(backend);
}

/** Orders the backends of one service: by address, then by port. */
export function compareBackends(a: Backend, b: Backend): number {
  return compareIp(a.ip, b.ip) || a.port - b.port;
}

/**
 * Merge-joins two sorted backend lists on address and port. `visit` receives each backend's index in both lists, with
 * undefined for a list that lacks it.
 */
export function joinBackends(
  before: readonly Backend[],
  after: readonly Backend[],
  visit: (from: number | undefined, to: number | undefined) => void,
): void {
  for (let from = 0, to = 0; from < before.length || to < after.length;) {
    const [old, next] = [before[from], after[to]];
    const order = old === undefined ? 1 : next === undefined ? -1 : compareBackends(old, next);
    visit(order <= 0 ? from++ : undefined, order >= 0 ? to++ : undefined);
  }
}
