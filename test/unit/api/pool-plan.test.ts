import { expect } from "chai";
import { listPoolNodes, listUnplacedPools } from "../../../api/pool-nodes.ts";
import { collectResults, getDefinition } from "../../../api/pool-status.ts";
import { writePool } from "../../../api/pools.ts";
import { recordsFromPoolFacts } from "../../../cluster/pool-documents.ts";
import { memoryDefinition } from "../../support/definition.ts";
import { nodeFact, sampleTask, taskFact } from "../../support/facts.ts";
import { localFacts, sourceOf } from "../../support/l7-source.ts";
import { buildDefinition, createPoolState } from "../../support/pool-api.ts";
import { rejectionOf } from "../overlay/leader/fixture.ts";

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
const PUBLIC = ["slave_public"];

/** Creates a cluster in which each listed node has layer 7 enabled with the given roles. */
function setUp(nodes: Readonly<Record<string, readonly string[]>>) {
  const source = sourceOf(localFacts("m1", SILENT), []);
  const { view } = source.facts;
  const join = (name: string, roles?: readonly string[]): void => {
    const fact = nodeFact(name);
    const body = { ...fact.body, name, ...(roles && { l7: { roles, attributes: {}, templates: false } }) };
    view.apply([{ type: "put", fact: { ...fact, body } }]);
  };
  for (const [name, roles] of Object.entries(nodes)) join(name, roles);
  const state = createPoolState(source);
  return {
    state,
    view,
    join,
    write: (action: string, pool: object, more: object = {}) => writePool(state, { action, pool, ...more }),
    nodesOf: (pool: string) => listPoolNodes(state.facts(), pool, getDefinition(state, pool)).map(({ name }) => name),
    unplaced: () => listUnplacedPools(state.facts(), state.pools()).map(({ pool, problem }) => `${pool}: ${problem}`),
  };
}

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

  it("reach a node that receives the pool's fact before its record", async () => {
    const { write, view } = setUp({ a: PUBLIC, b: PUBLIC });
    await write("create", buildDefinition("web", [80], { count: 1 }));
    const [record] = recordsFromPoolFacts(view.snapshot().pools.values(), memoryDefinition("b"));
    expect(record?.value).to.deep.include({ nodes: ["a"] });
  });

  it("include a load balancer of an older release, whose label ports are reported", async () => {
    const { write, view, join } = setUp({ a: ["*"] });
    join("old");
    const framework = { id: "balancer.old.dcos-net", name: "dcos-net" };
    const ports = [{ protocol: "tcp", container: 80, vips: [] }] as const;
    const task = sampleTask({ id: "pool.external", name: "external", framework, ports });
    view.apply([{ type: "put", fact: taskFact("old", task) }]);
    const { nodes, warnings } = await write("create", buildDefinition("web", [80], { role: "*" }));
    expect(nodes).to.deep.equal(["a", "old"]);
    expect(warnings.join()).to.include("without l7_pool_roles: old").and.include("port 80");
  });

  it("need valid constraints only if a node applies them", async () => {
    const pool = buildDefinition("web", [80], { constraints: "zone:NEAR:east" });
    expect((await setUp({ a: [] }).write("create", pool)).warnings.join()).to.include("zone:NEAR:east");
    expect(await rejectionOf(setUp({ a: PUBLIC }).write("create", pool))).to.include({ code: "invalid" });
  });
});

describe("the results of a pool", () => {
  it("include a node's rejection, and are unknown for a node that does not respond", async () => {
    const { state, write } = setUp({ a: [], b: [] });
    await write("create", buildDefinition("web", [80]));
    const rejected = { state: "rejected", problems: [] } as const;
    const queryPool = (node: string) =>
      node === "a" ? Promise.resolve(rejected) : Promise.reject(new Error("timeout"));
    expect(await collectResults({ ...state, queryPool }, "web")).to.deep.equal([
      { node: "a", ...rejected },
      { node: "b", state: "unknown", problems: [] },
    ]);
  });
});

describe("a port conflict between pools", () => {
  it("is rejected unless it is forced or already exists", async () => {
    const { state, write } = setUp({ a: [] });
    await write("create", buildDefinition("one", [80]));
    const conflict = "port 80 is used by pool one on a";
    const pool = buildDefinition("two", [80, 81]);
    expect(await rejectionOf(write("create", pool))).to.include({ code: "conflict", said: conflict });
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
