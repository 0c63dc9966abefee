import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { formatService, type Workload } from "../../inventory/workload.ts";
import { NetError } from "../../lib/error.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { L7_STATE } from "../agent/state.ts";
import type { BalancerMetrics } from "../metric.ts";
import { type BackendEntry, listBackendEntries, type PoolProblem } from "../report.ts";
import { type L7Trace, traceUrl } from "../trace.ts";

/** An entry of `GET /v1/l7`. */
export interface PoolEntry {
  readonly name: string;
  /** The HAProxy reconciliation error, if any. */
  readonly failure?: string;
  /** Seconds since the last update. Omitted until the first update. */
  readonly newestEvent?: number;
  readonly counters: Readonly<BalancerMetrics>;
  /** The configured ports on which HAProxy does not listen. Omitted if there are none. */
  readonly blockedPorts?: readonly number[];
  readonly backends: readonly BackendEntry[];
  readonly problems: readonly PoolProblem[];
}

/** Reads the current state of each local HAProxy. Waits for at most one second. */
export async function refreshPools(api: ApiState): Promise<void> {
  await Promise.all([...(L7_STATE.read(api)?.pools() ?? [])].map(({ balancer }) => balancer()?.refresh()));
}

/** Returns the local load balancers and their HAProxy state. The list is empty if layer 7 is disabled. */
export function listPoolEntries(api: ApiState): PoolEntry[] {
  return [...(L7_STATE.read(api)?.pools() ?? [])].map((report) => {
    const balancer = report.balancer();
    const { failure, newestAt, listeners } = balancer ?? {};
    const open = new Set(listeners?.map(({ port }) => port));
    const blockedPorts = report.pool().frontends.flatMap(({ port }) => (open.has(port) ? [] : port));
    return {
      name: report.name,
      ...(failure !== undefined && { failure }),
      ...(newestAt !== undefined && { newestEvent: Math.max(0, Math.round((api.now() - newestAt) / 1000)) }),
      counters: balancer?.metrics ?? ZERO_METRICS,
      ...(blockedPorts.length > 0 && { blockedPorts }),
      backends: listBackendEntries(report),
      problems: [...report.problems()],
    };
  });
}

const ZERO_METRICS: BalancerMetrics = {
  changes: 0,
  routeChanges: 0,
  reloads: 0,
  failedReloads: 0,
  repairs: 0,
  lastDelayMs: 0,
  longestDelayMs: 0,
};

const EMPTY_REQUEST = { isTls: false, host: "", port: 80, path: "/" };

/** Handles `GET /v1/l7/trace`, which traces `url` through the local load balancers. */
export function buildL7TraceBody(api: Partial<Pick<ApiState, "facts">>, query: URLSearchParams): L7Trace {
  const { url: text = "" } = readQuery(query, ["url"]);
  const state = L7_STATE.read(api);
  if (state === undefined)
    return traceUrl(EMPTY_REQUEST, { pools: [], certificates: new Map(), suggest: () => undefined });
  const url = URL.parse(/^https?:\/\//.test(text) ? text : `http://${text}`);
  if (url === null || url.hostname === "") {
    throw new NetError("invalid", {
      tried: "trace a request",
      reason: `${JSON.stringify(text.slice(0, 100))} is not a valid URL`,
      remedy: "use a URL such as https://shop.example/cart",
    });
  }
  const isTls = url.protocol === "https:";
  const port = url.port === "" ? (isTls ? 443 : 80) : Number(url.port);
  // The URL parser resolves dot segments and backslashes, but HAProxy sees the path as the client spells it.
  const [, spelled = "/"] = /^[^/?#]*(\/[^?#]*)/.exec(text.replace(/^https?:\/\//, "")) ?? [];
  const path = spelled.toWellFormed().replace(/[^!-~]+/g, encodeURIComponent);
  const request = { isTls, host: url.hostname.replace(/\.+$/, ""), port, path };
  return traceUrl(request, {
    pools: state.pools(),
    certificates: state.certificates(),
    suggest: (word, among) => findClosestMatch(word, among),
    listIgnoring() {
      const isIgnoring = ({ ignored }: Workload) => ignored?.names?.some((name) => /^HAPROXY_\d+_VHOST$/.test(name));
      return [...new Set(api.facts?.().inventory.values().filter(isIgnoring).map(formatService))].sort();
    },
  });
}
