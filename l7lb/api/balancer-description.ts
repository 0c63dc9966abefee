import type { ApiState } from "../../agent/http/state.ts";
import { L7_STATE } from "../agent/state.ts";
import { parseGroups } from "../marathon-lb/port.ts";
import { listBackendEntries } from "../report.ts";
import type { BalancerDescription, RouteTrace } from "./balancer-query.ts";
import { buildL7TraceBody } from "./l7.ts";

/** Leaves room below the size limit of a response. */
const MAX_DESCRIPTION_BYTES = 3 * 1024 * 1024;
const MAX_HOPS = 250;

/** Describes this node's load balancers, without notes. */
export function describeBalancers(state: Pick<ApiState, "config">): BalancerDescription {
  const pools = [...(L7_STATE.read(state)?.pools() ?? [])].map((report) => {
    const failure = report.balancer()?.failure;
    const problems = [...report.problems()].filter(({ isNote }) => isNote !== true);
    return { name: report.name, ...(failure && { failure }), problems, backends: listBackendEntries(report) };
  });
  const { l7, l7_groups } = state.config;
  return { groups: l7 === "on" ? parseGroups(l7_groups) : [], pools, omitted: 0 };
}

/** Omits and counts the problems and backends that exceed the size limit. */
export function limitDescription(
  description: BalancerDescription,
  maxBytes = MAX_DESCRIPTION_BYTES,
): BalancerDescription {
  let [remaining, omitted] = [maxBytes, 0];
  const fits = (item: object): boolean => {
    const size = Buffer.byteLength(JSON.stringify(item));
    const hasRoom = size <= remaining;
    if (hasRoom) remaining -= size;
    else omitted += 1;
    return hasRoom;
  };
  const pools = description.pools.map((pool) => ({
    ...pool,
    problems: pool.problems.filter(fits),
    backends: pool.backends.filter(fits),
  }));
  return { ...description, pools, omitted };
}

/** Without a scheme or port, uses the first port and scheme on which this node routes the hostname. */
export function traceRoute(state: object, url: string): RouteTrace {
  const trace = (target: string): RouteTrace => {
    const { hops, backend } = buildL7TraceBody(state, new URLSearchParams({ url: target }));
    return { hops: hops.slice(0, MAX_HOPS), ...(backend !== undefined && { backend }) };
  };
  const [, host, path = ""] = /^([^:/]+)(\/.*)?$/.exec(url) ?? [];
  if (host === undefined) return trace(url);
  const traces = [...(L7_STATE.read(state)?.pools() ?? [])]
    .flatMap(({ pool }) => pool().frontends.filter(({ by }) => by === "routes" || by === "rules"))
    .map(({ tls, port }) => trace(`${tls === undefined ? "http" : "https"}://${host}:${port}${path}`));
  return traces.find(({ backend }) => backend !== undefined) ?? traces[0] ?? trace(url);
}
