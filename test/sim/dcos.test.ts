import { expect } from "chai";
import { dcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import { parseDcosState } from "../../cluster/allocation/dcos-state.ts";
import { startDiscovery } from "../../cluster/dcos/discovery.ts";
import { AllocationFollower } from "../../cluster/dcos/follower.ts";
import { overlayKind } from "../../cluster/definition/kinds/overlay.ts";
import { Masters } from "../../cluster/masters/masters.ts";
import type { NodeState } from "../../gossip/state.ts";
import { keyOfTask } from "../../inventory/task.ts";
import { Retries } from "../../lib/scheduling/retries.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { sampleTask } from "../support/cluster/facts.ts";
import { overlayState } from "../support/dcos/overlay-state.ts";
import { SEED } from "../support/seed.ts";
import { type Host, Network } from "./operations/network.ts";
import { type Replica, STATE_DIR, startReplica } from "./operations/replica.ts";

interface Node extends Replica {
  readonly masters: Masters;
  readonly retries: Retries;
}

const [MASTER, AGENT, UNMIGRATED] = ["10.0.0.1", "10.0.0.2", "10.0.0.9"];
const HOSTS = { [MASTER]: 0, [AGENT]: 1, [UNMIGRATED]: 2 };

describe("a cluster that is being migrated from DC/OS", () => {
  let network: Network;
  let response: string | Error;
  let masterList: string[];
  let hasOverlay: boolean;
  let master: Node;
  let agent: Node;

  function addHost(port: number): Host {
    const host = network.addHost();
    return Object.assign(host, { id: dcosNodeId(host.ip), endpoint: `${host.ip}:${port}` });
  }

  async function start(host: Host, state?: NodeState): Promise<Node> {
    const replica = await startReplica(network, host, { seeds: [], state });
    const { initialSync, listeners } = replica;
    const { clock, rpc } = replica.process;
    const role = host.ip === MASTER ? "master" : "agent";
    const retries = new Retries(clock, SILENT_LOG);
    const context = { ...replica, clock, rpc, retries, log: SILENT_LOG, random: network.random };
    const get = async () => (response instanceof Error ? Promise.reject(response) : Buffer.from(response));
    const tunnel = { vxlan_vni: 1024, vxlan_port: 64_000 };
    const masters = new Masters({
      ...context,
      config: {
        role,
        overlay_store: "file",
        overlay_subnets: "by-role",
        migration_mode: "dcos",
        state_dir: STATE_DIR,
        ...tunnel,
      },
      initialNetwork: role === "master" ? parseDcosState(overlayState(HOSTS), "state").network : undefined,
      files: host.disk.files(),
      dcos: {
        masters: { addresses: masterList },
        follower: hasOverlay ? new AllocationFollower({ ...context, mesos: { get } }) : undefined,
      },
    });
    startDiscovery({ ...context, masters: () => masterList, mayBeFirst: role === "master" });
    listeners.push(() => (initialSync.isSettled && !masters.isReady ? masters.start() : masters.schedule()));
    while (!masters.isReady) await network.time.run(500);
    await network.time.run(3000);
    return { ...replica, masters, retries };
  }

  async function serve(state: object | string | Error, waitMs = 8000): Promise<void> {
    response = typeof state === "string" || state instanceof Error ? state : JSON.stringify(state);
    await network.time.run(waitMs);
  }

  /** Returns each node's subnets in the view of the migrated agent. */
  function subnets(): Record<string, string> {
    const assignments = [...agent.member.view.snapshot().assignments].filter(([, { body }]) => body.vtep !== undefined);
    const list = (overlays: readonly { readonly subnet?: string }[]) => overlays.flatMap((each) => each.subnet ?? []);
    return Object.fromEntries(
      assignments.map(([id, { body }]) => [id.replace("dcos-", ""), list(body.overlays).join(" ")]),
    );
  }

  const problems = ({ retries }: Node): string =>
    retries
      .list()
      .map(({ problem }) => problem)
      .join("\n");
  const INITIAL = { [MASTER]: "9.0.0.0/24", [AGENT]: "9.0.1.0/24", [UNMIGRATED]: "9.0.2.0/24" };

  beforeEach(async () => {
    network = new Network(SEED);
    response = JSON.stringify(overlayState(HOSTS));
    masterList = ["10.0.0.8", MASTER];
    hasOverlay = true;
    master = await start(addHost(62_502));
    agent = await start(addHost(62_501));
  });

  it("forms one cluster across both gossip ports, and imports every host", () => {
    expect(subnets()).to.deep.equal(INITIAL);
    expect([master, agent].map(problems)).to.deep.equal(["", ""]);
  });

  it("keeps the port of an absent member across a restart", async () => {
    network.cutPower(agent.host);
    await network.time.run(30_000);
    network.cutPower(master.host);
    master = await start(master.host, master.member.gossip.state());
    expect([...master.member.members()].map(({ address }) => address)).to.include(`${AGENT}:62501`);
  });

  it("reports silent masters on an agent, and finds a master that was added to the list", async () => {
    masterList = ["10.0.0.8"];
    const late = await start(addHost(62_502));
    await network.time.run(10_000);
    expect(problems(late)).to.contain("no response from 10.0.0.8");
    masterList = [MASTER];
    await network.time.run(3000);
    expect([late.member.hasLivePeer(), problems(late)]).to.deep.equal([true, ""]);
  });

  it("gives a new DC/OS host no addresses until Mesos has allocated them", async () => {
    const { ip } = (await start(addHost(62_502))).host;
    expect(subnets()).to.deep.equal(INITIAL);
    await serve(overlayState({ ...HOSTS, [ip]: 7 }));
    expect(subnets()).to.deep.equal({ ...INITIAL, [ip]: "9.0.7.0/24" });
  });

  it("follows dropped hosts, reused subnets and changed allocations, also across a restart", async () => {
    await serve(overlayState({ [MASTER]: 0, [AGENT]: 1, "10.0.0.10": 2 }));
    expect(subnets()).to.deep.equal({ [MASTER]: "9.0.0.0/24", [AGENT]: "9.0.1.0/24", "10.0.0.10": "9.0.2.0/24" });
    network.cutPower(master.host);
    await serve(overlayState({ [MASTER]: 0, [AGENT]: 2, "10.0.0.10": 1, [UNMIGRATED]: 3 }));
    master = await start(master.host, master.member.gossip.state());
    const expected = { ...INITIAL, [AGENT]: "9.0.2.0/24", "10.0.0.10": "9.0.1.0/24", [UNMIGRATED]: "9.0.3.0/24" };
    expect([subnets(), problems(master)]).to.deep.equal([expected, ""]);
  });

  it("removes nothing while a new Mesos leader lists no host", async () => {
    await serve(overlayState({}), 60_000);
    expect([subnets(), problems(master)]).to.deep.equal([INITIAL, ""]);
  });

  for (const [name, bad, problem] of [
    ["an outage", new Error("connection refused"), "connection refused"],
    ["a truncated response", '{"network": {', "/overlay-master/state"],
    ["a response with duplicate subnets", overlayState({ [MASTER]: 0, [AGENT]: 0 }), "already allocated"],
  ] as const) {
    it(`keeps the allocations during ${name}, and reports it until it ends`, async () => {
      await serve(bad, 20_000);
      expect(problems(master)).to.equal("");
      await serve(bad, 30_000);
      expect(problems(master)).to.contain(problem);
      expect(subnets()).to.deep.equal(INITIAL);
      await serve(overlayState(HOSTS));
      expect(problems(master)).to.equal("");
    });
  }

  it("follows added overlays and replaced ranges, and keeps overlays that DC/OS does not know", async () => {
    master.definition.put(overlayKind, "own", { spec: { subnet: "13.0.0.0/8", prefix: 24, enabled: true } });
    const added = { name: "extra", subnet: "12.0.0.0/8" };
    await serve(overlayState(HOSTS, [{ name: "dcos", subnet: "9.0.0.0/8" }, added]));
    expect(subnets()[AGENT]).to.equal("9.0.1.0/24 12.0.1.0/24 13.255.254.0/24");
    await serve(overlayState(HOSTS, [{ name: "dcos", subnet: "14.0.0.0/8" }, added]));
    expect(subnets()[AGENT]).to.equal("14.0.1.0/24 12.0.1.0/24 13.255.254.0/24");
    expect([subnets()[UNMIGRATED], master.masters.problem()]).to.deep.equal(["14.0.2.0/24 12.0.2.0/24", undefined]);
  });

  it("disables only the DC/OS overlays while DC/OS has no overlay, and keeps the subnets", async () => {
    const restartMaster = async (isOn: boolean) => {
      hasOverlay = isOn;
      network.cutPower(master.host);
      master = await start(master.host, master.member.gossip.state());
      await network.time.run(8000);
      const { overlays = [] } = agent.member.view.snapshot().assignments.get(agent.host.id)?.body ?? {};
      return overlays.map(({ name, enabled, subnet }) => [name, enabled, subnet]);
    };
    master.definition.put(overlayKind, "own", { spec: { subnet: "13.0.0.0/8", prefix: 24, enabled: true } });
    await network.time.run(5000);
    const own = ["own", true, "13.255.254.0/24"];
    expect(await restartMaster(false)).to.deep.equal([["dcos", false, "9.0.1.0/24"], own]);
    const { ip } = (await start(addHost(62_502))).host;
    expect(subnets()).to.have.property(ip);
    expect(await restartMaster(true)).to.deep.equal([["dcos", true, "9.0.1.0/24"], own]);
  });

  it("allocates from the top for a host that joins without DC/OS", async () => {
    const { id } = (await start(network.addHost())).host;
    expect(subnets()[id]).to.equal("9.255.255.0/24");
  });

  it("reports a subnet that Mesos takes from a running node, and imports it once that node is down", async () => {
    const state = overlayState({ [MASTER]: 0, [UNMIGRATED]: 2, "10.0.0.10": 1 });
    await serve(state);
    expect(subnets()).to.deep.equal(INITIAL);
    expect(problems(master)).to.contain("10.0.0.10").and.contain(`node dcos-${AGENT} uses these addresses`);
    network.cutPower(agent.host);
    await serve(state, 30_000);
    agent = master;
    expect([subnets()["10.0.0.10"], subnets()[AGENT], problems(master)]).to.deep.equal(["9.0.1.0/24", undefined, ""]);
  });

  it("uses the tasks and the allocation of a host that was rolled back, and lets it migrate again", async () => {
    const task = sampleTask({ observer: "master", agent: { id: "S1", addresses: [AGENT] } });
    master.member.publisher.workloads.putTask(keyOfTask(task), task);
    master.member.publisher.flush();
    const counts = new Set<number>();
    master.member.view.subscribe((_delta, { workloads }) => counts.add(workloads.size));
    const { host, member } = agent;
    member.stop(true);
    agent = master;
    await network.time.run(60_000);
    expect([[...counts], [...master.member.members()].length, subnets()]).to.deep.equal([[1], 1, INITIAL]);
    agent = await start(host, member.gossip.state());
    await network.time.run(5000);
    expect([master.member.view.snapshot().nodes.get(host.id)?.liveness, subnets()]).to.deep.equal(["alive", INITIAL]);
  });

  it("never treats a host that was rolled back as unreachable, even on nodes that hear of it indirectly", async () => {
    const others = [master];
    for (let count = 0; count < 9; count++) others.push(await start(addHost(62_502)));
    const { id } = agent.host;
    const seen = new Set<string | undefined>();
    const liveness = ({ member }: Node) => member.view.snapshot().nodes.get(id)?.liveness;
    for (const node of others) node.member.view.subscribe(() => seen.add(liveness(node)));
    agent.member.stop(true);
    await network.time.run(4000);
    expect(others.map(liveness)).to.deep.equal(others.map(() => undefined));
    expect([...seen]).not.to.include("unreachable");
  });

  it("keeps the allocation of a forgotten host that Mesos still lists", async () => {
    const seen = new Set<string | undefined>();
    agent.member.view.subscribe(() => seen.add(subnets()[UNMIGRATED]));
    await network.time.complete(agent.masters.commands.forget([dcosNodeId(UNMIGRATED)]));
    await network.time.run(10_000);
    expect([subnets(), seen.has(undefined)]).to.deep.equal([INITIAL, false]);
  });
});
