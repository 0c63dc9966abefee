import { expect } from "chai";
import { parseJoinEnvelope, parseJoinRequest, parseJoinResponse } from "../../../../cluster/join/protocol.ts";
import { PROTOCOL } from "../../../../cluster/membership/protocol.ts";

const QUESTION = { release: "1", key: "k", name: "n", trial: false };
const JOIN_RESPONSE = {
  node: "n",
  release: "1",
  time: 1,
  secret: "s",
  fingerprint: "f",
  settings: { a: 1 },
  seeds: [],
  ranges: [],
  protocol: PROTOCOL,
  nat: { source: "10.0.0.2", memberAddress: "10.0.0.1", isMemberBehindNat: false },
};
const encode = (value: object): Uint8Array => Buffer.from(JSON.stringify(value));

describe("join message validation", () => {
  it("ignores fields from newer releases", () => {
    expect(parseJoinRequest(encode({ ...QUESTION, future: 1 }))).to.deep.equal(QUESTION);
    expect(parseJoinEnvelope(encode({ key: "k", sealed: "s", future: 1 }))).to.deep.equal({ key: "k", sealed: "s" });
    expect(parseJoinResponse(JSON.stringify({ ...JOIN_RESPONSE, future: 1 }))).to.deep.equal(JOIN_RESPONSE);
  });

  it("replaces control characters in displayed text", () => {
    expect(parseJoinRequest(encode({ ...QUESTION, name: "a\nb" })).name).to.equal("a?b");
  });

  it("names the malformed field", () => {
    expect(() => parseJoinRequest(encode({ ...QUESTION, key: "k".repeat(4097) }))).to.throw("key: has more than 4096");
    expect(() => parseJoinEnvelope(encode({ refusal: { said: "no" } }))).to.throw("refusal.remedy: is missing");
    expect(() => parseJoinResponse(JSON.stringify({ ...JOIN_RESPONSE, settings: [] }))).to.throw(
      "settings: expected an object",
    );
  });
});
