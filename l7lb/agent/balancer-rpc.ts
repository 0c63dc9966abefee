import type { Config } from "../../agent/config/config.ts";
import type { Rpc } from "../../cluster/rpc/rpc.ts";
import type { Cancel } from "../../lib/clock.ts";
import { describeBalancers, limitDescription, traceRoute } from "../api/balancer-description.ts";
import { DESCRIBE_BALANCERS, TRACE_ROUTE } from "../api/balancer-query.ts";
import type { L7State } from "../report.ts";
import { L7_STATE } from "./state.ts";

/** Lets the web UI of any node show this node's routes. */
export function serveBalancerQueries(rpc: Rpc, config: Config, l7: L7State): Cancel[] {
  const state = { config, ...L7_STATE.provide(() => l7) };
  return [
    rpc.handle(DESCRIBE_BALANCERS, () => limitDescription(describeBalancers(state))),
    rpc.handle(TRACE_ROUTE, ({ url }) => traceRoute(state, url)),
  ];
}
