import type { Protocol } from "../../inventory/task.ts";
import { integer, ipText, list, object, oneOf, type Parser, ShapeError } from "../../lib/formats/shape.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * The host ports that a node forwards to one container address. Key: `<owner>~<address>`. Owner: the container's node.
 */
export interface HostPortsFact extends FactHead {
  readonly kind: "host-ports";
  readonly body: HostPortsBody;
}

export interface HostPortsBody {
  /** The container's canonical address. */
  readonly address: string;
  readonly ranges: readonly HostPortRange[];
}

/** `count` consecutive host ports that lead to consecutive container ports. */
export interface HostPortRange {
  readonly protocol: Protocol;
  readonly host: number;
  readonly container: number;
  readonly count: number;
}

const MAX_PORT = 65_535;
const PROTOCOLS = ["tcp", "udp", "sctp"] as const;
const port = integer(1, MAX_PORT);
const rangeList = list(
  object<HostPortRange>({ protocol: oneOf(...PROTOCOLS), host: port, container: port, count: port }),
  LIMIT.hostPortRanges,
  1,
);

/** Readers expand the ranges, so their total size is limited too. */
const ranges: Parser<readonly HostPortRange[]> = (value, at) => {
  const parsed = rangeList(value, at);
  if (parsed.some(({ host, container, count }) => Math.max(host, container) + count - 1 > MAX_PORT))
    throw new ShapeError(at, `a range ends after port ${MAX_PORT}`);
  if (parsed.reduce((sum, { count }) => sum + count, 0) > PROTOCOLS.length * MAX_PORT)
    throw new ShapeError(at, "the ranges contain more ports than a host has");
  return parsed;
};

export const hostPorts: KindDefinition<HostPortsFact> = {
  kind: "host-ports",
  order: 11,
  isWrapped: true,
  body: object<HostPortsBody>({ address: ipText, ranges }),
  // The key of a wrapped fact cannot contain a colon.
  keyOf: ({ address }, owner) => `${owner}~${address.replaceAll(":", "-")}`,
};
