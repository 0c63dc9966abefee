import * as v from "valibot";
import { isNodeId } from "../allocation/types.ts";
import { storeSchema } from "../definition/kinds/leadership.ts";
import { defineMethod } from "../rpc/rpc.ts";

/** The RPC timeout for operator commands. It is shorter than the HTTP API's response timeout. */
const timeoutMs = 28_000;
const empty = v.object({});
const node = v.pipe(v.string(), v.check(isNodeId, "expected a node ID"));
const status = v.object({
  store: storeSchema,
  masters: v.array(node),
  leader: v.optional(node),
  problem: v.optional(v.string()),
});

export const STATUS = defineMethod({ name: "masters.status", request: empty, response: status });

/** Runs on the node that becomes a master. */
export const PROMOTE = defineMethod({ name: "masters.promote", request: empty, response: status, timeoutMs });

/** Makes a master stop allocating and store its last allocations in the cluster definition. */
export const PAUSE = defineMethod({ name: "masters.pause", request: empty, response: empty, timeoutMs: 3000 });

export const MOVE_STORE = defineMethod({
  name: "masters.move-store",
  request: v.object({ store: storeSchema }),
  response: status,
  timeoutMs,
});

export const FORGET = defineMethod({
  name: "masters.forget",
  request: v.object({ nodes: v.array(node) }),
  response: empty,
  timeoutMs,
});

export const RENUMBER = defineMethod({
  name: "masters.renumber",
  request: v.object({ node }),
  response: v.object({ subnets: v.array(v.string()) }),
  timeoutMs,
});
