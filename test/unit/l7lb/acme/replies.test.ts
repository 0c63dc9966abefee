import { expect } from "chai";
import * as v from "valibot";
import { errorReply, httpChallenge, statusReply } from "../../../../l7lb/acme/replies.ts";

describe("ACME replies", () => {
  it("may contain unknown fields, other challenge types and malformed problem documents", () => {
    const http = { url: "https://ca.example/1", token: "a-b_c" };
    const challenges = [
      { type: "future-01", token: 7 },
      { ...http, type: "http-01", error: null },
    ];
    const reply = v.parse(statusReply, { status: "pending", wildcard: false, error: "none", challenges });
    expect(v.parse(httpChallenge, reply.challenges[1])).to.deep.equal(http);
    expect(v.parse(errorReply, '{"type": "urn:x", "status": 429}')).to.deep.equal({ detail: "", type: "urn:x" });
  });

  it("must have a base64url token", () => {
    expect(v.is(httpChallenge, { url: "https://ca.example/1", token: "../a b" })).to.equal(false);
  });
});
