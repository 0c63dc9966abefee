import { type Family, firstAddress, formatIp, type Ip } from "../../../lib/address.ts";
import { attributes, bitwise, hostU32, integerExpression, REG32_LAST } from "../../nft/expression.ts";
import type { MARKS } from "../identifiers.ts";
import {
  type AddressField,
  addressType,
  DESTINATION_PORT,
  integerField,
  loadConntrack,
  loadPayload,
  ORIGINAL_DESTINATION,
  PROTOCOL,
  protocolNumber,
  SOURCE,
  storePayload,
  trackedAddress,
} from "./fields.ts";
import {
  type DirectField,
  directField,
  encodingOf,
  type Field,
  type FieldEncoding,
  loadMeta,
  textField,
} from "./syntax.ts";

// The fields that the CNI plugins do not load. Constants are from linux/netfilter/nf_tables.h.

const CT = { direction: 1, sourcePort: 11, destinationPort: 12 } as const;
const CHECKSUM_INTERNET = 1;
const CHECKSUM_AT = { tcp: 16, udp: 6 } as const;
const NUMGEN_RANDOM = 1;
const HASH_JENKINS = 0;

export type Mark = (typeof MARKS)[keyof typeof MARKS];

function hostInteger<Value extends number = number>(
  text: string,
  load: FieldEncoding<never>["load"],
): DirectField<Value> {
  return directField<Value>(text, String, { bytes: 4, load, encode: (value) => ({ bytes: hostU32(value) }) });
}

function definePorts(protocol: "tcp" | "udp") {
  const define = (name: string, offset: number) =>
    integerField(`${protocol} ${name}`, {
      bytes: 2,
      load: loadPayload("transport", offset, 2),
      store: storePayload("transport", offset, 2, [CHECKSUM_INTERNET, CHECKSUM_AT[protocol]]),
      protocol: protocolNumber(protocol),
    });
  return { source: define("sport", 0), destination: define("dport", 2) } as const;
}

function trackedPort(direction: "original" | "reply", end: "src" | "dst"): DirectField<number | bigint> {
  const load = loadConntrack(end === "src" ? CT.sourcePort : CT.destinationPort, direction);
  return integerField(`ct ${direction} proto-${end}`, { bytes: 2, load });
}

/** The source port of any transport protocol. */
export const SOURCE_PORT = integerField("th sport", { bytes: 2, load: loadPayload("transport", 0, 2) });
/** These fields also match their protocol. */
export const PORTS = { tcp: definePorts("tcp"), udp: definePorts("udp") } as const;
/** Always 0. It takes the place of the port in keys of protocols without ports. */
export const NO_PORT = integerField("th dport & 0", {
  bytes: 2,
  load: (register) => attributes(encodingOf(DESTINATION_PORT).load(register), bitwise(new Uint8Array(2), register)),
});
export const SOURCE_TYPE = addressType("saddr");

/** The connection's client before translation. */
export const CLIENT = trackedAddress("original", "saddr");
/** The connection's server after translation. */
export const SERVER = trackedAddress("reply", "saddr");
/** The client's address as the server sees it. */
export const TRANSLATED_CLIENT = trackedAddress("reply", "daddr");
// nft can determine the type of a connection's port only in a rule that names the protocol.
export const CLIENT_PORT = trackedPort("original", "src");
export const ORIGINAL_DESTINATION_PORT = trackedPort("original", "dst");
export const SERVER_PORT = trackedPort("reply", "src");
export const TRANSLATED_CLIENT_PORT = trackedPort("reply", "dst");
/** An invalid or untracked packet has no direction. */
export const DIRECTION = directField<"original" | "reply">("ct direction", String, {
  bytes: 1,
  load: loadConntrack(CT.direction),
  encode: (direction) => ({ bytes: Uint8Array.of(Number(direction === "reply")) }),
});

/** In the postrouting hook, the index is 0 for packets of the host, of IPVS and within one bridge. */
export const INPUT_INDEX = hostInteger("iif", loadMeta("iif"));
export const OUTPUT_INDEX = hostInteger("oif", loadMeta("oif"));
export const MARK = hostInteger<Mark>("meta mark", loadMeta("mark"));
export const LINK_PROTOCOL = directField<"arp">("meta protocol", String, {
  bytes: 2,
  load: loadMeta("protocol"),
  encode: () => ({ bytes: Uint8Array.of(0x08, 0x06) }),
});

export const ADDRESS_FAMILY = textField<Family>("meta nfproto", (family) => `ipv${family}`);
export const INPUT_KIND = textField<"bridge">("meta iifkind", (kind) => `"${kind}"`);
export const OUTPUT_KIND = textField<"bridge">("meta oifkind", (kind) => `"${kind}"`);
export const INPUT_TYPE = textField<"loopback">("meta iiftype");
export const LENGTH = textField<number>("meta length");
export const IPV4_PROTOCOL = textField<"igmp">("ip protocol");
export const IPV4_TTL = textField<number>("ip ttl");
export const ICMP_TYPE = textField<"echo-request">("icmp type");
export const TCP_SEQUENCE = textField<number>("tcp sequence");

/** Returns the key `address . protocol . port` to which the client connected. */
export function originalService(family: Family): readonly DirectField[] {
  return [ORIGINAL_DESTINATION[family], PROTOCOL, ORIGINAL_DESTINATION_PORT];
}

/** Returns an address of the packet without the bits that follow the prefix. */
export function networkOf(address: AddressField, family: Family, length: number): Field {
  const mask = firstAddress({ ip: { family, value: (1n << (family === 4 ? 32n : 128n)) - 1n }, length });
  return textField(`${address[family].text} & ${formatIp(mask)}`);
}

/** Returns a fixed part of a key. */
export function constant(value: number | Ip): Field {
  return textField(typeof value === "number" ? String(value) : formatIp(value));
}

/** Draws a number below `size` for each packet. */
export function randomNumber(size: number): DirectField<number> {
  const load = (register: number) => integerExpression("numgen", [register, size, NUMGEN_RANDOM, 0]);
  return hostInteger(`numgen random mod ${size}`, load);
}

/**
 * Hashes the packet's source address to a number below `size`. The hash must follow an address of the family in its
 * key. The source is loaded into the last registers, where it cannot overwrite the earlier fields of that key.
 */
export function sourceHash(family: Family, size: number, seed: number): DirectField<number> {
  const { bytes, load } = encodingOf(SOURCE[family]);
  const source = REG32_LAST + 1 - bytes / 4;
  return hostInteger(`jhash ${SOURCE[family].text} mod ${size} seed 0x${seed.toString(16)}`, (register) =>
    attributes(load(source), integerExpression("hash", [source, register, bytes, size, seed, 0, HASH_JENKINS])),
  );
}
