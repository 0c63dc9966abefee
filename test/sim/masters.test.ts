import { expect } from "chai";
import { restoreAllocations } from "../../cluster/allocation/backup.ts";
import { createFileStore } from "../../cluster/allocation/file-store.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../cluster/allocation/network.ts";
import { storePath } from "../../cluster/allocation/open-store.ts";
import { createBackup } from "../../cluster/backup/create.ts";
import { restoreOffline } from "../../cluster/backup/offline.ts";
import { allocationKind } from "../../cluster/definition/kinds/allocation.ts";
import { overlayKind } from "../../cluster/definition/kinds/overlay.ts";
import type { MastersContext } from "../../cluster/masters/context.ts";
import { Masters } from "../../cluster/masters/masters.ts";
import { PAUSE } from "../../cluster/masters/methods.ts";
import { allocationsFromDefinition, storeAllocation } from "../../cluster/masters/records.ts";
import { clusterFromFacts } from "../../cluster/view/facts-cluster.ts";
import { decodeSnapshot, encodeSnapshot } from "../../gossip/snapshot.ts";
import type { NodeState } from "../../gossip/state.ts";
import { messageOf } from "../../lib/error.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { SEED } from "../support/seed.ts";
import { type Host, Network } from "./operations/network.ts";
import { type Replica, STATE_DIR, startReplica } from "./operations/replica.ts";

type Config = MastersContext["config"];

interface Node extends Replica {
  readonly masters: Masters;
  readonly config: Config;
  /** Every subnet that the node has been assigned in this run. */
  readonly history: Set<string>;
}

const AGENT: Config = {
  role: "agent",
  overlay_store: "file",
  overlay_subnets: "by-role",
  migration_mode: "none",
  state_dir: STATE_DIR,
  vxlan_vni: 1024,
  vxlan_port: 64_000,
};
/** A subnet in the third quarter of 9.0.0.0/8. */
const IN_LANE = /^9\.1(2[89]|[3-8]\d|9[01])\.\d+\.0\/24$/;
const MASTER: Config = { ...AGENT, role: "master", overlay_subnets: "yes" };

describe("masters with a file store", () => {
  let network: Network;
  let a: Node;
  let b: Node;

  async function start(
    config: Config,
    host = network.addHost(),
    state?: NodeState,
    seeds = network.hosts,
  ): Promise<Node> {
    const replica = await startReplica(network, host, { seeds, state });
    const { member, process, initialSync, listeners } = replica;
    const masters = new Masters({
      ...replica,
      config,
      initialNetwork: config.role === "master" ? parseOverlayNetwork(DCOS_NETWORK) : undefined,
      rpc: process.rpc,
      clock: process.clock,
      files: host.disk.files(),
      random: network.random,
      log: SILENT_LOG,
    });
    const node = { ...replica, masters, config, history: new Set<string>() };
    listeners.push(() => (initialSync.isSettled && !masters.isReady ? masters.start() : masters.schedule()));
    member.view.subscribe(() => {
      for (const { subnet } of assignmentOn(node)?.overlays ?? []) if (subnet !== undefined) node.history.add(subnet);
    });
    while (!masters.isReady) await network.time.run(500);
    await network.time.run(2000);
    return node;
  }

  function reboot(node: Node, config = node.config): Promise<Node> {
    network.cutPower(node.host);
    return start(config, node.host, node.member.gossip.state());
  }

  async function kill(node: Node): Promise<void> {
    network.cutPower(node.host);
    await network.time.run(15_000);
  }

  /** Separates the given nodes from the others. Without arguments, heals the partition. */
  async function partition(...nodes: Node[]): Promise<void> {
    for (const host of network.hosts) host.side = Number(nodes.some((node) => node.host === host));
    await network.time.run(nodes.length === 0 ? 60_000 : 15_000);
  }

  async function run<T>(command: Promise<T>): Promise<T> {
    const result = await network.time.complete(command);
    await network.time.run(2000);
    return result;
  }

  function reinstall({ host }: Node): Host {
    const replacement = { ...host, id: `${host.id}-new`, disk: new FakeDisk() };
    network.hosts[network.hosts.indexOf(host)] = replacement;
    return replacement;
  }

  const joinBeside = ({ host }: Node) => start(AGENT, Object.assign(network.addHost(), { side: host.side }));
  const promote = (node: Node, from = node) => run(from.masters.commands.promote(node.host.id));
  const assignmentOn = (viewer: Replica, node = viewer) =>
    viewer.member.view.snapshot().assignments.get(node.host.id)?.body;
  const subnetOn = (viewer: Node, node = viewer) => assignmentOn(viewer, node)?.overlays[0]?.subnet;
  const roles = (...nodes: Node[]) => nodes.map(({ masters }) => (masters.leader() ? "leader" : masters.role));

  beforeEach(async () => {
    network = new Network(SEED);
    a = await start({ ...MASTER, vxlan_port: 4789 });
    b = await start(AGENT);
  });

  it("keeps the allocations through 30 days and a reboot without a master", async () => {
    const c = await start(AGENT);
    await kill(a);
    await network.time.skipDays(30);
    b = await reboot(b);
    const view = b.member.view.snapshot();
    expect(view.nodes.has("n1")).to.equal(false);
    expect(clusterFromFacts(view, "n2", undefined)?.nodes.map(({ name }) => name)).to.deep.equal(["n2", "n3"]);
    expect(b.masters.report().hasMaster).to.equal(false);
    await promote(c, b);
    const d = await start(AGENT);
    expect([a, b, c].map((node) => subnetOn(b, node))).to.deep.equal([0, 1, 2].map((n) => `9.0.${n}.0/24`));
    expect(subnetOn(b, d)).to.match(IN_LANE);
    expect(assignmentOn(d)?.vtep?.port).to.equal(4789);
  });

  it("hands over and back, and keeps the roles across reboots", async () => {
    expect(await promote(b, a)).to.deep.equal({ store: "file", masters: ["n2"], leader: "n2" });
    const c = await start(AGENT);
    [a, b] = [await reboot(a), await reboot(b)];
    expect(roles(a, b)).to.deep.equal(["agent", "leader"]);
    expect(await run(a.masters.commands.demote("n2").catch(messageOf))).to.include("no other master");
    await promote(a, c);
    expect(roles(a, b)).to.deep.equal(["leader", "agent"]);
    expect([a, b, c].flatMap(({ history }) => [...history])).to.deep.equal([0, 1, 2].map((n) => `9.0.${n}.0/24`));
  });

  it("resumes after an interrupted handover", async () => {
    await run(b.process.rpc.call("n1", PAUSE, {}));
    expect(roles(a)).to.deep.equal(["master"]);
    await network.time.run(15_000);
    expect(roles(a)).to.deep.equal(["leader"]);
  });

  it("replaces a master that has just died, which steps down when it returns", async () => {
    network.cutPower(a.host);
    await promote(b);
    a = await reboot(a);
    expect(roles(a, b)).to.deep.equal(["agent", "leader"]);
    expect(subnetOn(b, a)).to.equal("9.0.0.0/24");
  });

  for (const isDeathKnown of [true, false]) {
    it(`forgets a dead master after a reboot ${isDeathKnown ? "after" : "before"} its death was detected`, async () => {
      network.cutPower(a.host);
      if (isDeathKnown) await kill(a);
      b = await reboot(b);
      await run(b.masters.commands.forget(["n1"]));
      expect(b.member.view.snapshot().nodes.has("n1")).to.equal(false);
      expect([subnetOn(b, a), subnetOn(b)]).to.deep.equal([undefined, "9.0.1.0/24"]);
      await promote(b);
      expect(subnetOn(await start(AGENT))).to.match(IN_LANE);
    });
  }

  it("ends with one leader after two simultaneous promotions", async () => {
    const c = await start(AGENT);
    await kill(a);
    await run(Promise.allSettled([b.masters.commands.promote("n2"), c.masters.commands.promote("n3")]));
    expect(roles(b, c)).to.have.members(["agent", "leader"]);
    expect(subnetOn(await start(AGENT))).to.match(IN_LANE);
  });

  it("ends with one leader after promotions on both sides of a partition", async () => {
    const c = await start(AGENT);
    await kill(a);
    await partition(b);
    await promote(b);
    await promote(c);
    b = await reboot(b);
    await partition();
    expect(roles(b, c)).to.have.members(["agent", "leader"]);
    expect([b.masters.problem(), c.masters.problem()]).to.deep.equal([undefined, undefined]);
  });

  it("adopts the nodes and overlays that the replaced master added during a partition", async () => {
    await partition(a);
    await promote(b);
    const [c, d] = [await joinBeside(a), await joinBeside(a)];
    a.definition.put(overlayKind, "extra", { spec: { subnet: "11.0.0.0/16", prefix: 24, enabled: true } });
    await network.time.run(2000);
    await partition();
    expect(roles(a, b)).to.deep.equal(["agent", "leader"]);
    expect([a, b, c, d].map(({ history }) => history.size)).to.deep.equal([2, 2, 2, 2]);
    expect([subnetOn(b, c), subnetOn(b, d)]).to.deep.equal(["9.0.2.0/24", "9.0.3.0/24"]);
  });

  it("keeps the nodes' subnets if their allocations reach the leader before the overlay does", async () => {
    await partition(a);
    await promote(b);
    const nodes = [await joinBeside(a), await joinBeside(a)];
    a.definition.put(overlayKind, "extra", { spec: { subnet: "11.0.0.0/16", prefix: 24, enabled: true } });
    await network.time.run(2000);
    b.definition.merge(nodes.flatMap(({ host }) => a.definition.record(allocationKind, host.id) ?? []));
    await network.time.run(2000);
    await partition();
    expect(nodes.map((node) => assignmentOn(b, node)?.overlays.at(-1)?.subnet)).to.deep.equal([
      "11.0.1.0/24",
      "11.0.2.0/24",
    ]);
    expect(nodes.map(({ history }) => history.size)).to.deep.equal([2, 2]);
  });

  it("distinguishes a node that left from a dead node after the last running node restarts", async () => {
    const c = await start(AGENT);
    b.member.stop(true);
    await network.time.run(2000);
    network.cutPower(b.host);
    await kill(c);
    a = await reboot(a);
    await network.time.run(60_000);
    expect(Object.fromEntries([...a.member.members()].map(({ id, status }) => [id, status]))).to.deep.equal({
      n1: "alive",
      n2: "left",
      n3: "unreachable",
    });
  });

  it("reuses a forgotten node's addresses only for that node, also after a restart", async () => {
    await kill(b);
    await run(a.masters.commands.forget(["n2"]));
    a = await reboot(a);
    const c = await start(AGENT);
    expect([subnetOn(c), assignmentOn(c)?.vtep?.ip]).to.deep.equal(["9.0.2.0/24", "44.128.0.3/20"]);
    expect(subnetOn(await reboot(b))).to.equal("9.0.1.0/24");
  });

  for (const forgets of [false, true]) {
    it(`gives distinct addresses on three sides of a partition${forgets ? " that forget the first master" : ""}`, async () => {
      const c = await start(AGENT);
      const masters = [a, b, c];
      for (const [side, { host }] of masters.entries()) host.side = side;
      await network.time.run(15_000);
      for (const node of [b, c]) await promote(node);
      if (forgets) for (const node of [b, c]) await run(node.masters.commands.forget(["n1"]));
      const joined: Node[] = [];
      for (const master of [...masters, ...masters]) joined.push(await joinBeside(master));
      await partition();
      const nodes = [...masters, ...joined];
      expect(nodes.flatMap(({ masters }) => masters.report().conflicts)).to.deep.equal([]);
      expect(nodes.map(({ history }) => history.size)).to.deep.equal(nodes.map(() => 1));
      expect(new Set(nodes.map((node) => subnetOn(a, node))).size).to.equal(9);
      expect(new Set(nodes.map((node) => assignmentOn(a, node)?.vtep?.mac)).size).to.equal(9);
      expect(subnetOn(await start(AGENT))).to.equal("9.0.5.0/24");
    });
  }

  for (const moved of [0, 1]) {
    it(`reports a subnet that both masters allocated until the ${moved ? "routed" : "rejected"} node is renumbered`, async () => {
      await partition(a);
      await promote(b);
      const third = Object.assign(network.addHost(), { side: a.host.side });
      const fourth = await joinBeside(b);
      // The first master chooses the same blocks, as it would in a nearly full range.
      const { address } = a.masters.allocatedNodes().get("n1") ?? expect.fail("no allocation");
      const taken = b.masters.allocatedNodes().get("n4") ?? expect.fail("no allocation");
      storeAllocation(a.definition, { ...taken, id: third.id, address }, 1);
      const pair = [await start(AGENT, third), fourth];
      const shared = subnetOn(fourth);
      await partition();
      for (const { masters } of [a, b, ...pair])
        expect(masters.report().conflicts[0]).to.include({ node: "n3", holder: "n4" });
      expect(pair.flatMap(({ history }) => [...history])).to.deep.equal([shared, shared]);
      expect(await run(a.masters.commands.renumber("n2").catch(messageOf))).to.include("no other node");
      await run(a.masters.commands.renumber(`n${3 + moved}`));
      expect(pair.map((node) => subnetOn(node))).to.deep.equal(moved ? [shared, "9.0.2.0/24"] : ["9.0.2.0/24", shared]);
      expect(a.masters.report().conflicts).to.deep.equal([]);
    });
  }

  it("does not lead beside another master until an operator selects one", async () => {
    b = await reboot(b, MASTER);
    expect(b.masters.problem()).to.match(/other masters: n1; select one master/);
    await kill(a);
    await network.time.run(15_000);
    expect(b.masters.problem()).to.match(/other masters: n1; restart those masters; .*node promote/);
    await promote(b);
    expect(roles(b)).to.deep.equal(["leader"]);
  });

  it("leads after an offline restore, and gets a subnet again after being replaced and forgotten", async () => {
    network.cutPower(a.host);
    const backup = allocationsFromDefinition(b.definition) ?? expect.fail("no allocations are stored");
    const store = createFileStore(b.host.disk.files(), storePath(STATE_DIR));
    await restoreAllocations(store, backup, new AbortController().signal);
    b = await reboot(b, { ...AGENT, role: "master" });
    a = await reboot(a);
    expect(roles(a, b)).to.deep.equal(["agent", "leader"]);
    expect(assignmentOn(a)?.vtep?.port).to.equal(4789);
    await kill(b);
    await promote(a);
    await run(a.masters.commands.forget(["n2"]));
    b = await reboot(b);
    expect(subnetOn(a, b)).to.equal("9.0.1.0/24");
  });

  describe("after an offline restore on a node whose role setting is agent", () => {
    async function restore(host: Host, source: Node): Promise<void> {
      const backup = createBackup(source.definition, source.member.view.snapshot()) ?? expect.fail("no backup");
      network.cutPower(host);
      await restoreOffline(backup, { config: AGENT, files: host.disk.files(), clock: fakeClock(), log: SILENT_LOG });
    }

    it("that node leads if all hosts were lost, and the first master returns as an agent", async () => {
      await promote(b);
      for (const node of [a, b]) await kill(node);
      const host = reinstall(b);
      await restore(host, b);
      let restored = await start(AGENT, host);
      expect([roles(restored), subnetOn(restored)]).to.deep.equal([["leader"], "9.0.1.0/24"]);
      const first = await start(MASTER, reinstall(a));
      restored = await reboot(restored);
      expect([roles(first, restored), subnetOn(first)]).to.deep.equal([["agent", "leader"], "9.0.0.0/24"]);
    });

    it("a running master keeps leading, and the node does not take over later", async () => {
      await restore(b.host, b);
      b = await reboot(b);
      expect(roles(a, b)).to.deep.equal(["leader", "agent"]);
      await kill(a);
      expect(roles(await reboot(b))).to.deep.equal(["agent"]);
    });
  });

  for (const wasPromoted of [false, true]) {
    it(`rebuilds the store after the ${wasPromoted ? "promoted" : "first"} master loses its disk`, async () => {
      const [lost, survivor] = wasPromoted ? [b, a] : [a, b];
      await promote(lost);
      await kill(lost);
      const master = await start(MASTER, reinstall(lost));
      expect(roles(master)).to.deep.equal(["leader"]);
      expect(survivor.history.size).to.equal(1);
      expect(subnetOn(survivor, master)).to.match(IN_LANE);
    });
  }

  for (const role of ["master", "agent"]) {
    for (const downMs of [0, 15_000, 4 * 24 * 3_600_000]) {
      it(`keeps the subnet of the ${role} if it returns without its state after ${downMs} ms`, async () => {
        const hostname = "web";
        const addHost = (id: string) => Object.assign(network.addHost(), { id, hostname });
        const lost = await start(AGENT, addHost("web-000000000001"));
        if (role === "master") await promote(lost);
        network.cutPower(lost.host);
        await network.time.run(Math.min(downMs, 15_000));
        if (downMs > 15_000) await network.time.skipDays(4);
        const host = Object.assign(reinstall(lost), { id: "web-000000000002" });
        const node = await start(role === "master" ? MASTER : AGENT, host);
        await network.time.run(30_000);
        expect([...node.history, subnetOn(b, node)]).to.deep.equal(["9.0.2.0/24", "9.0.2.0/24"]);
        for (const { member, masters } of [a, b, node]) {
          expect([...member.members()].map(({ id }) => id)).to.have.members(["n1", "n2", host.id]);
          expect([...masters.allocatedNodes().keys()]).to.have.members(["n1", "n2", host.id]);
        }
      });
    }
  }

  describe("after a restart without a live peer", () => {
    const livenessOfB = ({ member }: Replica) => [
      [...member.members()].find(({ id }) => id === "n2")?.status,
      member.view.snapshot().nodes.get("n2")?.liveness,
    ];
    function restart({ host, member }: Replica): Promise<Replica> {
      network.cutPower(host);
      const state = decodeSnapshot(encodeSnapshot(member.gossip.state()), "snapshot");
      return startReplica(network, host, { seeds: [], state });
    }

    it("keeps a dead node unreachable until it returns", async () => {
      await kill(b);
      const restarted = await restart(await restart(a));
      expect(livenessOfB(restarted)).to.deep.equal(["unreachable", "unreachable"]);
      expect(restarted.member.hasHadContact()).to.equal(false);
      await reboot(b);
      expect(livenessOfB(restarted)).to.deep.equal(["alive", "alive"]);
    });

    it("marks a silent node as unreachable after 15 seconds, and expires it after 72 hours", async () => {
      network.cutPower(b.host);
      let restarted = await restart(a);
      await network.time.run(14_000);
      expect(livenessOfB(restarted)).to.deep.equal(["remembered", "alive"]);
      await network.time.run(2000);
      expect(livenessOfB(restarted)).to.deep.equal(["unreachable", "unreachable"]);
      restarted = await restart(restarted);
      expect(livenessOfB(restarted)).to.deep.equal(["unreachable", "unreachable"]);
      await network.time.skipDays(4);
      expect(livenessOfB(restarted)).to.deep.equal([undefined, undefined]);
    });

    it("never hides a node that starts a few seconds later", async () => {
      network.cutPower(b.host);
      const restarted = await restart(a);
      const seen = new Set([livenessOfB(restarted)[1]]);
      restarted.member.view.subscribe(() => seen.add(livenessOfB(restarted)[1]));
      await network.time.run(10_000);
      await restart(b);
      await network.time.run(60_000);
      expect([...seen]).to.deep.equal(["alive"]);
    });
  });

  it("sets its store aside if a reinstalled master finds its cluster late", async () => {
    await kill(a);
    b.host.side = 1;
    const master = await start(MASTER, reinstall(a), undefined, []);
    expect(subnetOn(master)).to.equal("9.0.0.0/24");
    await partition();
    expect(master.host.disk.files().stat(`${storePath(STATE_DIR)}.unused`)).to.not.equal(undefined);
    expect([...b.history]).to.deep.equal(["9.0.1.0/24"]);
    expect(subnetOn(b, master)).to.match(IN_LANE);
    expect(assignmentOn(b)?.vtep?.port).to.equal(4789);
  });
});
