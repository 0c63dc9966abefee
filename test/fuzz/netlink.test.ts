import { readFileSync } from "node:fs";
import { expect } from "chai";
import * as fc from "fast-check";
import { decodeIpvsDestination, decodeIpvsService } from "../../kernel/ipvs/message.ts";
import { decodeLink } from "../../kernel/links/link.ts";
import { decodeVlans } from "../../kernel/links/vlan.ts";
import { MessageWriter, readAttributes } from "../../kernel/netlink/attribute.ts";
import { decodeError, decodeMessages, type Message } from "../../kernel/netlink/netlink.ts";
import { decodeAddress } from "../../kernel/routing/address.ts";
import { decodeFdb, decodeNeighbor } from "../../kernel/routing/neighbor.ts";
import { decodeRoutes } from "../../kernel/routing/route.ts";
import { decodeRule } from "../../kernel/routing/rule.ts";
import { NetError } from "../../lib/error.ts";
import type { Replies } from "../golden/dump-requests.ts";
import type { IpvsRecordings } from "../golden/ipvs-cases.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

const SECONDS = Number(process.env["FUZZ_SECONDS"] ?? "0");
const RUNS = 3000;
const NLMSG_DONE = 3;

/** Runs until the time limit if one is set, or for a fixed number of cases otherwise. */
const LIMITS =
  SECONDS > 0
    ? { numRuns: Number.MAX_SAFE_INTEGER, interruptAfterTimeLimit: SECONDS * 1000, markInterruptAsFailure: false }
    : { numRuns: RUNS };

const RECORDED: Replies = JSON.parse(readFileSync(new URL("../golden/replies.json", import.meta.url), "utf8"));

/**
 * A dump of a port with VLANs 1, 10 and 20 to 30: an AF_BRIDGE ifinfomsg, then IFLA_AF_SPEC with struct
 * bridge_vlan_info entries (flags and VLAN ID).
 */
const VLANS = new MessageWriter(16, 0)
  .u8(7)
  .u8(0)
  .u16(0)
  .u32(3)
  .u32(0)
  .u32(0)
  .nest(26, (spec) => {
    const entries = [
      [6, 1],
      [0, 10],
      [8, 20],
      [16, 30],
    ] as const; // Flags: 6 = PVID and untagged, 8 = range start, 16 = range end.
    for (const entry of entries) spec.attribute(2, new Uint8Array(Uint16Array.from(entry).buffer));
  })
  .finish();

const DATAGRAMS = [...RECORDED.replies.map(({ hex }) => Uint8Array.fromHex(hex)), VLANS];

/** IPVS uses generic netlink, where the kernel assigns message types dynamically. */
const IPVS: IpvsRecordings = JSON.parse(readFileSync(new URL("../golden/ipvsadm.json", import.meta.url), "utf8"));

const SEEDS = [...DATAGRAMS, ...IPVS.replies.map((hex) => Uint8Array.fromHex(hex))];

/** Interface indexes in the recording. Some decoders filter by index. */
const INDEXES = [1, 2, 3, 4, 5];

const DECODERS: readonly ((message: Message) => unknown)[] = [
  decodeAddress,
  decodeError,
  decodeIpvsService,
  (message) => decodeIpvsDestination(message, 4),
  decodeLink,
  decodeRoutes,
  decodeRule,
  decodeVlans,
  (message) => INDEXES.map((index) => decodeNeighbor(message, index)),
  (message) => INDEXES.map((index) => decodeFdb(message, index)),
  ({ payload }) => readAttributes(payload),
];

/** Returns the result of `action`, or undefined if it throws a NetError. Any other error fails the test. */
function valueOrRefusal<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (error instanceof NetError) return undefined;
    throw error;
  }
}

/** Detects out-of-bounds reads, which yield NaN or undefined. */
function expectWhole(value: unknown): void {
  if (typeof value === "number") expect(value).to.satisfy(Number.isFinite);
  if (value instanceof Uint8Array || typeof value !== "object" || value === null) return;
  for (const each of Object.values(value)) expectWhole(each);
}

function decodeAll(datagram: Uint8Array): void {
  for (const message of valueOrRefusal(() => decodeMessages(datagram)) ?? []) {
    for (const decode of DECODERS) expectWhole(valueOrRefusal(() => decode(message)));
  }
}

/** A byte mutation. Positions are fractions so that they apply to datagrams of any length. */
type Mutation =
  | { readonly kind: "set"; readonly at: number; readonly value: number }
  | { readonly kind: "length"; readonly at: number; readonly value: number }
  | { readonly kind: "cut"; readonly at: number }
  | { readonly kind: "repeat"; readonly at: number; readonly count: number };

const position = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true });
const mutation: fc.Arbitrary<Mutation> = fc.oneof(
  fc.record({ kind: fc.constant("set" as const), at: position, value: fc.integer({ min: 0, max: 255 }) }),
  fc.record({
    kind: fc.constant("length" as const),
    at: position,
    value: fc.oneof(fc.constantFrom(0, 1, 3, 4, 5, 8, 0xffff), fc.integer({ min: 0, max: 0xffff })),
  }),
  fc.record({ kind: fc.constant("cut" as const), at: position }),
  fc.record({ kind: fc.constant("repeat" as const), at: position, count: fc.integer({ min: 1, max: 64 }) }),
);

function mutated(bytes: Uint8Array, change: Mutation): Uint8Array {
  const at = Math.floor(bytes.length * change.at);
  if (change.kind === "cut") return bytes.slice(0, at);
  if (change.kind === "repeat") {
    const part = bytes.subarray(at, at + change.count);
    return Uint8Array.from([...bytes.subarray(0, at), ...part, ...bytes.subarray(at)]);
  }
  const copy = bytes.slice();
  if (change.kind === "set") copy[at] = change.value;
  // Message and attribute length fields are 4-byte aligned.
  else copy.set([change.value & 255, change.value >> 8].slice(0, copy.length - (at & ~3)), at & ~3);
  return copy;
}

/** Repairs the outer length so that the mutated message passes `decodeMessages` and reaches the other decoders. */
function withOuterLength(bytes: Uint8Array): Uint8Array {
  if (bytes.length >= 16) new DataView(bytes.buffer, bytes.byteOffset).setUint32(0, bytes.length, true);
  return bytes;
}

const seed = fc.constantFrom(...SEEDS);

describe("netlink decoders", function () {
  this.timeout(TEST_LIMIT_MS + SECONDS * 1000);

  it("decode every recorded kernel reply", () => {
    for (const [index, datagram] of DATAGRAMS.entries()) {
      const messages = decodeMessages(datagram);
      expect(messages.length, `messages of datagram ${index}`).to.be.greaterThan(0);
      for (const message of messages) if (message.type !== NLMSG_DONE) expectWhole(decoderOf(message)(message));
    }
    const ports = decodeMessages(VLANS).map(decodeVlans);
    expect(ports.flatMap(({ vlans }) => vlans.map(({ vid }) => vid))).to.deep.equal([
      ...[1, 10],
      ...[20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30],
    ]);
  });

  it("handle a reply truncated at any byte", () => {
    for (const datagram of SEEDS) {
      for (let length = 0; length < datagram.length; length += 1) {
        decodeAll(datagram.slice(0, length));
      }
    }
  });

  it("handle a payload truncated at any byte", () => {
    for (const datagram of SEEDS) {
      for (const { type, flags, sequence, payload } of decodeMessages(datagram)) {
        for (let length = 0; length < payload.length; length += 1) {
          for (const decode of DECODERS) {
            expectWhole(valueOrRefusal(() => decode({ type, flags, sequence, payload: payload.slice(0, length) })));
          }
        }
      }
    }
  });

  it("handle mutated replies", async () => {
    const changes = fc.array(mutation, { minLength: 1, maxLength: 6 });
    await fc.assert(
      fc.property(seed, changes, fc.boolean(), (datagram, mutations, repair) => {
        const bytes = mutations.reduce(mutated, datagram);
        decodeAll(repair ? withOuterLength(bytes.slice()) : bytes);
      }),
      LIMITS,
    );
  });

  it("handle arbitrary bytes", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), (bytes) => {
        decodeAll(bytes);
        decodeAll(withOuterLength(bytes.slice()));
      }),
      LIMITS,
    );
  });
});

/** Selects the decoder by message type. */
function decoderOf({ type, payload }: Message): (message: Message) => unknown {
  const byType: Readonly<Record<number, (message: Message) => unknown>> = {
    2: decodeError,
    16: payload[0] === 7 ? decodeVlans : decodeLink,
    20: decodeAddress,
    24: decodeRoutes,
    28: (message) => INDEXES.map((index) => [decodeNeighbor(message, index), decodeFdb(message, index)]),
    32: decodeRule,
  };
  const decode = byType[type];
  if (decode === undefined) throw new Error(`no decoder for type ${type}`);
  return decode;
}
