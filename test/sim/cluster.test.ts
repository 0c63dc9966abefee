import { expect } from "chai";
import { DEFAULT_SETTINGS } from "../../gossip/settings.ts";
import { byLevel, itAtFullLevel } from "../support/level.ts";
import { SEED } from "../support/seed.ts";
import { chaos, HEAL_LIMIT_MS } from "./chaos.ts";
import { Invariants } from "./invariants.ts";
import { type Host, World, type WorldOptions } from "./world.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

function cluster(nodes: number, options: WorldOptions): { world: World; invariants: Invariants } {
  const world = new World(options);
  const invariants = new Invariants(world);
  for (let count = 0; count < nodes; count++) world.addHost();
  for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
  for (const host of world.hosts) world.write(host, [{ key: "task", value: bytes(host.name) }]);
  world.runUntil(() => invariants.areEqual(), 30_000);
  return { world, invariants };
}

function host(world: World, index: number): Host {
  const found = world.hosts[index];
  if (found === undefined) throw new Error(`no host ${index}`);
  return found;
}

/** Runs until the nodes converge, then checks that the converged state is correct. */
function agree({ world, invariants }: { world: World; invariants: Invariants }, limitMs: number): void {
  const elapsed = world.runUntil(() => invariants.areEqual(), limitMs);
  expect(elapsed, `all agree\n${world.eventLog.text()}`).to.be.a("number");
  invariants.checkViews();
  invariants.checkBounds();
  invariants.assertKept();
}

describe("a simulated cluster", () => {
  it("preserves all invariants under random faults and converges within 10 s of the last fault", () => {
    for (let seed = SEED; seed < SEED + byLevel(5, 25); seed++) {
      const { invariants, healedMs } = chaos({ seed, nodes: 24, seconds: 40, loss: 0.03, doubled: 0.02 });
      invariants.assertKept();
      expect(healedMs, `seed ${seed}`).to.be.at.most(HEAL_LIMIT_MS);
    }
  });

  it("preserves all invariants when every packet is encoded and decoded", () => {
    for (let seed = SEED + 100; seed < SEED + byLevel(102, 105); seed++) {
      const { invariants, healedMs } = chaos({ seed, nodes: 16, seconds: 30, loss: 0.03, codec: true });
      invariants.assertKept();
      expect(healedMs, `seed ${seed}`).to.be.at.most(HEAL_LIMIT_MS);
    }
  });

  it("detects a clone even if a peer still lists the original as left", () => {
    const { world } = cluster(4, { seed: 1 });
    const [original, stale] = world.hosts as [Host, Host];
    world.leave(original);
    world.run(1_000);
    world.split((host) => (host === stale ? 1 : 0));
    world.start(original, world.hosts);
    world.run(1_000);
    original.saved = undefined;
    world.heal();
    expect(world.searchOriginal(original, [stale])).to.equal(original.address);
  });

  it("produces identical runs for the same seed and different runs for different seeds", () => {
    const trace = (seed: number): number[] => {
      const { world } = chaos({ seed, nodes: 12, seconds: 20, loss: 0.05 });
      return [world.traceHash, world.packets];
    };
    expect(trace(7)).to.deep.equal(trace(7));
    expect(trace(7)).not.to.deep.equal(trace(8));
  });

  it("produces identical runs with and without encoding", () => {
    const trace = (codec: boolean): number =>
      chaos({ seed: 9, nodes: 12, seconds: 20, loss: 0.05, codec }).world.traceHash;
    expect(trace(true)).to.equal(trace(false));
  });

  itAtFullLevel("declares no live node dead in ten minutes at 10% packet loss", () => {
    const run = cluster(60, { seed: 3, loss: 0.1 });
    run.world.run(600_000);
    run.invariants.assertKept();
    agree(run, 10_000);
  });

  it("delivers a change to 99% of nodes within 75 ms at 1% packet loss", () => {
    const { world } = cluster(30, { seed: 3, loss: 0.01 });
    const times: number[] = [];
    for (let change = 0; change < 60; change++) {
      world.run(1000);
      const owner = host(world, change % 30);
      const waiting = new Set(world.hosts);
      const start = world.now;
      world.write(owner, [{ key: "task", value: Uint8Array.of(change) }]);
      for (; waiting.size > 0; world.run(1)) {
        for (const each of waiting) {
          if (each.node?.replica.get(owner.name, "task")?.[0] !== change) continue;
          waiting.delete(each);
          times.push(world.now - start);
        }
      }
    }
    const late = times.filter((time) => time > 75);
    expect(late.length, `${late}`).to.be.at.most(times.length / 100);
  });

  it("heals a partition while every seed is down", () => {
    const run = cluster(30, { seed: 4, loss: 0.01 });
    for (const seed of run.world.hosts.slice(0, 3)) run.world.kill(seed);
    run.world.run(10_000);
    run.world.split(({ index }) => index % 2);
    run.world.run(60_000);
    expect(host(run.world, 10).node?.members.present).to.equal(13);
    run.world.heal();
    agree(run, 10_000);
  });

  it("removes a node immediately after a graceful leave, without suspecting it", () => {
    const run = cluster(20, { seed: 5 });
    run.world.leave(host(run.world, 7));
    const gone = (): boolean => run.world.up().every(({ node }) => node?.members.get("node-7")?.state === "left");
    expect(run.world.runUntil(gone, 5_000)).to.be.below(1_000);
  });

  it("accepts new facts from a node that restarts with no snapshot and an earlier clock", () => {
    const run = cluster(12, { seed: 6 });
    const returning = host(run.world, 5);
    run.world.kill(returning);
    run.world.run(10_000);
    run.world.jump(returning, -86_400_000);
    run.world.start(returning, run.world.hosts.slice(0, 3));
    run.world.write(returning, [{ key: "task", value: bytes("anew") }]);
    agree(run, 10_000);
    expect(host(run.world, 0).node?.replica.get("node-5", "task")).to.deep.equal(bytes("anew"));
  });

  it("keeps an owner's facts visible while it restarts from a snapshot", () => {
    const run = cluster(12, { seed: 7 });
    const returning = host(run.world, 5);
    run.world.save(returning);
    run.world.kill(returning);
    run.world.run(500);
    run.world.start(returning, run.world.hosts.slice(0, 3));
    const removed: string[] = [];
    run.world.listeners.push((reader, event) => {
      if (event.type === "facts" && event.owner === "node-5") removed.push(reader.name);
    });
    agree(run, 10_000);
    expect(removed.filter((name) => name !== "node-5")).to.deep.equal([]);
  });

  it("serves the saved view immediately after a restart with no peers", () => {
    const run = cluster(8, { seed: 8 });
    const returning = host(run.world, 4);
    run.world.save(returning);
    for (const each of run.world.up()) run.world.kill(each);
    run.world.start(returning, run.world.hosts.slice(0, 3));
    run.world.run(120_000);
    expect(returning.node?.replica.get("node-1", "task")).to.deep.equal(bytes("node-1"));
  });

  it("forgets a dead node and its facts after the retention period, but keeps live nodes", () => {
    const settings = { ...DEFAULT_SETTINGS, forgetAfterMs: 120_000 };
    const run = cluster(10, { seed: 9, settings });
    run.world.kill(host(run.world, 6));
    run.world.run(60_000);
    expect(host(run.world, 1).node?.replica.get("node-6", "task")).to.deep.equal(bytes("node-6"));
    run.world.run(120_000);
    for (const { node } of run.world.up()) {
      expect(node?.members.get("node-6")).to.equal(undefined);
      expect(node?.replica.get("node-6", "task")).to.equal(undefined);
    }
    agree(run, 1_000);
  });

  it("keeps a dead node while its facts are in use, even if other nodes let it expire", () => {
    const settings = { ...DEFAULT_SETTINGS, forgetAfterMs: 120_000 };
    let isServing = true;
    // Like an older release, node-2 never keeps a member.
    const run = cluster(6, { seed: 9, settings, isInUse: ({ name }) => isServing && name !== "node-2" });
    const listHolders = () => run.world.up().filter(({ node }) => node?.replica.get("node-4", "task") !== undefined);
    run.world.kill(host(run.world, 4));
    for (let minute = 0; minute < 10; minute++) {
      run.world.run(60_000);
      expect(listHolders().filter(({ name }) => name !== "node-2")).to.have.length(4);
    }
    agree(run, 60_000);
    isServing = false;
    run.world.run(180_000);
    expect(listHolders()).to.deep.equal([]);
  });

  it("forgets a dead node everywhere on request, refuses a live node, and allows a rejoin", () => {
    const run = cluster(10, { seed: 10 });
    expect(() => run.world.forget(host(run.world, 1), "node-2")).to.throw("the node is alive");
    expect(() => run.world.forget(host(run.world, 1), "nobody")).to.throw("no node of that name");
    run.world.kill(host(run.world, 6));
    run.world.run(10_000);
    run.world.forget(host(run.world, 1), "node-6");
    run.world.run(5_000);
    for (const { node } of run.world.up()) expect(node?.replica.get("node-6", "task")).to.equal(undefined);
    run.world.start(host(run.world, 6), run.world.hosts.slice(0, 3));
    run.world.write(host(run.world, 6), [{ key: "task", value: bytes("back") }]);
    agree(run, 10_000);
  });

  it("does not fetch a forgotten node's facts from a peer that still considers it alive", () => {
    const run = cluster(10, { seed: 10 });
    run.world.pause(host(run.world, 7), 15_000);
    run.world.kill(host(run.world, 6));
    run.world.run(10_000);
    run.world.forget(host(run.world, 1), "node-6");
    run.world.run(60_000);
    const holders = run.world.up().filter(({ node }) => node?.replica.get("node-6", "task") !== undefined);
    expect(holders.map(({ name }) => name)).to.deep.equal([]);
  });

  it("propagates deletions to a node that was away longer than the tombstone lifetime", () => {
    const settings = { ...DEFAULT_SETTINGS, tombstoneLifetimeMs: 30_000 };
    const run = cluster(8, { seed: 11, settings });
    const owner = host(run.world, 2);
    run.world.write(
      owner,
      Array.from({ length: 20 }, (_, index) => ({ key: `key-${index}`, value: bytes("x") })),
    );
    run.world.run(3_000);
    run.world.split(({ index }) => (index === 7 ? 1 : 0));
    run.world.write(owner, [{ key: "key-3", value: undefined }]);
    run.world.run(120_000);
    run.world.write(owner, [{ key: "key-4", value: bytes("y") }]);
    run.world.heal();
    agree(run, 15_000);
    expect(host(run.world, 7).node?.replica.get("node-2", "key-3")).to.equal(undefined);
  });

  it("replicates facts larger than a datagram and thousands of facts from one owner", () => {
    const run = cluster(12, { seed: 12, loss: 0.02, codec: true });
    const owner = host(run.world, 3);
    run.world.write(owner, [{ key: "large", value: new Uint8Array(50_000).fill(7) }]);
    run.world.write(
      owner,
      Array.from({ length: 5_000 }, (_, index) => ({ key: `task-${index}`, value: bytes(`value ${index}`) })),
    );
    agree(run, 20_000);
  });

  it("does not declare peers dead after a local stall", () => {
    const run = cluster(20, { seed: 13 });
    const verdicts: string[] = [];
    run.world.listeners.push((reader, event) => {
      if (reader.index === 9 && event.type === "member") verdicts.push(event.status);
    });
    run.world.pause(host(run.world, 9), 15_000);
    run.world.run(25_000);
    expect(verdicts).not.to.include("unreachable");
    agree(run, 10_000);
  });
});
