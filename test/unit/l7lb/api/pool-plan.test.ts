import { expect } from "chai";
import { localFrameworkId } from "../../../../inventory/adapters/agent.ts";
import { listPoolNodes, listUnplacedPools } from "../../../../l7lb/api/pool-nodes.ts";
import { buildPoolStatus, collectResults, getDefinition } from "../../../../l7lb/api/pool-status.ts";
import { writePool } from "../../../../l7lb/api/pools.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { buildDefinition, createPoolState, startPoolApi } from "../../../support/l7lb/pool-api.ts";
import { localFacts, sourceOf } from "../../../support/l7lb/source.ts";
import { rejectionOf } from "../../cluster/allocation/fixture.ts";

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
const PUBLIC = ["slave_public"];

/** Creates a cluster in which each listed node has layer 7 enabled with the given roles. */
function setUp(nodes: Readonly<Record<string, readonly string[]>>) {
  const source = sourceOf(localFacts("m1", SILENT), []);
  const { view } = source.facts;
  const join = (name: string, roles?: readonly string[]): void => {
    const fact = nodeFact(name);
    const body = {
      ...fact.body,
      name,
      ...(roles && { l7: { roles, attributes: {}, templates: false, labelPool: "external" } }),
    };
    view.apply([{ type: "put", fact: { ...fact, body } }]);
  };
  for (const [name, roles] of Object.entries(nodes)) join(name, roles);
  const state = createPoolState(source);
  return {
    state,
    view,
    join,
    /** Publishes the open ports of a node's load balancer. */
    publish(node: string, name: string, open: readonly number[]): void {
      const framework = { id: localFrameworkId("balancer", { id: node, addresses: [] }, "dcos-net"), name: "dcos-net" };
      const ports = open.map((container) => ({ protocol: "tcp", container, vips: [] }) as const);
      view.apply([{ type: "put", fact: taskFact(node, sampleTask({ id: `pool.${name}`, name, framework, ports })) }]);
    },
    write: (action: string, pool: object, more: object = {}) => writePool(state, { action, pool, ...more }),
    nodesOf: (pool: string) => listPoolNodes(state.facts(), pool, getDefinition(state, pool)).map(({ name }) => name),
    unplaced: () => listUnplacedPools(state.facts(), state.pools()).map(({ pool, problem }) => `${pool}: ${problem}`),
  };
}

type PoolQuery = (node: string) => Promise<unknown>;
const answerWith = (query: PoolQuery) => () => ({
  call: async (node: string) => ({ result: await query(node) }) as never,
});

describe("the nodes of a pool", () => {
  it("are all load balancers by default, with a warning about ignored fields", async () => {
    const { write } = setUp({ a: [], b: [] });
    expect((await write("create", buildDefinition("plain", [81]))).warnings).to.deep.equal([]);
    const { nodes, warnings } = await write("create", buildDefinition("web", [80], { role: "*", count: 1 }));
    expect(nodes).to.deep.equal(["a", "b"]);
    expect(warnings.join()).to.include("no effect on nodes without l7_pool_roles: a, b");
  });

  it("follow the role, so that pools on different nodes can share a port", async () => {
    const { write } = setUp({ a: PUBLIC, b: ["*"] });
    expect((await write("create", buildDefinition("outer", [80]))).nodes).to.deep.equal(["a"]);
    expect((await write("create", buildDefinition("inner", [80], { role: "*" }))).nodes).to.deep.equal(["b"]);
  });

  it("avoid used ports, and stay the same when nodes join or other pools change", async () => {
    const { state, write, join, nodesOf } = setUp({ b: PUBLIC, c: PUBLIC });
    const pool = (name: string) => buildDefinition(name, [80], { count: 1 });
    for (const name of ["one", "two"]) await write("create", pool(name));
    expect([nodesOf("one"), nodesOf("two")]).to.deep.equal([["b"], ["c"]]);
    expect(await rejectionOf(write("create", pool("three")))).to.include({ code: "conflict" });
    join("a", PUBLIC);
    await writePool(state, { action: "delete", name: "one" });
    await write("update", pool("two"));
    expect(nodesOf("two")).to.deep.equal(["c"]);
  });

  it("are reported while unreachable, and replaced by an update", async () => {
    const { write, view, nodesOf, unplaced } = setUp({ a: PUBLIC, b: PUBLIC, c: PUBLIC });
    const pool = buildDefinition("web", [80], { count: 2 });
    await write("create", pool);
    expect(unplaced()).to.deep.equal([]);
    view.apply([{ type: "owner", owner: "a", liveness: "unreachable" }]);
    expect(unplaced()).to.deep.equal(["web: the pool has 1 of its 2 nodes"]);
    await write("update", pool);
    expect([nodesOf("web"), unplaced()]).to.deep.equal([["b", "c"], []]);
  });

  it("are reported if there are none, unless the count is 0", async () => {
    const { write, unplaced } = setUp({ a: PUBLIC });
    await write("create", buildDefinition("stopped", [81], { count: 0 }));
    const { warnings } = await write("create", buildDefinition("web", [80], { role: "*" }));
    expect(warnings.join()).to.include("no node serves the pool");
    expect(unplaced()).to.deep.equal(["web: no node serves the pool"]);
  });

  it("exclude a node that runs only the Admin Router pool", async () => {
    const { write, publish, join } = setUp({ a: ["*"] });
    join("master");
    publish("master", "admin-router", [80]);
    const { nodes, warnings } = await write("create", buildDefinition("web", [80], { role: "*" }));
    expect([nodes, warnings]).to.deep.equal([["a"], []]);
  });

  it("need valid constraints only if a node applies them", async () => {
    const pool = buildDefinition("web", [80], { constraints: "zone:NEAR:east" });
    expect((await setUp({ a: [] }).write("create", pool)).warnings.join()).to.include("zone:NEAR:east");
    const error = await rejectionOf(setUp({ a: PUBLIC }).write("create", pool));
    expect(error).to.include({
      code: "invalid",
      remedy: "correct the field; see docs/mesos/load-balancers.md#placement",
    });
  });
});

describe("the results of a pool", () => {
  it("include a node's rejection, and are unknown for a node that does not respond", async () => {
    const { state, write } = setUp({ a: [], b: [] });
    await write("create", buildDefinition("web", [80]));
    const rejected = { state: "rejected", problems: [] } as const;
    const queryPool = (node: string) =>
      node === "a" ? Promise.resolve(rejected) : Promise.reject(new Error("timeout"));
    expect(await collectResults({ ...state, rpc: answerWith(queryPool) }, "web")).to.deep.equal([
      { node: "a", ...rejected },
      { node: "b", state: "unknown", problems: [] },
    ]);
  });
});

describe("the status of a pool on a node that does not serve it", () => {
  async function run(queryPool: PoolQuery, open: readonly number[], command: string) {
    const { state, write, publish } = setUp({ a: [] });
    await write("create", buildDefinition("web", [80, 81]));
    publish("a", "web", open);
    const api = await startPoolApi({ ...state, rpc: answerWith(queryPool) });
    return api.run(command, "web").finally(() => api.stop());
  }

  it("includes another node's outages", async () => {
    const outages = [{ backend: "main", cause: "the only task is not in service" }];
    const queryPool = async () => ({ state: "applied", problems: [], outages }) as const;
    const expected = "! backend main: the only task is not in service";
    const { status, output } = await run(queryPool, [80, 81], "status");
    expect([status, output.includes(`applied on a\n${expected}`)]).to.deep.equal([1, true]);
    expect(JSON.stringify(await run(queryPool, [80, 81], "endpoints"))).to.include(expected);
  });

  it("shows closed ports even if the node does not respond", async () => {
    const queryPool = () => Promise.reject(new Error("timeout"));
    const { status, output } = await run(queryPool, [80], "status");
    expect(output).to.match(/partial +80 \(closed: 81\)/);
    expect([status, (await run(queryPool, [80, 81], "status")).status]).to.deep.equal([1, 0]);
  });
});

describe("a reserved pool name", () => {
  it("is rejected on any node, even with force", async () => {
    const { state, write } = setUp({ a: PUBLIC });
    for (const name of ["admin-router", "external"]) {
      const error = await rejectionOf(write("create", buildDefinition(name, [81]), { force: true }));
      expect(error).to.include({ code: "invalid", remedy: "choose another name" });
    }
    expect(state.pools().size).to.equal(0);
  });

  it("is reported if it is already stored, and can be deleted", async () => {
    const { state, publish } = setUp({ a: PUBLIC });
    publish("a", "external", [80]);
    await state.writePool("external", JSON.stringify(buildDefinition("external", [81])));
    const { nodes, warnings } = await buildPoolStatus(state, "external");
    expect(nodes.map(({ ports }) => ports)).to.deep.equal([[]]);
    expect(warnings.join()).to.include("reserved");
    expect(await writePool(state, { action: "delete", name: "external" })).to.include({ did: "deleted" });
  });
});

describe("a missing pool", () => {
  it("is reported with the action that failed", async () => {
    const api = await startPoolApi(setUp({}).state);
    try {
      const put = { method: "PUT", headers: { "content-type": "application/json" }, body: "{}" };
      for (const [action, request] of Object.entries({ update: put, delete: { method: "DELETE" } })) {
        const response = await fetch(`${api.url}/v2/pools/web`, request);
        expect(response.status).to.equal(404);
        expect(await response.text()).to.include(`cannot ${action} pool web`);
      }
    } finally {
      await api.stop();
    }
  });
});

describe("an open port of another node's label pool", () => {
  it("causes no warning, because the node releases it or reports the conflict", async () => {
    const { write, publish } = setUp({ a: [] });
    publish("a", "external", [80]);
    expect((await write("create", buildDefinition("web", [80]))).warnings).to.deep.equal([]);
  });
});

describe("a port conflict between pools", () => {
  it("is rejected unless it is forced or already exists", async () => {
    const { state, write } = setUp({ a: [] });
    await write("create", buildDefinition("one", [80]));
    const conflict = "port 80 is used by pool one on a";
    const pool = buildDefinition("two", [80, 81]);
    expect(await rejectionOf(write("create", pool))).to.include({ code: "conflict", reason: conflict });
    expect(state.pools().has("two")).to.equal(false);
    expect((await write("create", pool, { force: true })).warnings).to.deep.equal([conflict]);
    expect((await write("update", buildDefinition("two", [80]))).warnings).to.deep.equal([conflict]);
  });
});

describe("an invalid stored definition", () => {
  it("can be replaced and deleted, and does not affect other pools", async () => {
    const { state, write } = setUp({ a: [] });
    for (const name of ["one", "two"]) await state.writePool(name, JSON.stringify({ name, haproxy: 7 }));
    expect(await write("update", buildDefinition("one", [80]))).to.include({ did: "updated" });
    expect(await writePool(state, { action: "delete", name: "two" })).to.include({ did: "deleted" });
  });
});
