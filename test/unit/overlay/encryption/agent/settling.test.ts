import { expect } from "chai";
import { Settling } from "../../../../../overlay/encryption/agent/settling.ts";
import type { PeerReason } from "../../../../../overlay/encryption/status.ts";

/** Returns the verdict on one peer at each time, in seconds. */
function observe(...steps: [number, PeerReason | undefined][]) {
  const settling = new Settling();
  return steps.map(([seconds, reason]) => {
    const tunnel = reason === undefined ? { state: "encrypted" as const } : { state: "cut-off" as const, reason };
    const { nodes, undecided } = settling.observe([{ id: "b", name: "b", alive: true, tunnel }], seconds * 1000);
    return nodes.length > 0 ? "reported" : undecided?.includes("b") ? "undecided" : "omitted";
  });
}

describe("an unencrypted peer", () => {
  it("is reported after 10 seconds, even if the reason changes", () => {
    expect(observe([0, "switching"], [9, "no-response"], [10, "switching"], [11, undefined])).to.deep.equal([
      "omitted",
      "omitted",
      "reported",
      "omitted",
    ]);
  });

  it("is undecided while it may be behind another NAT", () => {
    expect(observe([0, "separated"], [10, "separated"])).to.deep.equal(["undecided", "reported"]);
  });

  it("has 10 more seconds for its handshake after an outage", () => {
    const verdicts = observe([0, "down"], [50, "no-response"], [59, "no-response"], [60, "no-response"]);
    expect(verdicts).to.deep.equal(["omitted", "undecided", "undecided", "reported"]);
  });
});
