import { expect } from "chai";
import { GossipNode } from "../../../gossip/node.ts";

describe("a gossip node without peers", () => {
  it("does not keep retrying its rumors", () => {
    let now = 0;
    const clock = { now: () => now, monotonic: () => now };
    const node = new GossipNode({ name: "n1", address: "10.0.0.1:1", seeds: [], clock, random: () => 0.5, emit() {} });
    node.write([{ key: "fact", value: Uint8Array.of(1) }]);
    let wakeUps = 0;
    for (; now < 60_000; wakeUps++) {
      now = Math.max(now, node.nextWake());
      node.tick();
    }
    expect(wakeUps / 60, "wake-ups per second").to.be.below(7);
  });
});
