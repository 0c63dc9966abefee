import { expect } from "chai";
import { type Finding, subjectsOf } from "../../../../agent/health/finding.ts";
import type { ApiState } from "../../../../agent/http/state.ts";
import { PATH_STATE } from "../../../../diagnosis/agent/state.ts";
import type { NodeFact } from "../../../../facts/fact.ts";
import type { PathObservation } from "../../../../services/reachability/observation.ts";
import { networkView } from "../../../../web/api/networks.ts";
import { nodesView } from "../../../../web/api/nodes.ts";
import { overviewView } from "../../../../web/api/overview.ts";
import { listPools } from "../../../../web/api/pools.ts";
import { assessAs, assessBackends, OK } from "../../../../web/api/verdicts.ts";
import { workloadsView } from "../../../../web/api/workloads.ts";
import { PageCluster } from "../../../support/web/page-cluster.ts";

const query = (text = ""): URLSearchParams => new URLSearchParams(text);

function finding(kind: string, overrides: Partial<Finding>): Finding {
  const text = { object: "object", cause: "cause", remedy: "", since: "" };
  return { kind, severity: "failing", area: "network", subjects: [], ...text, ...overrides };
}

describe("the states in the web UI", () => {
  let cluster: PageCluster;
  before(() => {
    cluster = new PageCluster({ nodes: 12, tasks: 12, vips: 6 });
  });
  after(() => cluster.stop());

  function stateWith(findings: readonly Finding[], path?: Partial<PathObservation>): ApiState {
    const paths = path === undefined ? [] : [{ node: "a1", name: "a1", endpoint: "", sent: 20, lost: 20, ...path }];
    return { ...cluster.state, findings: () => findings, ...PATH_STATE.provide(() => paths) };
  }

  const listImpairedTasks = async (state: ApiState): Promise<string[]> =>
    (await workloadsView(state, query())).rows.flatMap(({ condition, nodeId, finding: key }) =>
      condition === "ok" ? [] : `${nodeId} ${condition} ${key}`,
    );

  it("fails the node, its tasks and its network behind a dead tunnel", async () => {
    const state = stateWith([finding("tunnel-silent", { subjects: subjectsOf("node", "a1") })], { silentMs: 9000 });
    const expected = { condition: "failing", finding: "tunnel-silent object" };
    expect(await listImpairedTasks(state)).to.deep.equal(["a1 failing tunnel-silent object"]);
    expect(nodesView(state, query()).rows[0]).to.include({ id: "a1", ...expected });
    expect(networkView(state, query("name=dcos")).network).to.include(expected);
  });

  it("judges tasks by findings that the list omits", async () => {
    const [task] = cluster.state.facts().inventory.registrations.values();
    const omitted = finding("not-listening", { subjects: subjectsOf("task", task?.body.id ?? "") });
    const state: ApiState = { ...stateWith([]), findings: (extent) => (extent === "all" ? [omitted] : []) };
    expect((await listImpairedTasks(state)).join()).to.match(/^\w+ failing not-listening object$/);
  });

  it("does not vouch for the tasks of a node that cannot report all failures", async () => {
    const fact = cluster.state.facts().nodes.get("a1")?.fact as NodeFact;
    const state = stateWith([finding("elsewhere", { owner: "a1", area: "application" })]);
    const troubles = [{ object: "task", cause: "cause", remedy: "remedy", since: 0, omitted: "tasks" }];
    cluster.view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, troubles } } }]);
    const impaired = await listImpairedTasks(state);
    cluster.view.apply([{ type: "put", fact }]);
    expect([impaired, await listImpairedTasks(state)]).to.deep.equal([["a1 unknown undefined"], []]);
  });

  it("links a dead tunnel to a local cause, and leaves the other peers out", async () => {
    const state = stateWith([finding("dropped", { subjects: subjectsOf("node", "m1") })], { silentMs: 9000 });
    expect((await listImpairedTasks(state)).filter((each) => each.includes("failing"))).to.deep.equal([
      "a1 failing dropped object",
    ]);
  });

  it("fails a peer's tasks if the canary cannot reach its containers, and degrades them for a narrower fault", async () => {
    const assess = (fields: Partial<Finding>): Promise<string[]> =>
      listImpairedTasks(stateWith([finding("traffic-fails", { ...fields, subjects: subjectsOf("node", "a1") })]));
    expect((await assess({ blocks: "containers" })).join()).to.match(/^a1 failing/);
    expect((await assess({})).join()).to.match(/^a1 degraded/);
  });

  it("treats a peer that drops only pings as working", async () => {
    const state = stateWith([], { silentMs: 9000, dropsPings: true });
    expect(await listImpairedTasks(state)).to.deep.equal([]);
    const node = nodesView(state, query()).rows.find(({ id }) => id === "a1");
    expect([node?.condition, node?.path?.condition]).to.deep.equal(["ok", "ok"]);
  });

  it("matches nodes by ID, and does not blame tasks for an unrelated finding about their node", async () => {
    const about = { object: "a1.shop.example a11.shop.example", subjects: subjectsOf("node", "a11") };
    const state = stateWith([finding("clock", { severity: "degraded", ...about })]);
    const nodes = (await overviewView(state, query())).attentionItems.filter(({ kind }) => kind === "node");
    expect(nodes.map(({ link }) => link)).to.deep.equal(["nodes/a11"]);
    expect(await listImpairedTasks(state)).to.deep.equal([]);
  });

  it("fails a task whose own node reports a fault", async () => {
    const subjects = subjectsOf("task", "cart.000001");
    const state = stateWith([finding("elsewhere", { severity: "degraded", area: "application", subjects })]);
    expect(await listImpairedTasks(state)).to.deep.equal(["a2 failing elsewhere object"]);
    expect((await overviewView(state, query())).problems[0]?.links.map(({ text }) => text)).to.deep.equal([
      "Task cart.marathon",
    ]);
  });

  it("links a denial to its policy", async () => {
    const state = stateWith([finding("policy-refuses", { severity: "notice", policies: ["db"] })]);
    const { problems } = await overviewView(state, query());
    expect(problems[0]?.links).to.deep.equal([{ text: "Policy db", link: "policies/db" }]);
  });

  it("fails a service only if all of its backends fail", () => {
    const broken = assessAs("failing", "not listening");
    expect(assessBackends([broken, broken]).condition).to.equal("failing");
    expect(assessBackends([OK, broken])).to.include({
      condition: "degraded",
      state: "1 of 2 backends failing: not listening",
    });
  });

  it("splits address usage by runtime, unless a stored fact has only the sum", () => {
    const flags = { isolated: false, enabled: true, mesosBridge: true, dockerBridge: true };
    const overlay = { name: "dcos", subnet: "9.0.1.0/24", ...flags };
    const status = { overlay: "dcos", state: "ok", containers: 130 } as const;
    expect(listPools(overlay, { ...status, docker: 125 })).to.deep.equal([
      { runtime: "CNI", used: 5, size: 125 },
      { runtime: "Docker", used: 125, size: 125 },
    ]);
    expect(listPools(overlay, status)).to.deep.equal([{ runtime: "Containers", used: 130 }]);
  });

  it("sorts across pages, with numbers in numeric order, and rejects an unknown column", () => {
    const { rows } = nodesView(stateWith([]), query("sort=-name&limit=2&from=4"));
    expect(rows.map(({ id }) => id)).to.deep.equal(["a10", "a9"]);
    expect(() => nodesView(stateWith([]), query("sort=constructor"))).to.throw(/must be one of name, state/);
  });
});
