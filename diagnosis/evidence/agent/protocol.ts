import * as v from "valibot";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import { RULE_VERDICTS } from "../../../kernel/trace/events.ts";
import { formatIp, parseIp, tryParseIp } from "../../../lib/address.ts";
import { strictObject } from "../../../lib/formats/schema.ts";
import { type CapturedFlow, CONDITIONS, MAX_PEERS, MAX_SERVERS } from "../model.ts";

// The schemas of the capture routes and of the peer RPC.

export const DEFAULT_DURATION_MS = 10_000;
export const MAX_DURATION_MS = 30_000;
export const CALL_TIMEOUT_MS = 3000;
const MAX_SERVER_PORTS = 3;
const MAX_TEXT = 300;
/** These bounds exceed what a capture produces, so that a peer's limits can be higher. */
const MAX_EVENTS = 1000;
const MAX_WORDS = 32;
const MAX_NAMESPACES = 16;

const integer = (min: number, max: number) => v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max));
const list = <Item extends v.GenericSchema>(item: Item, max: number) => v.pipe(v.array(item), v.maxLength(max));
const port = integer(1, 65_535);
const name = v.pipe(v.string(), v.nonEmpty(), v.maxLength(255));
const address = v.pipe(
  v.string(),
  v.check((text) => tryParseIp(text) !== undefined, "is not an IP address"),
  v.transform((text) => formatIp(parseIp(text))),
);
/** Containers choose the names of their chains and links, and this text reaches terminals. */
const text = v.pipe(
  v.string(),
  v.transform((value) => value.slice(0, MAX_TEXT).replaceAll(/[\p{Cc}`]/gu, "?")),
);

const flowFields = {
  protocol: v.picklist(["tcp", "udp", "icmp"]),
  source: v.optional(address),
  sourcePort: v.optional(port),
  destinationPort: v.optional(port),
  serverPorts: v.optional(list(port, MAX_SERVER_PORTS)),
  destination: v.optional(address),
};
/** Requires the fields that identify a flow. */
function checkFlow<Flow extends CapturedFlow>(schema: v.GenericSchema<unknown, Flow>) {
  return v.pipe(
    schema,
    v.check(
      ({ source, destination }) =>
        new Set([source, destination].flatMap((each) => each?.includes(":") ?? [])).size === 1,
      "needs a source or a destination, both of one address family",
    ),
    v.check(
      ({ protocol, sourcePort, destinationPort }) =>
        sourcePort !== undefined || (protocol !== "icmp" && destinationPort !== undefined),
      "needs a sourcePort, or a destinationPort for TCP or UDP",
    ),
  );
}

export const captureRequest = strictObject({
  flow: checkFlow(strictObject(flowFields)),
  peers: v.optional(list(name, MAX_PEERS), []),
  clientNode: v.optional(name),
  servers: v.optional(list(address, MAX_SERVERS), []),
  durationMs: v.optional(integer(100, MAX_DURATION_MS), DEFAULT_DURATION_MS),
});

export const resultRequest = strictObject({ id: name });

const packet = v.object({
  direction: v.picklist(["request", "reply"]),
  isTunnel: v.boolean(),
  source: address,
  destination: address,
  sourcePort: integer(0, 65_535),
  destinationPort: integer(0, 65_535),
  isReset: v.optional(v.boolean()),
  destinationMac: v.optional(text),
  ttl: v.optional(v.number()),
  bytes: v.optional(v.number()),
  mark: v.optional(v.number()),
});
const family = v.picklist(["inet", "ip", "ip6", "arp", "bridge", "netdev", "unknown"]);
const words = v.optional(list(text, MAX_WORDS));
const ruleFields = {
  table: text,
  chain: text,
  handle: v.optional(integer(0, Number.MAX_SAFE_INTEGER)),
  text: v.optional(text),
};
const hookFields = {
  packet,
  traceId: v.number(),
  family,
  hook: v.picklist(["ingress", "prerouting", "input", "forward", "output", "postrouting"]),
  incoming: v.optional(text),
  outgoing: v.optional(text),
};
const event = v.variant("type", [
  v.object({
    type: v.literal("seen"),
    ...hookFields,
    position: v.picklist(["start", "end", "nat", "before-legacy", "after-legacy"]),
    legacyTable: v.optional(v.picklist(["raw", "mangle", "filter", "security"])),
  }),
  v.object({
    type: v.literal("rule"),
    ...hookFields,
    ...ruleFields,
    verdict: v.picklist(RULE_VERDICTS),
    hasUfw: v.optional(v.literal(true)),
    target: v.optional(v.object({ address, port: integer(0, 65_535) })),
  }),
  v.object({ type: v.literal("drop"), packet, reason: text, location: text, device: v.optional(text) }),
  v.object({
    type: v.literal("condition"),
    packet,
    condition: v.picklist(CONDITIONS),
    device: v.optional(text),
    address: v.optional(address),
    value: v.optional(text),
    gateway: v.optional(address),
    ports: words,
    route: words,
    hiddenHop: words,
    policy: words,
    isPolicyAtFault: v.optional(v.boolean()),
    isReturn: v.optional(v.boolean()),
  }),
]);

export const START_CAPTURE = defineMethod({
  name: "capture.start",
  request: v.object({
    flow: checkFlow(v.object(flowFields)),
    servers: list(address, MAX_SERVERS),
    durationMs: integer(100, MAX_DURATION_MS + CALL_TIMEOUT_MS),
  }),
  response: v.object({ id: name }),
  timeoutMs: CALL_TIMEOUT_MS,
});

/** Only the node that started a capture can finish it. */
export const FINISH_CAPTURE = defineMethod({
  name: "capture.finish",
  request: v.object({ id: name, sourcePort: v.optional(port) }),
  response: v.object({
    sourcePort: v.optional(port),
    namespaces: list(
      v.object({
        container: v.optional(v.object({ name: text, netns: text })),
        isTraced: v.boolean(),
        isTruncated: v.boolean(),
        events: list(event, MAX_EVENTS),
        neighborDrops: v.optional(
          list(v.object({ ...ruleFields, family, subject: address, port: v.optional(text) }), MAX_EVENTS),
        ),
      }),
      MAX_NAMESPACES,
    ),
    limits: list(text, 4 * MAX_NAMESPACES),
  }),
  timeoutMs: CALL_TIMEOUT_MS,
});
