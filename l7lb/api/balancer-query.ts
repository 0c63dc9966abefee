import * as v from "valibot";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { BackendEntry, PoolProblem } from "../report.ts";

const TIMEOUT_MS = 3000;
const text = v.exactOptional(v.string());

/** One load balancer's backends and problems, as `l7 ls` lists them. */
export interface PoolDescription {
  readonly name: string;
  readonly failure?: string;
  readonly backends: readonly BackendEntry[];
  readonly problems: readonly PoolProblem[];
}

export interface BalancerDescription {
  /** The label groups that the node serves. */
  readonly groups: readonly string[];
  readonly pools: readonly PoolDescription[];
  /** The number of backends and problems that did not fit in the response. */
  readonly omitted: number;
}

const server = v.object({
  task: v.string(),
  ip: v.string(),
  port: v.number(),
  weight: v.number(),
  haproxy: v.fallback(v.picklist(["ok", "missing", "differs", "unknown"]), "unknown"),
  health: v.exactOptional(v.fallback(v.picklist(["up", "down", "starting", "unchecked"]), "unchecked")),
  lastCheck: text,
  connectError: text,
  reason: text,
});

const pool = v.object({
  name: v.string(),
  failure: text,
  backends: v.array(
    v.object({ name: v.string(), mode: v.string(), reachedBy: v.array(v.string()), servers: v.array(server) }),
  ),
  problems: v.array(v.object({ object: v.string(), at: text, problem: v.string(), remedy: v.string() })),
});

export const DESCRIBE_BALANCERS = defineMethod<object, BalancerDescription>({
  name: "l7.describe",
  request: v.object({}),
  response: v.object({ groups: v.array(v.string()), pools: v.array(pool), omitted: v.number() }),
  timeoutMs: TIMEOUT_MS,
});

const trace = v.object({
  hops: v.array(v.object({ hop: v.string(), ok: v.boolean(), text: v.string() })),
  backend: text,
});

export type RouteTrace = v.InferOutput<typeof trace>;

export const TRACE_ROUTE = defineMethod({
  name: "l7.trace",
  request: v.object({ url: v.pipe(v.string(), v.maxLength(2000)) }),
  response: trace,
  timeoutMs: TIMEOUT_MS,
});
