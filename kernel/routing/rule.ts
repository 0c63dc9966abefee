import { ipBytes, ipFromBytes, type Prefix } from "../../lib/address.ts";
import type { Rule } from "../kernel.ts";
import { optionalString } from "../links/link.ts";
import { MessageWriter, readAttributes, readU8, readU32 } from "../netlink/attribute.ts";
import { type Message, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST } from "../netlink/netlink.ts";
import { AF } from "./address.ts";

/** Constants from linux/rtnetlink.h and linux/fib_rules.h. */
const RTM_NEWRULE = 32;
const RTM_DELRULE = 33;
const RTM_GETRULE = 34;
export const FRA_DST = 1;
export const FRA_SRC = 2;
const FRA_IIFNAME = 3;
const FRA_PRIORITY = 6;
const FRA_FWMARK = 10;
const FRA_TABLE = 15;
const FRA_FWMASK = 16;
const FRA_PROTOCOL = 21;
export const FRA_IP_PROTO = 22;
const FRA_DPORT_RANGE = 24;
const IP_PROTOCOL = { tcp: 6, udp: 17 } as const;
const FR_ACT_TO_TBL = 1;
export const FIB_RULE_HEADER_LENGTH = 12;

/** Encodes `ip rule add|delete`. `add` fails if the rule exists. */
export function encodeRuleMessage(
  verb: "add" | "delete",
  { family, from, to, incoming, mark, toPort, table, priority, protocol }: Rule,
): Uint8Array {
  const writer = new MessageWriter(
    verb === "add" ? RTM_NEWRULE : RTM_DELRULE,
    NLM_F_REQUEST | (verb === "add" ? NLM_F_CREATE | NLM_F_EXCL : 0),
  );
  writer
    .u8(AF[family])
    .u8(to?.length ?? 0)
    .u8(from?.length ?? 0)
    .u8(0)
    .u8(table < 256 ? table : 0)
    .u8(0)
    .u8(0)
    .u8(FR_ACT_TO_TBL)
    .u32(0);
  if (to !== undefined) writer.attribute(FRA_DST, ipBytes(to.ip));
  if (from !== undefined) writer.attribute(FRA_SRC, ipBytes(from.ip));
  if (incoming !== undefined) writer.attributeText(FRA_IIFNAME, incoming);
  if (mark !== undefined) for (const type of [FRA_FWMARK, FRA_FWMASK]) writer.attributeU32(type, mark);
  if (priority !== undefined) writer.attributeU32(FRA_PRIORITY, priority);
  if (table >= 256) writer.attributeU32(FRA_TABLE, table);
  if (protocol !== undefined) writer.attributeU8(FRA_PROTOCOL, protocol);
  if (toPort !== undefined) {
    writer.attributeU8(FRA_IP_PROTO, IP_PROTOCOL[toPort.protocol]);
    writer.attribute(FRA_DPORT_RANGE, new Uint8Array(Uint16Array.of(toPort.port, toPort.port).buffer));
  }
  return writer.finish();
}

/** Encodes `ip rule show` for one family. */
export function encodeRuleDump(family: 4 | 6): Uint8Array {
  const writer = new MessageWriter(RTM_GETRULE, NLM_F_REQUEST);
  return writer.u8(AF[family]).u8(0).u8(0).u8(0).u8(0).u8(0).u8(0).u8(0).u32(0).finish();
}

/** Decodes an RTM_NEWRULE message. Returns undefined unless the action is a table lookup. */
export function decodeRule({ payload }: Message): Rule | undefined {
  const family = readU8(payload, 0) === AF[4] ? 4 : 6;
  if (readU8(payload, 7) !== FR_ACT_TO_TBL) return undefined;
  const attributes = readAttributes(payload, FIB_RULE_HEADER_LENGTH);
  const to = decodePrefix(attributes.get(FRA_DST), readU8(payload, 1));
  const from = decodePrefix(attributes.get(FRA_SRC), readU8(payload, 2));
  const incoming = optionalString(attributes.get(FRA_IIFNAME));
  const table = attributes.get(FRA_TABLE);
  const priority = attributes.get(FRA_PRIORITY);
  const toPort = decodePort(attributes.get(FRA_IP_PROTO), attributes.get(FRA_DPORT_RANGE));
  const [mark, mask] = [FRA_FWMARK, FRA_FWMASK]
    .map((type) => attributes.get(type))
    .map((each) => each && readU32(each));
  return {
    family,
    table: table === undefined ? readU8(payload, 4) : readU32(table),
    priority: priority === undefined ? 0 : readU32(priority),
    ...(to === undefined ? {} : { to }),
    ...(from === undefined ? {} : { from }),
    ...(incoming === undefined ? {} : { incoming }),
    ...(mark === undefined || mark !== mask ? {} : { mark }),
    ...(toPort === undefined ? {} : { toPort }),
  };
}

/** Returns undefined unless the rule matches exactly one TCP or UDP port. */
function decodePort(ipProtocol: Uint8Array | undefined, range: Uint8Array | undefined): Rule["toPort"] {
  const protocol = (["tcp", "udp"] as const).find((name) => IP_PROTOCOL[name] === ipProtocol?.[0]);
  if (protocol === undefined || range?.length !== 4) return undefined;
  const [port, last] = new Uint16Array(Uint8Array.from(range).buffer);
  return port !== undefined && port === last ? { protocol, port } : undefined;
}

function decodePrefix(bytes: Uint8Array | undefined, length: number): Prefix | undefined {
  return bytes === undefined ? undefined : { ip: ipFromBytes(bytes), length };
}
