import { expect } from "chai";
import { requireClusterKey, withClusterValues } from "../../../../../agent/config/scope.ts";
import { SCHEMA } from "../../../../../cli/features.ts";
import { earlyHostKind } from "../../../../../cluster/definition/kinds/dcos.ts";
import { readInventory } from "../../../../../dcos/agent/cluster/inventory.ts";
import { storeEarlyHosts } from "../../../../../dcos/agent/cluster/start.ts";
import { buildMigrationStatus, type StatusInput } from "../../../../../dcos/agent/cluster/status.ts";
import type { NodeDcos } from "../../../../../facts/kinds/node.ts";
import type { MemberStatus } from "../../../../../gossip/membership.ts";
import { readConfig } from "../../../../support/agent/settings.ts";
import { memoryDefinition } from "../../../../support/cluster/definition.ts";
import { nodeFact } from "../../../../support/cluster/facts.ts";

const address = (number: number): string => `10.0.0.${number}`;

function node(number: number, status: MemberStatus, dcos?: NodeDcos) {
  const body = { ...nodeFact("n").body, role: "agent", ...(dcos && { dcos }) } as const;
  return [address(number), { id: `dcos-${address(number)}`, status, body }] as const;
}

function build(changes: Partial<StatusInput>) {
  return buildMigrationStatus({
    inventory: { masters: [address(1)], agents: [] },
    publishers: "on",
    allocated: [address(1)],
    nodes: new Map([node(1, "alive", { mode: "dcos", publisher: "running" })]),
    earlyHosts: new Set(),
    silentHosts: [],
    ...changes,
  });
}

describe("the status of a migration", () => {
  it("shows the cause and the fix of a failed refresh", () => {
    const dcos = { mode: "dcos", publisher: "running", refreshFailure: { cause: "bad MTU", remedy: "fix it" } };
    const [host] = build({ nodes: new Map([node(1, "alive", dcos)]) }).hosts;
    expect(host).to.deep.include({ problems: ["bad MTU"], next: "on this host, fix it" });
    expect(build({ nodes: new Map([node(1, "alive", dcos)]) }).next).to.equal("resolve the reported problems");
  });

  for (const [identity, generation, state] of [
    ["removed", 1, "rejected"],
    ["mismatch", 0, "rejected"],
    ["unknown", 1, "rejected"],
    ["unknown", 0, "migrated"],
    ["trusted", 1, "migrated"],
  ] as const) {
    it(`lists a running host as ${state} if its identity is ${identity} after ${generation} rotations`, () => {
      const { hosts, next } = build({
        publishers: "off",
        nodes: new Map([1, 2].map((number) => node(number, "alive", { mode: "dcos", publisher: "stopped" }))),
        secrets: { generation, nodes: [{ id: `dcos-${address(2)}`, identity }] },
      });
      const expected = state === "rejected" ? [1, "resolve the reported problems"] : [0, undefined];
      expect([hosts[1]?.state, hosts[1]?.problems.length, next]).to.deep.equal([state, ...expected]);
    });
  }

  it("reports the removal of a host until DC/OS no longer lists it", () => {
    const secrets = { generation: 1, nodes: [{ id: `dcos-${address(2)}`, identity: "removed" }] } as const;
    const describeWith = (agents: string[]) =>
      build({ secrets, inventory: { masters: [address(1)], agents }, allocated: [1, 2].map(address) }).hosts[1];
    expect(describeWith([address(2)])?.problems.join()).to.contain("node remove");
    expect(describeWith([address(2)])?.next).to.contain("delete the state directory");
    expect(describeWith([])).to.deep.include({ state: "decommissioned", problems: [] });
  });

  it("suggests migrating a master after the last one was rolled back", () => {
    const nodes = new Map([node(1, "left", { mode: "dcos" }), node(2, "alive", { mode: "dcos" })]);
    expect(build({ nodes }).next).to.match(/^run `dcos-net migrate apply` on a master/);
  });

  it("classifies every host that DC/OS or gossip knows", () => {
    const dcos = { mode: "full", publisher: "running" };
    const { hosts, next } = build({
      inventory: { masters: [20, 1].map(address), agents: [2, 3, 4, 5, 10].map(address) },
      allocated: [1, 2, 3, 4, 5, 6, 7, 20].map(address),
      nodes: new Map([
        node(1, "alive", dcos),
        node(2, "alive"),
        node(4, "left", dcos),
        node(5, "unreachable", dcos),
        node(7, "unreachable", dcos),
      ]),
    });
    expect(
      hosts.map((host) => [host.address, host.role, host.state, host.blocksFinish, host.problems.length].join(" ")),
    ).to.deep.equal([
      "10.0.0.1 master migrated false 0",
      "10.0.0.20 master unmigrated true 0",
      "10.0.0.2 agent migrated false 1",
      "10.0.0.3 agent unmigrated true 0",
      "10.0.0.4 agent unmigrated true 0",
      "10.0.0.5 agent unreachable true 1",
      "10.0.0.6 agent decommissioned false 0",
      "10.0.0.7 agent unreachable false 1",
      "10.0.0.10 agent unmigrated true 1",
    ]);
    expect(hosts[2]?.next).to.contain("migrate apply");
    expect(next).to.contain("4 unmigrated hosts, masters first");
  });

  it("counts no host as decommissioned while Mesos is unavailable", () => {
    const { hosts, problems } = build({
      inventory: { masters: [address(1)], problem: "down" },
      allocated: [address(2)],
    });
    expect([hosts[1]?.state, problems]).to.deep.equal(["unmigrated", ["down"]]);
  });

  it("suggests the finish, and afterward reports running publishers and added hosts", () => {
    expect(build({}).next).to.contain("migrate finish");
    const inventory = { masters: [address(1)], agents: [address(2)] };
    const { hosts } = build({ publishers: "off", inventory, allocated: [1, 2].map(address) });
    expect(hosts[0]?.problems).to.deep.equal(["the publisher is still running"]);
    expect(hosts[1]?.problems.join()).to.contain("no overlay routes");
  });

  it("blocks the finish while a listed master is unreachable, because a new host may have its address", () => {
    const { hosts } = build({ nodes: new Map([node(1, "unreachable", { mode: "dcos" })]) });
    expect(hosts[0]).to.include({ state: "unreachable", blocksFinish: true });
  });

  it("gives no advice for other hosts on an agent host that reaches none of them", () => {
    const nodes = new Map([node(1, "unreachable", { mode: "dcos" }), node(2, "alive", { mode: "dcos" })]);
    const { hosts, problems, next } = build({ nodes });
    expect(hosts.flatMap((host) => host.next ?? [])).to.deep.equal([]);
    expect(problems.join()).to.contain("reaches no other migrated host");
    expect(next).to.contain("cluster secret");
  });

  it("treats a host that reuses an allocated address after the finish as an added host", () => {
    const [definition, allocated] = [memoryDefinition("self"), [1, 2, 3].map(address)];
    const listing = (...agents: number[]) => ({ masters: [address(1)], agents: agents.map(address) });
    for (const agent of [3, 2]) storeEarlyHosts(definition, build({ inventory: listing(agent), allocated }));
    const earlyHosts = definition.list(earlyHostKind);
    const { hosts } = build({ publishers: "off", inventory: listing(2, 3), allocated, earlyHosts });
    expect(hosts.map(({ problems }) => problems.join().includes("no overlay routes"))).to.deep.equal([
      false,
      false,
      true,
    ]);
  });

  it("reads the agents' addresses from Mesos, and rejects an incomplete list", async () => {
    const read = (body: object) =>
      readInventory({ masters: { addresses: [] }, mesos: { call: async () => Buffer.from(JSON.stringify(body)) } });
    const agents = [
      { pid: "slave(1)@10.0.0.2:5051", agent_info: { hostname: "a" } },
      { agent_info: { hostname: "10.0.0.3" } },
    ];
    expect((await read({ get_agents: { agents } })).agents).to.deep.equal(["10.0.0.2", "10.0.0.3"]);
    expect((await read({ get_agents: {} })).agents).to.deep.equal([]);
    for (const body of [{}, { get_agents: { agents, recovered_agents: [{}] } }])
      expect(await read(body)).to.have.keys("masters", "problem");
  });

  it("takes dcos_publisher from the cluster, and reserves it for `migrate finish`", () => {
    const local = readConfig({ text: '{"dcos_publisher": "on"}', file: "config.json", env: {} });
    expect(withClusterValues(local, new Map([["dcos_publisher", "off"]])).config.dcos_publisher).to.equal("off");
    expect(() => requireClusterKey(SCHEMA, "dcos_publisher", "set")).to.throw("managed by the migration");
  });
});
