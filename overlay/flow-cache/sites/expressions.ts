import { type Attributes, readU16, readU32 } from "../../../kernel/netlink/attribute.ts";
import { numberAt, textAt } from "../../../kernel/nft/message.ts";
import { addressBits, ipBytes, networkPrefix, type Prefix } from "../../../lib/address.ts";
import { decodeValue, decodeVerdict, type Element, type Expression, type Verdict } from "./ruleset.ts";

// Runs one rule on a whole class of packets. Each bit of a register is known or unknown, so a condition can be true,
// false or undecided. Constants are from linux/netfilter/nf_tables.h and the headers of the iptables extensions.

const META = { mark: 3, iif: 4, oif: 5, iifname: 6, oifname: 7, nfproto: 15, l4proto: 16 } as const;
const NFPROTO = { 4: 2, 6: 10 } as const;
const NETWORK_HEADER = 1;
/** The offsets of the protocol and of the source address. */
const IP_HEADER = { 4: { protocol: 9, source: 12 }, 6: { protocol: 6, source: 8 } } as const;
const FIB_ADDRESS_TYPE = 3;
const RTN_UNICAST = 1;
const FIB_PRESENT = 32;
const [CT_STATE, CT_STATUS] = [0, 2];
/** The states `invalid` and `untracked`. On an edge, the receiver's own stack discards invalid segments. */
const UNUSUAL_STATES = 0x41;
/** IPS_SRC_NAT and IPS_DST_NAT. */
const NAT_STATUS = 0x30;
const [CMP_EQUAL, CMP_UNEQUAL] = [0, 1];
const LOOKUP_INVERT = 1;
const REGISTER_BYTES = 16;
/** The extensions of iptables that only examine the packet. */
const PURE_MATCHES = /^(?:conntrack|state|tcp|udp|multiport|iprange|set|physdev|pkttype|mac|icmp6?|connmark)$/;

/** Unmarked packets. With a range, they are untranslated, and both addresses are in it. Omitted fields are unknown. */
export interface Packets {
  readonly range?: Prefix;
  readonly protocol?: number;
  readonly incoming?: { readonly index: number; readonly name: string };
  readonly outgoing?: { readonly index: number; readonly name: string };
}

/** What a rule can do to some of the packets. */
export interface Effect {
  readonly verdicts: readonly Verdict[];
  /** True if every packet gets one of the verdicts. */
  readonly isCertain: boolean;
}

/** Undefined means that the result differs between the packets, or cannot be computed. */
type Truth = boolean | undefined;

/** The bits of `value` count where `known` is set. */
interface Bits {
  readonly value: Uint8Array;
  readonly known: Uint8Array;
}

const DROP: Verdict = { code: 0, chain: "" };
const NO_EFFECT: Effect = { verdicts: [], isCertain: false };

/** Returns undefined if the rule can do more to a packet than to give it a verdict, or has an unknown expression. */
export function evaluateRule(
  rule: readonly Expression[],
  packets: Packets,
  listElements: (set: string) => readonly Element[] | undefined,
): Effect | undefined {
  const registers = new Registers();
  let [isCertain, isCounted] = [true, false];
  for (const expression of rule) {
    const { name, data } = expression;
    const verdict = readVerdict(expression);
    if (verdict !== undefined) return { verdicts: [verdict], isCertain };
    if (name === "lookup" && numberAt(data, 3) === 0) {
      const found = findElements(registers, data, listElements);
      const verdicts = found?.elements.flatMap((element) => element.verdict ?? []);
      return verdicts && { verdicts, isCertain: isCertain && found?.truth === true };
    }
    isCounted ||= name === "counter";
    if (name === "counter" || load(registers, expression, packets)) continue;
    const condition = test(registers, expression, packets, listElements);
    if (condition === undefined) return undefined;
    if (condition.truth === false) return NO_EFFECT;
    isCertain &&= condition.truth === true;
  }
  // iptables adds a counter to every rule, so only a rule without a verdict shows that someone wants the count.
  return isCounted ? undefined : NO_EFFECT;
}

function readVerdict({ name, data }: Expression): Verdict | undefined {
  if (name === "reject" || (name === "target" && textAt(data, 1) === "REJECT")) return DROP;
  return name === "immediate" ? decodeVerdict(data.get(2)) : undefined;
}

class Registers {
  readonly #all: Bits = unknown(8 * REGISTER_BYTES);

  read(register: number | undefined, bytes: number): Bits {
    const at = offsetOf(register);
    return sliceBits(this.#all, at, bytes);
  }

  /** Like the kernel, fills the last word with zeros. */
  write(register: number | undefined, { value, known }: Bits): true {
    const [at, all] = [offsetOf(register), this.#all];
    const end = at + 4 * Math.ceil(value.length / 4);
    all.value.fill(0, at, end).set(value, at);
    all.known.fill(0xff, at, end).set(known, at);
    return true;
  }
}

/** Registers 1 to 4 have 16 bytes, and registers 8 to 23 divide the same memory into words. */
function offsetOf(register = 0): number {
  return register < 8 ? REGISTER_BYTES * register : 4 * (register - 4);
}

/** Returns false unless the expression only writes a register. */
function load(registers: Registers, { name, data }: Expression, packets: Packets): boolean {
  const at = (type: number): number | undefined => numberAt(data, type);
  if (name === "bitwise") {
    const [mask, flip] = [decodeValue(data.get(4)), decodeValue(data.get(5))];
    const source = registers.read(at(1), at(3) ?? 0);
    if (mask === undefined || flip === undefined) return registers.write(at(2), unknown(source.value.length));
    return registers.write(at(2), {
      value: source.value.map((byte, index) => (byte & (mask[index] ?? 0)) ^ (flip[index] ?? 0)),
      known: source.known.map((byte, index) => byte | ~(mask[index] ?? 0)),
    });
  }
  // An expression that sets a field has a source register instead.
  if (!data.has(1)) return false;
  switch (name) {
    case "immediate":
      return registers.write(at(1), exactly(decodeValue(data.get(2)) ?? []));
    case "meta":
      return registers.write(at(1), readMeta(at(2), packets) ?? unknown(REGISTER_BYTES));
    case "payload":
      return registers.write(at(1), readPayload(at(2), at(3) ?? 0, at(4) ?? 0, packets));
    case "fib":
      return registers.write(at(1), readRoute(at(2), at(3) ?? 0, packets) ?? unknown(REGISTER_BYTES));
    case "ct":
      return registers.write(at(1), readConntrack(at(2), packets) ?? unknown(REGISTER_BYTES));
    default:
      return false;
  }
}

function readRoute(result: number | undefined, flags: number, { range }: Packets): Bits | undefined {
  if (range === undefined) return undefined;
  if (result === FIB_ADDRESS_TYPE) return word(RTN_UNICAST);
  // A reverse path filter finds the network's routes.
  return (flags & FIB_PRESENT) === 0 ? undefined : word(1);
}

function readConntrack(key: number | undefined, { range }: Packets): Bits | undefined {
  if (key === CT_STATE) return { ...word(0), known: word(UNUSUAL_STATES).value };
  return key === CT_STATUS && range !== undefined ? { ...word(0), known: word(NAT_STATUS).value } : undefined;
}

function readMeta(key: number | undefined, { range, protocol, incoming, outgoing }: Packets): Bits | undefined {
  const link = key === META.iif || key === META.iifname ? incoming : outgoing;
  switch (key) {
    case META.iif:
    case META.oif:
      return link && word(link.index);
    case META.iifname:
    case META.oifname:
      return link && sliceBits(exactly(Buffer.from(link.name + "\0".repeat(REGISTER_BYTES))), 0, REGISTER_BYTES);
    case META.mark:
      return word(0);
    case META.nfproto:
      return range && exactly([NFPROTO[range.ip.family]]);
    case META.l4proto:
      return protocol === undefined ? undefined : exactly([protocol]);
    default:
      return undefined;
  }
}

function readPayload(base: number | undefined, offset: number, bytes: number, { range, protocol }: Packets): Bits {
  if (base !== NETWORK_HEADER || range === undefined || protocol === undefined) return unknown(bytes);
  const { family } = range.ip;
  const layout = IP_HEADER[family];
  const address = ipBytes(networkPrefix(range).ip);
  const mask = ipBytes({
    family,
    value: ((1n << BigInt(range.length)) - 1n) << BigInt(addressBits(family) - range.length),
  });
  const header = unknown(layout.source + 2 * address.length);
  header.value.set([...address, ...address], layout.source);
  header.known.set([...mask, ...mask], layout.source);
  header.value[layout.protocol] = protocol;
  header.known[layout.protocol] = 0xff;
  return sliceBits(header, offset, bytes);
}

/** Returns undefined unless the expression is a condition without side effects. */
function test(
  registers: Registers,
  { name, data }: Expression,
  packets: Packets,
  listElements: Parameters<typeof evaluateRule>[2],
): { readonly truth: Truth } | undefined {
  switch (name) {
    case "cmp": {
      const [operator, constant = new Uint8Array()] = [numberAt(data, 2), decodeValue(data.get(3))];
      if (operator !== CMP_EQUAL && operator !== CMP_UNEQUAL) return { truth: undefined };
      const isEqual = equals(registers.read(numberAt(data, 1), constant.length), constant);
      return { truth: invertIf(operator === CMP_UNEQUAL, isEqual) };
    }
    case "range":
      return { truth: undefined };
    case "lookup": {
      const truth = findElements(registers, data, listElements)?.truth;
      if (data.has(3)) registers.write(numberAt(data, 3), unknown(4 * REGISTER_BYTES));
      return { truth: invertIf(((numberAt(data, 5) ?? 0) & LOOKUP_INVERT) !== 0, truth) };
    }
    case "match":
      return testExtension(data, packets);
    default:
      return undefined;
  }
}

/** Returns the elements that some of the packets can match. */
function findElements(
  registers: Registers,
  lookup: Attributes,
  listElements: Parameters<typeof evaluateRule>[2],
): { readonly elements: readonly Element[]; readonly truth: Truth } | undefined {
  const matches = ({ key, range }: Element): Truth => {
    const bits = registers.read(numberAt(lookup, 2), key.length);
    return range === undefined ? equals(bits, key) : isInRange(bits, key, range.end);
  };
  const elements = listElements(textAt(lookup, 1))?.filter((element) => matches(element) !== false);
  return elements && { elements, truth: elements.length === 0 ? false : elements.some(matches) || undefined };
}

function testExtension(match: Attributes, { range }: Packets): { readonly truth: Truth } | undefined {
  const [name, revision, info = new Uint8Array()] = [textAt(match, 1), numberAt(match, 2), match.get(3)];
  if (name === "comment") return { truth: true };
  // Packets with an IPv6 routing header take the kernel's path.
  if (name === "rt") return { truth: false };
  if (name === "mark" && revision === 1) return { truth: (readU32(info, 0) === 0) !== (info[8] !== 0) };
  if (name === "addrtype" && revision === 1) {
    if (range === undefined) return { truth: undefined };
    // struct xt_addrtype_info_v1: the accepted types of each end as a bit mask, and a flag that inverts each mask.
    const holds = (end: number): boolean => {
      const [types, isInverted] = [readU16(info, 2 * end), (readU32(info, 4) & (1 << end)) !== 0];
      return types === 0 || ((types & (1 << RTN_UNICAST)) !== 0) !== isInverted;
    };
    return { truth: readU32(info, 4) > 3 ? undefined : holds(0) && holds(1) };
  }
  return PURE_MATCHES.test(name) ? { truth: undefined } : undefined;
}

function equals({ value, known }: Bits, constant: Uint8Array): Truth {
  if (constant.some((byte, index) => ((byte ^ (value[index] ?? 0)) & (known[index] ?? 0)) !== 0)) return false;
  return known.every((byte) => byte === 0xff) || undefined;
}

/** `end` is not part of the range. */
function isInRange({ value, known }: Bits, first: Uint8Array, end: Uint8Array | undefined): Truth {
  const lowest = value.map((byte, index) => byte & (known[index] ?? 0));
  const highest = value.map((byte, index) => byte | ~(known[index] ?? 0));
  const isBeforeEnd = (bytes: Uint8Array): boolean => end === undefined || Buffer.compare(bytes, end) < 0;
  if (Buffer.compare(highest, first) < 0 || !isBeforeEnd(lowest)) return false;
  return (Buffer.compare(lowest, first) >= 0 && isBeforeEnd(highest)) || undefined;
}

function invertIf(isInverted: boolean, truth: Truth): Truth {
  return truth === undefined ? undefined : truth !== isInverted;
}

function unknown(bytes: number): Bits {
  return { value: new Uint8Array(bytes), known: new Uint8Array(bytes) };
}

function exactly(bytes: Iterable<number>): Bits {
  const value = Uint8Array.from(bytes);
  return { value, known: value.map(() => 0xff) };
}

/** A 32-bit number in host byte order. */
function word(number: number): Bits {
  return exactly(new Uint8Array(Uint32Array.of(number).buffer));
}

/** The bits beyond the end are unknown. */
function sliceBits({ value, known }: Bits, offset: number, bytes: number): Bits {
  const part = unknown(bytes);
  part.value.set(value.subarray(offset, offset + bytes));
  part.known.set(known.subarray(offset, offset + bytes));
  return part;
}
