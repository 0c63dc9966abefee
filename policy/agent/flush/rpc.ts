import * as v from "valibot";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";

export const MAX_PACKETS = 10_000;
/** A policy change waits for the responses. */
export const QUERY_LIMIT_MS = 2000;

const address = v.pipe(v.string(), v.ip());
const port = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(65_535));

/** The source address and port, and the destination address and port. */
export type Packet = [string, number, string, number];

export const READ_DIRECTIONS = defineMethod({
  name: "policy.udp-directions",
  request: v.object({
    packets: v.pipe(v.array(v.tuple([address, port, address, port])), v.maxLength(MAX_PACKETS)),
    /** The time since the caller noticed its flush. Entries are intact if they were repaired before that flush. */
    flushAgeMs: v.pipe(v.number(), v.minValue(0)),
  }),
  response: v.object({ isIntact: v.boolean(), directions: v.array(v.picklist(["original", "reply", "untracked"])) }),
  timeoutMs: QUERY_LIMIT_MS,
});
