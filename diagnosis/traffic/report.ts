// The body of `GET /v1/traffic`. This file has no imports because it is also compiled for the browser.

/**
 * `service`: the tasks or containers with one `SERVICE.GROUP`. `node`: a node's own processes, including host-mode
 * clients. `balancer`: a layer 7 load balancer. `vip`: a virtual IP that selected no backend. `dns`: the local DNS
 * server. `unknown`: an overlay address without a known holder. `external`: any other address.
 */
export const PARTY_KINDS = ["service", "node", "balancer", "vip", "dns", "unknown", "external"] as const;

/** The name of the `external` party that stands for all outside clients of published ports. */
export const VISITORS = "visitors";

export interface TrafficParty {
  readonly kind: (typeof PARTY_KINDS)[number];
  readonly name: string;
}

/** The traffic from one party to one port of another. */
export interface Pair {
  readonly client: TrafficParty;
  readonly server: TrafficParty;
  /** `tcp`, `udp`, or `http` for a layer 7 backend. Denials can have other IP protocols. */
  readonly protocol: string;
  /** The server's own port, or 0 if it has none or if the port differs between the service's tasks. */
  readonly port: number;
  /** The virtual IP that the client used, such as `web.marathon:80`. */
  readonly vip?: string | undefined;
  /** Up to {@link MAX_POLICIES} policies that refused the pair's traffic. They are not part of its identity. */
  readonly policies?: readonly string[] | undefined;
}

/**
 * `successes`: accepted TCP connections and UDP flows. `failures`: TCP attempts that were reset or never answered.
 * `denied`: packets that a policy refused. `requests` and `errors`: HTTP responses of a layer 7 backend, and those with
 * a 5xx status. The order is a wire format.
 */
export const COUNTERS = [
  "successes",
  "failures",
  "sentBytes",
  "receivedBytes",
  "denied",
  "requests",
  "errors",
] as const;

export type Counts = Record<(typeof COUNTERS)[number], number>;
export type PairTraffic = Pair & Counts;

/** The history consists of the current minute and this number of complete minutes. */
export const HISTORY_MINUTES = 60;
export const MINUTE_MS = 60_000;
export const MAX_PAIRS = 1000;
export const MAX_ALIASES = 200;
export const MAX_POLICIES = 10;

export interface TrafficFilter {
  /** The name of either party. A service also matches without its group. */
  readonly service?: string | undefined;
  /** The services that `service` stands for if it is another name of a workload, such as an ID. */
  readonly aliases?: string[] | undefined;
  /** Limits `service` to the server (`in`) or the client (`out`). */
  readonly direction?: "in" | "out" | undefined;
  /** With or without the port. */
  readonly vip?: string | undefined;
  readonly protocol?: string | undefined;
}

export interface TrafficQuery extends TrafficFilter {
  /** Totals cover the current minute and this number of complete minutes. */
  readonly minutes: number;
  /** The maximum number of pairs. */
  readonly limit: number;
}

export interface NodeTraffic extends Counts {
  readonly id: string;
  readonly name: string;
  /** The start of the node's history (RFC 3339). */
  readonly since: string;
}

/** A node whose traffic is missing, wholly or in part. */
export interface MissingNode {
  readonly id: string;
  readonly name: string;
  readonly state: "no-response" | "not-counting" | "overflowed";
  readonly cause: string;
}

/** The parts of a service's name, both of which can contain dots. */
export interface TrafficService {
  /** `SERVICE.GROUP`. */
  readonly name: string;
  readonly service: string;
  readonly group: string;
  /** Set if the service is the task that stands for this layer 7 pool. */
  readonly pool?: string;
}

export interface TrafficReport {
  /** The time that `total`, `pairs`, `other` and `nodes` cover. Divide a count by it to get a rate. */
  readonly seconds: number;
  readonly total: Counts;
  /** Pairs with failures, denials or errors first, and then the busiest. */
  readonly pairs: readonly PairTraffic[];
  /** The part of `total` that is not in `pairs`. */
  readonly other: Counts;
  /** Up to an hour, oldest first. `at` is the start of the minute (RFC 3339). The last minute is incomplete. */
  readonly history: readonly (Counts & { readonly at: string })[];
  /** The nodes that responded, with the traffic that each recorded. */
  readonly nodes: readonly NodeTraffic[];
  readonly incomplete: readonly MissingNode[];
  /** The services in `pairs` that still have a task or container. */
  readonly services?: readonly TrafficService[];
}
