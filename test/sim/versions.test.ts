import { expect } from "chai";
import { Invariants } from "./invariants.ts";
import { World } from "./world.ts";

const NODES = 10;
const RESTART_MS = 700;

describe("a mixed-version cluster", () => {
  it("stays connected during rolling upgrades and downgrades in any order", () => {
    for (let seed = 1; seed <= 6; seed++) {
      const world = new World({ seed, loss: 0.02, codec: true });
      const invariants = new Invariants(world);
      for (let count = 0; count < NODES; count++) world.addHost().isPrevious = true;
      const seeds = world.hosts.slice(0, 3);
      for (const host of world.hosts) world.start(host, seeds);
      const settle = (): void => {
        const elapsed = world.runUntil(() => invariants.areEqual(), 10_000);
        expect(elapsed, `seed ${seed}: all agree\n${world.eventLog.text()}`).to.be.a("number");
        invariants.checkViews();
      };
      settle();
      for (const isPrevious of [false, true]) {
        const order = world.hosts.toSorted(() => world.random() - 0.5);
        for (const host of order) {
          world.save(host);
          world.kill(host);
          world.run(RESTART_MS);
          host.isPrevious = isPrevious;
          world.start(host, seeds);
          for (const each of world.hosts)
            world.write(each, [{ key: "task", value: Uint8Array.of(world.random() * 256) }]);
          settle();
        }
      }
      invariants.assertKept();
    }
  });
});
