import { expression, integerExpression, REG_1, REG32_FIRST, REG32_LAST, u32, type Write } from "./expression.ts";

// Packet and connection fields that rules can match. Constants are from linux/netfilter/nf_tables.h.

const BASE_LINK = 0;
const BASE_NETWORK = 1;
const BASE_TRANSPORT = 2;
const META_IIFNAME = 6;
const META_OIFNAME = 7;
const META_NFPROTO = 15;
const META_L4PROTO = 16;
const CT_PROTO_SRC = 11;
const CT_PROTO_DST = 12;
const CT_SRC_IP = 19;
const CT_DST_IP = 20;
const CT_SRC_IP6 = 21;
const CT_DST_IP6 = 22;
const DIRECTION = { original: 0, reply: 1 } as const;
const NUMGEN_RANDOM = 1;
const HASH_JENKINS = 0;

/** A field's size and the expression that loads it into a register. */
export interface Selector {
  readonly bytes: number;
  readonly load: (register: number) => Write;
  /** The address family that a rule in an inet table must check before loading this field. */
  readonly addressFamily?: "ip" | "ip6";
}

const IP = ["ip", "inet"];
const IP6 = ["ip6", "inet"];
const IP_FAMILIES = ["ip", "ip6", "inet"];

const SELECTORS: Readonly<Record<string, Selector & { readonly families: readonly string[] }>> = {
  "ip saddr": { families: IP, bytes: 4, load: payload(BASE_NETWORK, 12, 4), addressFamily: "ip" },
  "ip daddr": { families: IP, bytes: 4, load: payload(BASE_NETWORK, 16, 4), addressFamily: "ip" },
  "ip6 saddr": { families: IP6, bytes: 16, load: payload(BASE_NETWORK, 8, 16), addressFamily: "ip6" },
  "ip6 daddr": { families: IP6, bytes: 16, load: payload(BASE_NETWORK, 24, 16), addressFamily: "ip6" },
  "meta l4proto": { families: IP_FAMILIES, bytes: 1, load: meta(META_L4PROTO) },
  "th dport": { families: IP_FAMILIES, bytes: 2, load: payload(BASE_TRANSPORT, 2, 2) },
  "ether saddr": { families: ["bridge"], bytes: 6, load: payload(BASE_LINK, 6, 6) },
  iifname: { families: ["ip", "ip6", "bridge"], bytes: 16, load: meta(META_IIFNAME) },
  oifname: { families: ["ip", "ip6"], bytes: 16, load: meta(META_OIFNAME) },
  "ct original ip saddr": { families: IP, bytes: 4, load: tuple(CT_SRC_IP, "original") },
  "ct original ip daddr": { families: IP, bytes: 4, load: tuple(CT_DST_IP, "original") },
  "ct original ip6 saddr": { families: IP6, bytes: 16, load: tuple(CT_SRC_IP6, "original") },
  "ct original ip6 daddr": { families: IP6, bytes: 16, load: tuple(CT_DST_IP6, "original") },
  "ct original proto-dst": { families: IP_FAMILIES, bytes: 2, load: tuple(CT_PROTO_DST, "original") },
  "ct reply ip saddr": { families: IP, bytes: 4, load: tuple(CT_SRC_IP, "reply") },
  "ct reply ip6 saddr": { families: IP6, bytes: 16, load: tuple(CT_SRC_IP6, "reply") },
  "ct reply proto-src": { families: IP_FAMILIES, bytes: 2, load: tuple(CT_PROTO_SRC, "reply") },
};
const WORDS_MAX = 4;

/** Selectors that generate a random number or a packet hash. */
const NUMBER_GENERATORS: readonly (readonly [pattern: RegExp, selector: (parts: readonly string[]) => Selector])[] = [
  [/^numgen random mod (\d+)$/, ([, size]) => ({ bytes: 4, load: randomNumber(Number(size)) })],
  [
    /^jhash (ip6?) saddr mod (\d+) seed (0x[0-9a-f]+)$/,
    ([, ipFamily, size, seed]) => ({ bytes: 4, load: addressHash(ipFamily === "ip6", Number(size), Number(seed)) }),
  ],
];
/** Tokens that end a selector. */
const TERMINATORS = new Set([".", "map"]);

/** Consumes a dot-separated concatenation of selectors. Returns undefined if any is unsupported for `family`. */
export function takeSelectors(words: string[], family: string): Selector[] | undefined {
  const selectors: Selector[] = [];
  do {
    const selector = takeNumber(words) ?? takeSelector(words, family);
    if (selector === undefined) return undefined;
    selectors.push(selector);
  } while (takeWords(words, "."));
  return selectors;
}

function takeSelector(words: string[], family: string): Selector | undefined {
  for (let count = WORDS_MAX; count > 0; count--) {
    const selector = SELECTORS[words.slice(0, count).join(" ")];
    if (selector === undefined) continue;
    words.splice(0, count);
    return selector.families.includes(family) ? selector : undefined;
  }
  return undefined;
}

function takeNumber(words: string[]): Selector | undefined {
  const end = words.findIndex((word) => TERMINATORS.has(word));
  const text = words.slice(0, Math.max(end, 0)).join(" ");
  for (const [pattern, selector] of NUMBER_GENERATORS) {
    const parts = pattern.exec(text);
    if (parts === null) continue;
    words.splice(0, end);
    return selector(parts);
  }
  return undefined;
}

/** Consumes `phrase` if `words` starts with it, and returns whether it did. */
export function takeWords(words: string[], phrase: string): boolean {
  const expected = phrase.split(" ");
  if (expected.some((word, index) => words[index] !== word)) return false;
  words.splice(0, expected.length);
  return true;
}

/** Loads a key's fields into consecutive 4-byte registers, beginning at `start`. */
export function compileLoads(key: readonly Selector[], start = REG32_FIRST): Write[] {
  let register = start;
  return key.map(({ bytes, load }) => {
    const write = load(register === REG32_FIRST ? REG_1 : register);
    register += (bytes + 3) >> 2;
    return write;
  });
}

/** Counts the 4-byte registers that a key occupies. */
export function countRegisters(key: readonly Selector[]): number {
  return key.reduce((sum, { bytes }) => sum + ((bytes + 3) >> 2), 0);
}

/** The packet's network protocol (NFPROTO_*), one byte. */
export const NETWORK_PROTOCOL: Selector = { bytes: 1, load: meta(META_NFPROTO) };

function payload(base: number, offset: number, length: number): Selector["load"] {
  return (register) => integerExpression("payload", [register, base, offset, length]);
}

function meta(key: number): Selector["load"] {
  return (register) =>
    expression("meta", (data) => {
      u32(2, key)(data);
      u32(1, register)(data);
    });
}

/** Loads a field of the conntrack tuple. */
function tuple(key: number, direction: keyof typeof DIRECTION): Selector["load"] {
  return (register) =>
    expression("ct", (data) => {
      u32(2, key)(data);
      u32(1, register)(data);
      data.attributeU8(3, DIRECTION[direction]);
    });
}

function randomNumber(size: number): Selector["load"] {
  return (register) => integerExpression("numgen", [register, size, NUMGEN_RANDOM, 0]);
}

/**
 * Hashes the packet's source address. The hash is the last field of a lookup key, so the address is loaded into the
 * last registers, where it cannot overwrite the earlier fields of that key.
 */
function addressHash(isIpv6: boolean, size: number, seed: number): Selector["load"] {
  const bytes = isIpv6 ? 16 : 4;
  const source = REG32_LAST + 1 - bytes / 4;
  const address = payload(BASE_NETWORK, isIpv6 ? 8 : 12, bytes)(source);
  return (register) => (writer) => {
    address(writer);
    integerExpression("hash", [source, register, bytes, size, seed, 0, HASH_JENKINS])(writer);
  };
}
