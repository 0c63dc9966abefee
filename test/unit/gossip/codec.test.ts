import { expect } from "chai";
import * as fc from "fast-check";
import {
  checkAddress,
  checkName,
  decodePacket,
  encodePacket,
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
import { encodePreviousPacket } from "../../support/cluster/previous-gossip.ts";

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
});
const encoder = fc.constantFrom(encodePacket, encodePreviousPacket);

describe("the gossip codec", () => {
  it("round-trips every packet", async () => {
    await fc.assert(
      fc.property(packet, encoder, (original, encode) => {
        expect(decodePacket(encode(original))).to.deep.equal(original);
      }),
    );
  });

  it("computes the packet size without encoding", async () => {
    await fc.assert(
      fc.property(packet, ({ sender: from, messages }) => {
        const size = messages.reduce((sum, each) => sum + sizeOfMessage(each), sizeOfEmpty(from));
        expect(encodePacket({ sender: from, messages })).to.have.length(size);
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
    const bytes = encodePacket({ sender: SENDER, messages: [] }).slice();
    bytes[0] = 9;
    expect(() => decodePacket(bytes)).to.throw("the packet has version 9; this node sends version 2");
  });

  it("matches the released encoding", () => {
    for (const [index, hex] of recorded[2].entries()) {
      const original: Packet = { sender: SENDER, messages: MESSAGES.slice(index, index + 1) };
      expect(decodePacket(Uint8Array.fromHex(hex))).to.deep.equal(original);
      expect(encodePacket(original).toHex()).to.equal(hex);
    }
  });

  it("reads version 1, and marks a sender that announces no later version", () => {
    for (const [index, hex] of recorded[1].entries()) {
      const original: Packet = { sender: SENDER, messages: MESSAGES.slice(index, index + 1), isOutdated: true };
      expect(decodePacket(Uint8Array.fromHex(hex))).to.deep.equal(original);
      expect(encodePreviousPacket(original).toHex()).to.equal(hex);
    }
  });

  it("reads a request of the previous release", () => {
    const request = Uint8Array.fromHex(
      "01066e6f64652d310e31302e302e302e313a363235303181a0f1c2b134030382808080808080080005066e6f64652d3200000001fedcba98",
    );
    expect(decodePacket(request)).to.deep.equal({ sender: SENDER, messages: MESSAGES.slice(0, 1) });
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
    });
  });

  it("rejects invalid names and addresses", () => {
    for (const bad of ["", "a b", "ä", "x".repeat(254)]) expect(() => checkName(bad), bad).to.throw(NetError);
    for (const bad of ["", "10.0.0.1", "host:1", "10.0.0.1:0", "10.0.0.1:65536", "fd00::1:1"]) {
      expect(() => checkAddress(bad), bad).to.throw(NetError);
    }
  });
});
