import * as v from "valibot";
import { OVERLAY_FIELDS } from "../../../cluster/definition/kinds/overlay.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import { networkRequest } from "../../api/networks.ts";

export const MAX_USED_RANGES = 10_000;
export const MAX_PROBLEM_LENGTH = 1000;
const QUERY_TIMEOUT_MS = 4000;
const DELAY_TIMEOUT_MS = 2000;
const text = v.pipe(v.string(), v.maxLength(300));

/** Asks the leader to change a network. The timeout is shorter than the HTTP API's response timeout. */
export const CHANGE_NETWORK = defineMethod({
  name: "network.change",
  request: networkRequest,
  response: v.object({
    network: v.object({ name: text, ...OVERLAY_FIELDS, static: v.exactOptional(v.pipe(v.array(text), v.readonly())) }),
    dryRun: v.boolean(),
    pendingOn: v.pipe(v.array(text), v.readonly()),
    created: v.exactOptional(v.boolean()),
    receipt: v.exactOptional(
      v.object({
        storedOn: v.pipe(v.array(text), v.readonly()),
        nodes: v.number(),
        hasMajority: v.boolean(),
        engine: v.exactOptional(text),
      }),
    ),
  }),
  timeoutMs: 28_000,
});

/** Returns the ranges of a node's addresses and routes. */
export const LIST_USED_RANGES = defineMethod({
  name: "network.used-ranges",
  request: v.object({}),
  response: v.pipe(v.array(v.object({ prefix: text, by: text })), v.maxLength(MAX_USED_RANGES)),
  timeoutMs: QUERY_TIMEOUT_MS,
});

/**
 * Returns a node's current number of containers on a network. In contrast, the count that the node publishes by gossip
 * can be 10 seconds old.
 */
export const COUNT_CONTAINERS = defineMethod({
  name: "network.count-containers",
  request: v.object({ name: v.pipe(text, v.regex(/^[A-Za-z0-9][\w.-]*$/)) }),
  // `docker` counts the Docker containers among `containers`. `dockerNetworks` counts the Docker networks that use it.
  response: v.object({
    containers: v.number(),
    docker: v.optional(v.number()),
    dockerNetworks: v.optional(v.number()),
  }),
  timeoutMs: QUERY_TIMEOUT_MS,
});

/** Returns the reason why containers on a node cannot use a network with the given address families yet. */
export const FIND_DELAY = defineMethod({
  name: "network.find-delay",
  request: v.object({ name: text, families: v.pipe(v.array(v.picklist([4, 6])), v.maxLength(2), v.readonly()) }),
  response: v.object({
    delay: v.optional(
      v.object({ problem: v.pipe(v.string(), v.maxLength(MAX_PROBLEM_LENGTH)), isBlocked: v.boolean() }),
    ),
  }),
  timeoutMs: DELAY_TIMEOUT_MS,
});
