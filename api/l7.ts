import type { BalancerMetrics } from "../l7lb/metric.ts";
import { type BackendEntry, backendEntries, type PoolProblem } from "../l7lb/report.ts";
import { type L7Trace, traceUrl } from "../l7lb/trace.ts";
import { NetError } from "../lib/error.ts";
import { nearest } from "../lib/nearest.ts";
import { readQuery } from "./query.ts";
import type { ApiState } from "./state.ts";

/** A balancer of this node, in `GET /v1/l7`. */
export interface PoolEntry {
  readonly name: string;
  /** Why its HAProxy isn't as it should be. */
  readonly failure?: string;
  /** Seconds since the newest change that it was told of; absent before the first. */
  readonly newestEvent?: number;
  readonly counters: Readonly<BalancerMetrics>;
  readonly backends: readonly BackendEntry[];
  readonly problems: readonly PoolProblem[];
}

/** Every balancer of this node with what its process has; empty where layer 7 is off. */
export function poolEntries({ l7, now }: ApiState): PoolEntry[] {
  return [...(l7()?.pools() ?? [])].map((report) => {
    const balancer = report.balancer();
    const { failure, newestAt } = balancer ?? {};
    return {
      name: report.name,
      ...(failure !== undefined && { failure }),
      ...(newestAt !== undefined && { newestEvent: Math.max(0, Math.round((now() - newestAt) / 1000)) }),
      counters: balancer?.metrics ?? NOTHING,
      backends: backendEntries(report),
      problems: [...report.problems()],
    };
  });
}

const NOTHING: BalancerMetrics = {
  changes: 0,
  routeChanges: 0,
  reloads: 0,
  failedReloads: 0,
  repairs: 0,
  lastDelayMs: 0,
  longestDelayMs: 0,
};

const NOWHERE = { isTls: false, host: "", port: 80, path: "/" };

/** `GET /v1/l7/trace`: the way of a request for `url` through the balancers of this node. */
export function l7TraceBody({ l7 }: ApiState, query: URLSearchParams): L7Trace {
  const { url: text = "" } = readQuery(query, ["url"]);
  const state = l7();
  if (state === undefined) return traceUrl(NOWHERE, { pools: [], certificates: new Map(), suggest: () => undefined });
  const url = URL.parse(/^https?:\/\//.test(text) ? text : `http://${text}`);
  if (url === null || url.hostname === "") {
    throw new NetError("invalid", {
      tried: "trace a request",
      said: `${JSON.stringify(text.slice(0, 100))} is no URL`,
      remedy: "write one such as https://shop.example/cart",
    });
  }
  const isTls = url.protocol === "https:";
  const port = url.port === "" ? (isTls ? 443 : 80) : Number(url.port);
  const question = { isTls, host: url.hostname.toLowerCase(), port, path: url.pathname };
  return traceUrl(question, {
    pools: state.pools(),
    certificates: state.certificates(),
    suggest: (word, among) => nearest(word, among),
  });
}
