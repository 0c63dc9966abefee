import { expect } from "chai";
import * as fc from "fast-check";
import {
  COMMON_VERSION,
  checkAddress,
  checkName,
  decodePacket,
  encodePacket,
  NEWEST_VERSION,
  sizeOfEmpty,
  sizeOfMessage,
} from "../../../gossip/codec.ts";
import { memberRecord, STATES } from "../../../gossip/member.ts";
import type { Message, Packet } from "../../../gossip/message.ts";
import { BUCKETS } from "../../../gossip/names.ts";
import { Writer } from "../../../gossip/wire.ts";
import { NetError } from "../../../lib/error.ts";
import recorded from "../../golden/gossip-packets.json" with { type: "json" };
import { MESSAGES, SENDER } from "../../golden/gossip-packets.ts";

const name = fc.stringMatching(/^[a-z0-9][a-z0-9.-]{0,40}$/);
const number = fc.maxSafeNat();
/** Ping sequence numbers. Higher values are reserved for version announcements. */
const sequence = fc.maxSafeNat().map((all) => all % 2 ** 52);
const word = fc.nat(0xffff_ffff);
const address = fc.constantFrom("10.0.0.1:62501", "[fd00::1]:62501", "192.168.255.254:1");
const root = fc.record({ a: word, b: word });
const record = fc.tuple(name, address, number, number, fc.constantFrom(...STATES)).map((all) => memberRecord(...all));
const position = fc.record({ owner: name, generation: number, version: number, base: number });
const value = fc.option(fc.uint8Array({ maxLength: 200 }), { nil: undefined });
const delta = fc
  .tuple(
    name,
    number,
    fc.nat(1000),
    fc.array(fc.tuple(fc.string({ minLength: 1, maxLength: 30 }), value), { maxLength: 8 }),
  )
  .map(([owner, generation, from, facts]) => ({
    owner,
    generation,
    from,
    to: from + facts.length + 3,
    latest: from + facts.length + 9,
    floor: from,
    entries: facts.map(([key, of], index) => ({ key, version: from + index + 1, value: of })),
  }));
const coverage = fc.record({ bucket: fc.nat(BUCKETS - 1), part: fc.nat(3), parts: fc.constant(4) });
const entry = fc.record({ record, absentSeconds: number, generation: number, version: number });

const message: fc.Arbitrary<Message> = fc.oneof(
  fc.record({ type: fc.constant("ping" as const), sequence, target: name, root }),
  fc.record({ type: fc.constant("ack" as const), sequence, root }),
  fc.record({ type: fc.constant("ping-request" as const), sequence, target: name, address }),
  fc.record({ type: fc.constant("nack" as const), sequence }),
  fc.record({ type: fc.constant("member" as const), record, by: fc.oneof(name, fc.constant("")) }),
  fc.record({ type: fc.constant("delta" as const), delta }),
  fc.record({ type: fc.constant("news" as const), position }),
  fc.uint8Array({ minLength: BUCKETS, maxLength: BUCKETS }).map((bytes) => ({
    type: "buckets" as const,
    hashes: Uint32Array.from(bytes, (byte) => byte * 0x01010101),
  })),
  fc.record({
    type: fc.constant("digest" as const),
    cover: fc.array(coverage, { maxLength: 5 }),
    entries: fc.array(entry, { maxLength: 5 }),
    reply: fc.boolean(),
  }),
  fc.record({ type: fc.constant("request" as const), wants: fc.array(position, { maxLength: 5 }) }),
  fc.record({ type: fc.constant("end" as const), more: fc.boolean() }),
);
const sender = fc.tuple(name, address, number, number).map(([n, a, g, i]) => memberRecord(n, a, g, i, "alive"));
const packet: fc.Arbitrary<Packet> = fc.record({
  sender,
  messages: fc.array(message, { maxLength: 6 }),
  reads: fc.integer({ min: 1, max: 9 }),
});
const version = fc.constantFrom(COMMON_VERSION, NEWEST_VERSION);

describe("the gossip codec", () => {
  it("round-trips every packet", async () => {
    await fc.assert(
      fc.property(packet, version, (original, protocolVersion) => {
        expect(decodePacket(encodePacket(original, protocolVersion))).to.deep.equal(original);
      }),
    );
  });

  it("computes an upper bound of the packet size without encoding", async () => {
    await fc.assert(
      fc.property(packet, version, ({ sender: from, messages }, protocolVersion) => {
        const size = messages.reduce((sum, each) => sum + sizeOfMessage(each), sizeOfEmpty(from));
        const { length } = encodePacket({ sender: from, messages, reads: NEWEST_VERSION }, protocolVersion);
        expect(length).to.be.within(size - 3 * messages.length - 8, size);
      }),
    );
  });

  it("rejects unknown versions and packets truncated anywhere but at a message boundary", async () => {
    await fc.assert(
      fc.property(packet, fc.nat(), (original, at) => {
        const bytes = encodePacket(original);
        const cut = bytes.subarray(0, at % bytes.length);
        let received: Packet | undefined;
        try {
          received = decodePacket(cut);
        } catch (error) {
          expect(error).to.be.instanceOf(NetError);
        }
        if (received !== undefined) expect(encodePacket(received)).to.deep.equal(cut);
      }),
    );
    const bytes = encodePacket({ sender: SENDER, messages: [], reads: 1 }).slice();
    bytes[0] = 9;
    expect(() => decodePacket(bytes)).to.throw("the packet has version 9; this release supports 1 to 2");
  });

  for (const [protocolVersion, packets] of Object.entries(recorded)) {
    it(`matches the released encoding of version ${protocolVersion}`, () => {
      const reads = Number(protocolVersion);
      for (const [index, hex] of packets.entries()) {
        const original: Packet = { sender: SENDER, messages: MESSAGES.slice(index, index + 1), reads };
        expect(decodePacket(Uint8Array.fromHex(hex))).to.deep.equal(original);
        expect(encodePacket(original, reads).toHex()).to.equal(hex);
      }
    });
  }

  it("announces newer versions with a backward-compatible version 1 message", () => {
    const bytes = encodePacket({ sender: SENDER, messages: MESSAGES.slice(0, 1), reads: 2 });
    const asBefore = encodePacket({ sender: SENDER, messages: [{ type: "nack", sequence: 2 ** 52 + 2 }], reads: 1 });
    expect(bytes.subarray(0, asBefore.length)).to.deep.equal(asBefore);
    expect(decodePacket(bytes)).to.deep.equal({ sender: SENDER, messages: MESSAGES.slice(0, 1), reads: 2 });
  });

  it("skips unknown header fields, message fields and message types in version 2", () => {
    const head = new Writer();
    head.varint(5);
    for (const text of [SENDER.name, SENDER.address]) head.text(text);
    for (const number of [SENDER.generation, SENDER.incarnation, 4711]) head.varint(number);
    const out = new Writer();
    out.byte(2);
    out.bytes(head.finish());
    for (const [type, body] of [
      [200, [1, 2, 3]],
      [3, [7, 99, 99]],
    ] as const) {
      out.byte(type);
      out.bytes(Uint8Array.from(body));
    }
    expect(decodePacket(out.finish())).to.deep.equal({
      sender: SENDER,
      messages: [{ type: "nack", sequence: 7 }],
      reads: 5,
    });
  });

  it("rejects invalid names and addresses", () => {
    for (const bad of ["", "a b", "ä", "x".repeat(254)]) expect(() => checkName(bad), bad).to.throw(NetError);
    for (const bad of ["", "10.0.0.1", "host:1", "10.0.0.1:0", "10.0.0.1:65536", "fd00::1:1"]) {
      expect(() => checkAddress(bad), bad).to.throw(NetError);
    }
  });
});
