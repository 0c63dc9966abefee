import { expect } from "chai";
import * as v from "valibot";
import { errorReply, httpChallenge, renewalReply, statusReply } from "../../../../l7lb/acme/replies.ts";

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

  it("must have a renewal window that ends after its start", () => {
    const isValid = (start: string, end: string): boolean => v.is(renewalReply, { suggestedWindow: { start, end } });
    const [early, late] = ["2030-01-02T04:00:00Z", "2030-01-03T04:00:00.5+01:00"];
    expect([isValid(early, late), isValid(late, early), isValid("soon", late)]).to.deep.equal([true, false, false]);
  });

  it("must have a base64url token", () => {
    expect(v.is(httpChallenge, { url: "https://ca.example/1", token: "../a b" })).to.equal(false);
  });
});
