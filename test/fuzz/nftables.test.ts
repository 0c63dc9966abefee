import { expect } from "chai";
import * as fc from "fast-check";
import { decodeFlow } from "../../kernel/conntrack/linux.ts";
import { readAttributes } from "../../kernel/netlink/attribute.ts";
import { decodeElements } from "../../kernel/nft/dump.ts";
import { readRawElements } from "../../kernel/nft/elements.ts";
import {
  concatenationNumber,
  decodeFieldTypes,
  FIELD_TYPES,
  formatValue,
  parseValue,
} from "../../kernel/nft/fields.ts";
import { readListing } from "../../kernel/nft/json.ts";
import { changeElement } from "../../kernel/packet-path/rules/sets.ts";
import type { DirectCommand } from "../../kernel/packet-path/rules/syntax.ts";
import { NetError } from "../../lib/error.ts";

const RUNS = { numRuns: 2000 };
const KEY = [FIELD_TYPES.ipv4_addr, FIELD_TYPES.inet_proto, FIELD_TYPES.inet_service];
const DATA = [FIELD_TYPES.ipv6_addr, FIELD_TYPES.inet_service];

/** Runs the decoder, which must return a value or throw a NetError. */
function decoded<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    expect(error).to.be.instanceOf(NetError);
    return undefined;
  }
}

/** Randomly nested attributes with valid and invalid lengths. */
const attributes = fc.letrec<{ node: Uint8Array }>((tie) => ({
  node: fc.oneof(
    { depthSize: "small" },
    fc.uint8Array({ maxLength: 24 }),
    fc
      .array(
        fc.record({ type: fc.integer({ min: 0, max: 20 }), payload: tie("node"), lie: fc.constantFrom(0, 0, 0, 1, 9) }),
      )
      .map((list) =>
        Uint8Array.from(list.flatMap(({ type, payload, lie: lengthError }) => encoded(type, payload, lengthError))),
      ),
  ),
})).node;

function encoded(type: number, payload: Uint8Array, lengthError: number): number[] {
  const length = 4 + payload.length + lengthError;
  const padding = Array<number>((4 - (payload.length % 4)) % 4).fill(0);
  return [length & 255, length >> 8, type, 0, ...payload, ...padding];
}

describe("nftables and conntrack fuzzing", () => {
  it("decodes arbitrary bytes as elements or throws a NetError", async () => {
    const types = [
      { key: KEY, data: DATA },
      { key: KEY, data: "verdict" as const },
      { key: KEY, data: undefined },
    ];
    await fc.assert(
      fc.property(attributes, fc.constantFrom(...types), (list, kind) => {
        const payload = Uint8Array.from([0, 0, 0, 0, ...encoded(3, list, 0)]);
        const message = { type: 0, flags: 0, sequence: 0, payload };
        for (const element of decoded(() => decodeElements(message, kind)) ?? []) {
          expect(element.key).to.be.an("array");
        }
      }),
      RUNS,
    );
  });

  it("decodes binary elements as hex or throws a NetError", async () => {
    await fc.assert(
      fc.property(attributes, (list) => {
        const payload = Uint8Array.from([0, 0, 0, 0, ...encoded(3, list, 0)]);
        for (const { key } of decoded(() => readRawElements(payload)) ?? []) expect(key).to.match(/^([0-9a-f]{2})*$/);
      }),
      RUNS,
    );
  });

  it("decodes arbitrary bytes as a flow, skips them or throws a NetError", async () => {
    await fc.assert(
      fc.property(attributes, (bytes) => {
        const flow = decoded(() => decodeFlow(readAttributes(bytes)));
        if (flow !== undefined) expect(flow.sourcePort).to.be.within(0, 65535);
      }),
      RUNS,
    );
  });

  it("extracts elements from arbitrary JSON listings", async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        for (const listing of [value, { nftables: [{ set: { elem: [value, [value, value]] } }] }]) {
          for (const { key } of readListing(listing))
            expect(key.every((field) => typeof field === "string")).to.equal(true);
        }
      }),
      RUNS,
    );
  });

  it("encodes an element with arbitrary values or defers to libnftables", async () => {
    const set = { name: "s", key: ["ipv4_addr", "inet_proto", "inet_service"] } as const;
    const value = fc.oneof(fc.constantFrom("10.0.0.1", "10.0.0.0/8", "fd00::1", "tcp", "80", "65536"), fc.string());
    await fc.assert(
      fc.property(fc.array(value, { maxLength: 4 }), (key) => {
        const command = changeElement("create", { family: "ip", name: "t" }, set, { key });
        expect(command.isDirect).to.equal(parseValue(key, KEY) !== undefined);
        if (command.isDirect) expect((command as DirectCommand).toRequest().message.length).to.be.above(16);
      }),
      RUNS,
    );
  });

  it("round-trips values", async () => {
    const field = {
      ipv4_addr: fc.ipV4(),
      inet_proto: fc.constantFrom("tcp", "udp", "sctp"),
      inet_service: fc.integer({ min: 0, max: 65535 }).map(String),
      ether_addr: fc.uint8Array({ minLength: 6, maxLength: 6 }).map((mac) => mac.toHex().replace(/..(?!$)/g, "$&:")),
    };
    const name = fc.constantFrom(...(Object.keys(field) as (keyof typeof field)[]));
    const typed = name.chain((type) => field[type].map((text) => ({ type, text })));
    await fc.assert(
      fc.property(fc.array(typed, { minLength: 1, maxLength: 4 }), (fields) => {
        const types = fields.map(({ type }) => FIELD_TYPES[type]);
        const texts = fields.map(({ text }) => text);
        expect(decodeFieldTypes(concatenationNumber(types))).to.deep.equal(types);
        expect(formatValue(parseValue(texts, types) ?? new Uint8Array(), types)).to.deep.equal(texts);
      }),
      RUNS,
    );
  });
});
