import { expect } from "chai";
import { PathMtuTracker } from "../../../../diagnosis/agent/path-mtu.ts";

describe("the path MTU tracker", () => {
  it("keeps an MTU while it cannot be measured and drops it when the node leaves", () => {
    const tracker = new PathMtuTracker();
    tracker.update(["a", "b"].map((node) => ({ node, full: { bytes: 1450, passes: false, pathMtu: 1300 } })));
    tracker.update([]);
    tracker.retain([{ name: "a" }]);
    expect([...tracker.mtus]).to.deep.equal([["a", 1300]]);
  });
});
