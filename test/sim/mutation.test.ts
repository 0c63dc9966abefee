import { expect } from "chai";
import { DuplicateSearch } from "../../gossip/duplicate-search.ts";
import { memberRecord } from "../../gossip/member.ts";
import { Membership } from "../../gossip/membership.ts";
import type { Packet } from "../../gossip/message.ts";
import { GossipNode } from "../../gossip/node.ts";
import { Replica } from "../../gossip/replica.ts";
import { Suspicion } from "../../gossip/suspicion.ts";
import { restAtFullLevel } from "../support/level.ts";
import { chaos } from "./chaos.ts";
import { Invariants } from "./invariants.ts";
import { World } from "./world.ts";

// These tests break parts of the protocol deliberately, to show that the invariants detect real bugs.

/** Runs `action` while a method of a class is replaced. */
function broken<T extends object, K extends keyof T>(
  target: T,
  method: K,
  replacement: T[K],
  action: () => void,
): void {
  const original = target[method];
  target[method] = replacement;
  try {
    action();
  } finally {
    target[method] = original;
  }
}

function violationsOf(seed: number, loss: number): string {
  return chaos({ seed, nodes: 16, seconds: 40, loss }).invariants.violations.join("\n");
}

restAtFullLevel();

describe("simulator invariants", () => {
  it("report no violations for the unmodified protocol", () => {
    expect(violationsOf(1, 0.05)).to.equal("");
  });

  it("detect a replica that applies a delta after a gap", () => {
    const apply = Replica.prototype.apply;
    const applyUnchecked: Replica["apply"] = function (this: Replica, delta) {
      const { generation, version } = this.position(delta.owner);
      const from = generation === delta.generation ? Math.min(delta.from, version) : 0;
      return apply.call(this, { ...delta, from });
    };
    broken(Replica.prototype, "apply", applyUnchecked, () => {
      expect(violationsOf(2, 0.05)).to.contain("other facts of");
    });
  });

  it("detect a suspicion that expires before the member can refute it", () => {
    broken(
      Suspicion.prototype,
      "deadline",
      () => 0,
      () => {
        const world = new World({ seed: 2, loss: 0.15 });
        const invariants = new Invariants(world);
        for (let count = 0; count < 40; count++) world.addHost();
        for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
        world.run(120_000);
        expect(invariants.violations.join("\n")).to.contain("as dead, which is not");
      },
    );
  });

  /** Kills a node and replays its last packets long after all peers have declared it dead. */
  function replayOfTheDead(world: World): string {
    const invariants = new Invariants(world);
    for (let count = 0; count < 12; count++) world.addHost();
    for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
    world.run(20_000);
    const target = world.hosts[5];
    if (target === undefined) throw new Error("too few hosts");
    const last: Packet[] = [];
    world.taps.push((from, packet) => {
      if (from === target.address) last.push(packet);
    });
    world.run(2_000);
    world.kill(target);
    world.run(20_000);
    for (const packet of last) for (const host of world.up()) world.inject(host, target.address, packet);
    world.run(20_000);
    return invariants.violations.join("\n");
  }

  it("report no violations when a dead node's packets are replayed", () => {
    expect(replayOfTheDead(new World({ seed: 3 }))).to.equal("");
  });

  it("detect a node that revives a dead member from replayed packets", () => {
    const world = new World({ seed: 3 });
    const learn = Membership.prototype.learn;
    const acceptUnverified: Membership["learn"] = function (this: Membership, record, source, by, seconds) {
      const { name, address, generation, incarnation } = record;
      const known = world.hosts.find((host) => host.name === this.self.name)?.node?.members.get(name);
      const isDead = source === "self" && known?.state === "dead";
      const update = isDead ? memberRecord(name, address, generation, incarnation + 1, "alive") : record;
      learn.call(this, update, source, by, seconds);
    };
    broken(Membership.prototype, "learn", acceptUnverified, () => {
      expect(replayOfTheDead(world)).to.contain("as alive, which is dead");
    });
  });

  /** Changes one host's address in a small cluster and returns the violations after 20 s. */
  function moveOne(): string {
    const world = new World({ seed: 4 });
    const invariants = new Invariants(world);
    for (let count = 0; count < 8; count++) world.addHost();
    for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
    world.run(10_000);
    const [moved] = world.hosts.slice(5);
    if (moved === undefined) throw new Error("too few hosts");
    world.readdress(moved);
    world.run(1_000);
    world.follow(moved);
    world.run(20_000);
    invariants.checkViews();
    return invariants.violations.join("\n");
  }

  it("accept an announced address change and detect an unannounced one", () => {
    expect(moveOne()).to.equal("");
    broken(
      Membership.prototype,
      "move",
      () => {},
      () => expect(moveOne()).to.contain("counts node-5 as dead, which is not"),
    );
  });

  it("detect a clone that ignores the original's responses", () => {
    const violations = (): string => {
      const world = new World({ seed: 5 });
      for (let count = 0; count < 6; count++) world.addHost();
      for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
      world.run(5_000);
      const [, original] = world.hosts;
      if (original === undefined) throw new Error("too few hosts");
      world.save(original);
      return world.searchOriginal(original, world.hosts.slice(0, 1)) ?? "none";
    };
    expect(violations()).to.equal("10.0.0.1:62501");
    broken(
      DuplicateSearch.prototype,
      "receive",
      () => [],
      () => expect(violations()).to.equal("none"),
    );
  });

  it("detect a name conflict in which neither node yields", () => {
    const displaced = (): number => {
      const world = new World({ seed: 6 });
      let count = 0;
      world.listeners.push((_, event) => {
        if (event.type === "displaced") count++;
      });
      for (const name of ["a", "b", "c", "twin", "twin"]) world.addHost(name);
      for (const host of world.hosts) {
        world.start(host, world.hosts.slice(0, 3));
        world.run(5);
      }
      world.run(10_000);
      return count;
    };
    expect(displaced()).to.equal(1);
    const conflicts = GossipNode.prototype.receive;
    const dropMessages: GossipNode["receive"] = function (this: GossipNode, via, from, packet) {
      return conflicts.call(this, via, from, {
        ...packet,
        messages: packet.messages.filter(({ type }) => type !== "claim"),
      });
    };
    broken(GossipNode.prototype, "receive", dropMessages, () => expect(displaced()).to.equal(0));
  });
});
