import * as v from "valibot";
import { parseEndpoint } from "../../../gossip/endpoint.ts";
import { tryParseIp } from "../../../lib/address.ts";
import type { RecordKind } from "../record.ts";

/** A node's gossip endpoint as `address:port`. The key is the node ID. */
export const contactKind: RecordKind<string> = {
  name: "contact",
  schema: v.pipe(v.string(), v.maxLength(64), v.check(isEndpoint, "expected an IP address and a port")),
};

function isEndpoint(text: string): boolean {
  const { host, port } = parseEndpoint(text);
  return tryParseIp(host) !== undefined && Number.isInteger(port) && port > 0 && port < 65_536;
}
