import { expect } from "chai";
import { type ClaimUpdate, MAX_UNUSED_CLAIMS, OwnClaims } from "../../../l4lb/own-claims.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";

const KEY = { name: "app.marathon", family: 4 } as const;
const currentAssignment = (last: number, since?: number) => ({ address: parseIp(`11.0.0.${last}`), since });
const text = (words: readonly ClaimUpdate[]): string[] =>
  words.map(({ key, claim }) =>
    claim === undefined ? `take ${key.name}` : `${formatIp(claim.address)} since ${claim.since}`,
  );

describe("OwnClaims", () => {
  it("claims a hosted name's unclaimed address immediately and only once", () => {
    const claims = new OwnClaims();
    expect(text(claims.evaluate(KEY, { hosts: false, currentAssignment: currentAssignment(1) }, 100, 0))).to.deep.equal(
      [],
    );
    expect(text(claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1) }, 100, 0))).to.deep.equal([
      "11.0.0.1 since 100",
    ]);
    expect(text(claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1) }, 200, 0))).to.deep.equal(
      [],
    );
    expect(
      text(claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1, 100) }, 200, 0)),
    ).to.deep.equal([]);
  });

  it("adopts an earlier claim and its timestamp immediately", () => {
    const claims = new OwnClaims();
    claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1) }, 100, 0);
    expect(
      text(claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1, 50) }, 200, 0)),
    ).to.deep.equal(["11.0.0.1 since 50"]);
  });

  it("abandons a lost address only after a delay", () => {
    const claims = new OwnClaims();
    claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1) }, 100, 0);
    const lost = { hosts: true, currentAssignment: currentAssignment(2) };
    expect(text(claims.evaluate(KEY, lost, 200, 1000))).to.deep.equal([]);
    expect(claims.collectDue(5999)).to.deep.equal([]);
    expect(claims.collectDue(6000)).to.have.length(1);
    claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1, 100) }, 300, 2000);
    expect(claims.collectDue(Number.POSITIVE_INFINITY)).to.deep.equal([]);
    expect(text(claims.evaluate(KEY, lost, 300, 3000))).to.deep.equal([]);
    expect(text(claims.evaluate(KEY, lost, 400, 7999))).to.deep.equal([]);
    expect(text(claims.evaluate(KEY, lost, 500, 8000))).to.deep.equal(["11.0.0.2 since 500"]);
  });

  it("withdraws a claim one minute after the last task stops", () => {
    const claims = new OwnClaims();
    claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(1) }, 100, 0);
    const gone = { hosts: false, currentAssignment: undefined };
    expect(text(claims.evaluate(KEY, gone, 200, 1000))).to.deep.equal([]);
    expect(text(claims.evaluate(KEY, gone, 200, 60_999))).to.deep.equal([]);
    expect(text(claims.evaluate(KEY, gone, 200, 61_000))).to.deep.equal(["take app.marathon"]);
    expect(claims.collectDue(Number.POSITIVE_INFINITY)).to.deep.equal([]);
  });

  it("withdraws the oldest unused claims early if there are too many", () => {
    const claims = new OwnClaims();
    const gone = { hosts: false, currentAssignment: undefined };
    for (let number = 0; number < MAX_UNUSED_CLAIMS + 2; number++) {
      const key = { name: `app${number}`, family: 4 } as const;
      claims.evaluate(key, { hosts: true, currentAssignment: currentAssignment(1) }, 100, 0);
      claims.evaluate(key, gone, 100, 0);
    }
    const updates = claims.collectDue(1).flatMap((key) => claims.evaluate(key, gone, 100, 1));
    expect(text(updates)).to.deep.equal(["take app0", "take app1"]);
    expect(claims.collectDue(59_999)).to.deep.equal([]);
    expect(claims.collectDue(60_000)).to.have.length(MAX_UNUSED_CLAIMS);
  });

  it("resumes the claims from the previous run", () => {
    const claims = new OwnClaims();
    claims.resume([{ ...KEY, address: parseIp("11.0.0.7"), since: 5 }]);
    expect(
      text(claims.evaluate(KEY, { hosts: true, currentAssignment: currentAssignment(7, 5) }, 200, 0)),
    ).to.deep.equal([]);
    claims.evaluate(KEY, { hosts: false, currentAssignment: undefined }, 200, 0);
    expect(text(claims.evaluate(KEY, { hosts: false, currentAssignment: undefined }, 200, 60_000))).to.deep.equal([
      "take app.marathon",
    ]);
  });
});
