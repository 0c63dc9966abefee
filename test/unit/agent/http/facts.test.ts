import { expect } from "chai";
import { clusterRoutes } from "../../../../agent/cluster/routes.ts";
import { buildFactPage, type FactPage } from "../../../../agent/http/facts.ts";
import type { Route } from "../../../../agent/http/route.ts";
import type { Drain } from "../../../../facts/drain.ts";
import { TrieMap } from "../../../../lib/collections/trie.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { assignmentFact, nodeFact, sampleTask, statusFact, taskFact } from "../../../support/cluster/facts.ts";

function sample() {
  const { state, learn } = sampleState();
  learn(
    assignmentFact("m1", "n2", 1),
    statusFact("m1", "dcos"),
    statusFact("n2", "dcos"),
    taskFact("n2", sampleTask()),
    nodeFact("n2"),
  );
  return (query: string) => buildFactPage(state, new URLSearchParams(query));
}

describe("GET /v1/facts", () => {
  it("lists all facts in the view, including those with the same key and different owners", () => {
    const { facts, total } = sample()("");
    expect(total).to.equal(6);
    expect(facts.map(({ kind, key, owner }) => `${kind}/${key} of ${owner}`)).to.deep.equal([
      "assignment/n2 of m1",
      "node/m1 of m1",
      "node/n2 of n2",
      "status/dcos of m1",
      "status/dcos of n2",
      "workload/F-0000/app.1 of n2",
    ]);
    expect(facts[4]).to.deep.equal(statusFact("n2", "dcos"));
  });

  it("filters by kind and owner", () => {
    const owners = (query: string) => sample()(query).facts.map(({ owner }) => owner);
    expect(owners("kind=status")).to.deep.equal(["m1", "n2"]);
    expect(owners("kind=status&owner=n2")).to.deep.equal(["n2"]);
    expect(() => sample()("kind=nodes")).to.throw("must be one of node, assignment, status, workload");
  });

  it("lists the parts of the workloads under their own kinds", () => {
    const { facts } = sample()("kind=task");
    expect(facts).to.deep.equal([{ ...taskFact("n2", sampleTask()), kind: "task", body: sampleTask() }]);
    expect(sample()("kind=endpoint").total).to.equal(0);
  });

  it("lists drains and pools, and hides a pool's raw text from readers", async () => {
    const { state } = sampleState();
    const body = { target: "node", id: "n2", since: 5 } as const;
    const drains = TrieMap.empty<Drain>().with("m1/node/n2", { owner: "m1", key: "node/n2", body });
    const pool = { at: 7, document: JSON.stringify({ miscStr: "secret" }) };
    const facts = () => ({ ...state.facts(), drains });
    const route = clusterRoutes({ ...state, facts, pools: () => new Map([["edge", pool]]) }).find(
      ({ path }) => path === "/v1/facts",
    ) as Route;
    const list = async (query: string, mayWrite: boolean) => {
      const request = { query: new URLSearchParams(query), caller: { hasWriteAccess: () => mayWrite } };
      const { body: page } = await route.answer(request as never);
      return (page as FactPage).facts.map((fact) => fact.body);
    };
    expect(await list("kind=drain", false)).to.deep.equal([body]);
    expect(await list("kind=pool", true)).to.deep.equal([{ name: "edge", ...pool }]);
    expect(JSON.stringify(await list("", false)))
      .to.include("miscStr")
      .and.not.include("secret");
  });

  it("paginates with a stable generation while the view is unchanged", () => {
    const request = sample();
    const first = request("limit=4");
    const second = request(`limit=4&after=${first.next}`);
    expect(first.next).to.equal("status/m1/dcos");
    expect(second.facts).to.have.lengthOf(2);
    expect(second).to.include({ generation: first.generation }).and.not.to.have.property("next");
  });
});
