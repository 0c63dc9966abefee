import { expect } from "chai";
import { Upstream } from "../../../../dns/forward/upstream.ts";
import { endpoint } from "../../../support/dns/upstream.ts";

const fresh = (last = 1) => new Upstream(endpoint(`192.0.2.${last}`));

describe("an upstream", () => {
  it("goes down after three consecutive timeouts and recovers after one response", () => {
    const changes: boolean[] = [];
    const upstream = new Upstream(endpoint("192.0.2.1"), ({ isDown }) => changes.push(isDown));
    for (const expected of [[], [], [true]]) {
      upstream.failed("timeout", "nothing", "server");
      expect(changes).to.deep.equal(expected);
    }
    expect(upstream.status()).to.deep.include({ health: "down", failures: { timeout: 3 }, lastFailure: "nothing" });
    upstream.answered(10, 0);
    expect(changes).to.deep.equal([true, false]);
  });

  it("stays up if it cannot resolve a name", () => {
    const upstream = fresh();
    for (let count = 0; count < 10; count++) upstream.failed("timeout", "nothing", "name");
    expect(upstream.isDown).to.equal(false);
  });

  it("is probed with exponential backoff while down", () => {
    const upstream = fresh();
    expect(Array.from({ length: 7 }, () => upstream.nextProbeMs())).to.deep.equal(
      [1, 2, 4, 8, 16, 30, 30].map((s) => s * 1000),
    );
    upstream.answered(1, 0);
    expect(Array.from({ length: 5 }, () => upstream.nextProbeMs())).to.deep.equal([1000, 2000, 4000, 5000, 5000]);
  });
});
