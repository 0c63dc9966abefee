import { expect } from "chai";
import { memberRecord } from "../../gossip/member.ts";
import type { GossipNode } from "../../gossip/node.ts";
import { byLevel } from "../support/level.ts";
import { SEED } from "../support/seed.ts";
import { type Host, World, type WorldOptions } from "./world.ts";

const PEERS = 4;
const FACTS_PER_LOG = 4;
const VALUE = new Uint8Array(1000);
const MAX_FETCHES = 1.5;

/**
 * A few running peers that hold the logs of many absent owners. As a leader's log does, the first log has one fact for
 * each owner.
 */
class Cluster {
  readonly world: World;
  readonly peers: readonly Host[];
  readonly host: Host;
  /** The packets that the joining node has received over streams, and the log entries in all packets. */
  readonly received = { frames: 0, entries: 0 };
  readonly #sizes: readonly number[];
  #node: GossipNode | undefined;

  constructor(owners: number, options: WorldOptions) {
    const world = new World(options);
    this.world = world;
    this.#sizes = Array.from({ length: owners }, (_, index) => (index === 0 ? owners : FACTS_PER_LOG));
    this.peers = Array.from({ length: PEERS }, () => world.addHost());
    for (const peer of this.peers) this.#fill(world.start(peer, this.peers));
    world.run(3000);
    this.host = world.addHost("joiner");
  }

  get node(): GossipNode {
    return this.#node ?? expect.fail("the node has not started");
  }

  get seed(): Host {
    return this.peers[0] ?? expect.fail("no peer");
  }

  get isComplete(): boolean {
    return this.#sizes.every((size, index) => this.node.replica.count(`owner-${index}`) === size);
  }

  get fetchesPerLog(): number {
    return this.received.entries / this.#sizes.reduce((sum, size) => sum + size);
  }

  /** If a ping is the first contact, the node receives its first digest in datagrams. */
  join(firstContact: "stream" | "ping" = "stream"): void {
    const node = this.world.start(this.host, firstContact === "stream" ? [this.seed] : []);
    const receive = node.receive.bind(node);
    this.#node = node;
    node.receive = (via, from, packet) => {
      if (via === "stream") this.received.frames += 1;
      for (const message of packet.messages)
        if (message.type === "delta" && message.delta.owner.startsWith("owner-"))
          this.received.entries += message.delta.entries.length;
      return receive(via, from, packet);
    };
    const { self: sender, summary } = this.seed.node ?? expect.fail("the seed has stopped");
    const messages = [{ type: "ping", sequence: 0, target: "", root: summary.root() }] as const;
    if (firstContact === "ping") this.world.inject(this.host, sender.address, { sender, messages });
  }

  runUntilFetched(share: number): void {
    expect(this.world.runUntil(() => this.fetchesPerLog >= share, 60_000, 1)).to.be.a("number");
  }

  /** Runs until the node has all logs, and checks that its load does not end earlier. */
  finish(step: () => void = () => {}): void {
    let hasLoaded = false;
    const isDone = (): boolean => {
      step();
      if (this.isComplete) return true;
      if (hasLoaded) expect(this.node.isLoading, "the load continues").to.equal(true);
      hasLoaded ||= this.node.isLoading;
      return false;
    };
    expect(this.world.runUntil(isDone, 300_000), "the node has all logs").to.be.a("number");
    this.world.run(3000);
    expect(this.node.isLoading).to.equal(false);
  }

  #fill({ members, replica }: GossipNode): void {
    for (const [index, to] of this.#sizes.entries()) {
      const owner = `owner-${index}`;
      const entries = Array.from({ length: to }, (_, at) => ({ key: `fact-${at}`, version: at + 1, value: VALUE }));
      members.set(memberRecord(owner, `10.9.${index >> 8}.${index & 255}:1`, 1, 0, "left"), 0);
      replica.apply({ owner, generation: 1, from: 0, to, latest: to, floor: 0, entries });
    }
  }
}

describe("a node that joins a simulated cluster", () => {
  const seeds = Array.from({ length: byLevel(1, 10) }, (_, index) => SEED + index);

  for (const firstContact of ["stream", "ping"] as const) {
    it(`fetches each log once, in a number of frames that is linear, after a first contact by ${firstContact}`, () => {
      for (const seed of seeds) {
        for (const owners of [100, 400, byLevel(1000, 3000)]) {
          const cluster = new Cluster(owners, { seed });
          cluster.join(firstContact);
          cluster.finish();
          expect(cluster.fetchesPerLog, `${owners} owners, seed ${seed}`).to.be.within(1, 1.1);
          expect(cluster.received.frames, `${owners} owners, seed ${seed}`).to.be.at.most(10 + owners / 3);
        }
      }
    });
  }

  it("does not fetch again because datagrams are lost, repeated or slow, or because its peers are older", () => {
    for (const seed of seeds) {
      const cluster = new Cluster(400, { seed, loss: 0.1, doubled: 0.1, delayMs: 100, codec: true });
      for (const peer of cluster.peers) peer.isPrevious = seed % 2 === 1;
      cluster.join();
      cluster.finish();
      expect(cluster.fetchesPerLog, `seed ${seed}`).to.be.at.most(MAX_FETCHES);
    }
  });

  it("does not fetch again because it stalls", () => {
    for (const seed of seeds) {
      const cluster = new Cluster(400, { seed });
      const { world, host } = cluster;
      cluster.join("ping");
      cluster.finish(() => {
        if (world.now > host.pausedUntil + 20) world.pause(host, Math.ceil(3000 * world.random()));
      });
      expect(cluster.fetchesPerLog, `seed ${seed}`).to.be.at.most(MAX_FETCHES);
    }
  });

  it("continues with another peer if its seed dies", () => {
    for (const seed of seeds) {
      const cluster = new Cluster(400, { seed });
      cluster.join();
      cluster.runUntilFetched(0.1 + 0.8 * cluster.world.random());
      cluster.world.kill(cluster.seed);
      cluster.finish();
      expect(cluster.fetchesPerLog, `seed ${seed}`).to.be.within(1, 1.1);
    }
  });

  it("loads the logs that its first digest has lost, even if it hears of them only after a long transfer", () => {
    const cluster = new Cluster(2500, { seed: SEED, delayMs: 100 });
    cluster.join("ping");
    const { node, world } = cluster;
    const { receive } = node;
    node.receive = (via, from, packet) => {
      const isLost = cluster.fetchesPerLog < 0.1 && node.members.count > 1500;
      const messages = packet.messages.filter(({ type }) => type !== "digest" || !isLost);
      return receive(via, from, { ...packet, messages });
    };
    world.run(35_000);
    expect([node.isLoading, node.members.count < 2500]).to.deep.equal([true, true]);
    cluster.finish();
  });

  it("gives up its load within 30 s if it loses all peers, and resumes the load when they return", () => {
    const cluster = new Cluster(400, { seed: SEED });
    const { world } = cluster;
    cluster.join();
    cluster.runUntilFetched(0.5);
    world.split((host) => Number(host === cluster.host));
    expect(world.runUntil(() => !cluster.node.isLoading, 60_000)).to.be.within(20_000, 30_000);
    world.heal();
    expect(world.runUntil(() => cluster.node.isLoading, 60_000)).to.be.a("number");
    cluster.finish();
  });

  it("ends its load although large updates never stop", () => {
    const cluster = new Cluster(400, { seed: SEED, delayMs: 100 });
    const { world, seed } = cluster;
    let writes = 0;
    const write = (): void => {
      const value = new Uint8Array(30_000).fill(++writes);
      const changes = ["a", "b", "c"].map((key) => ({ key, value }));
      world.write(seed, changes);
      world.run(200);
    };
    cluster.join();
    while (writes < 200) write();
    expect([cluster.isComplete, cluster.node.isCatchingUp, cluster.node.isLoading]).to.deep.equal([true, true, false]);
  });

  it("has not caught up because it matches another node that lacks the same logs", () => {
    const cluster = new Cluster(400, { seed: SEED });
    const { world, host } = cluster;
    cluster.join();
    cluster.runUntilFetched(0.5);
    const second = world.addHost();
    world.split((each) => Number(each === host || each === second));
    const { summary } = world.start(second, [host]);
    world.run(15_000);
    expect([cluster.node.summary.isEqual(summary.root()), cluster.node.hasCaughtUp]).to.deep.equal([true, false]);
  });
});
