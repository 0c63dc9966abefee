import { expect } from "chai";
import { buildFactPage } from "../../../../agent/http/facts.ts";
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

  it("paginates with a stable generation while the view is unchanged", () => {
    const request = sample();
    const first = request("limit=4");
    const second = request(`limit=4&after=${first.next}`);
    expect(first.next).to.equal("status/m1/dcos");
    expect(second.facts).to.have.lengthOf(2);
    expect(second).to.include({ generation: first.generation }).and.not.to.have.property("next");
  });
});
