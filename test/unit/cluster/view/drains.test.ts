import { rejects } from "node:assert/strict";
import { expect } from "chai";
import { drainKind } from "../../../../cluster/definition/kinds/drain.ts";
import { anonymousRecord } from "../../../../cluster/definition/record.ts";
import { Drains } from "../../../../cluster/view/drains.ts";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import type { Fact } from "../../../../facts/fact.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/cluster/definition.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

const REQUEST = { tried: "drain", force: false };
const NODE = { target: "node", ids: ["n9"] } as const;

function start(id: string, known: readonly Fact[], definition = memoryDefinition(id)) {
  const facts = new LocalFacts({ id, clock: { now: () => 5 }, log: SILENT_LOG });
  facts.view.apply([nodeFact("n9"), ...known].map((fact) => ({ type: "put", fact })));
  const drains = new Drains({ definition, facts, now: () => 5 });
  return {
    drains,
    definition,
    view: facts.view,
    listShown: () => [...facts.view.snapshot().drains.values()].map(({ key }) => key),
  };
}

describe("drains", () => {
  it("are in the view as soon as an agent has started", async () => {
    const { drains, definition } = start("n1", [nodeFact("n1")]);
    await drains.add(NODE, REQUEST);
    drains.stop();
    expect(start("n1", [nodeFact("n1")], definition).listShown()).to.deep.equal(["node/n9"]);
  });

  it("all succeed if one node receives them at once", async () => {
    const { drains, listShown } = start("n1", [nodeFact("n1")]);
    await Promise.all(["n1", "n9"].map((id) => drains.add({ target: "node", ids: [id] }, REQUEST)));
    expect(listShown()).to.have.members(["node/n1", "node/n9"]);
  });

  it("cover all targets of a request or none", async () => {
    const { drains, listShown } = start("n1", [nodeFact("n1")]);
    await rejects(drains.add({ target: "node", ids: ["n9", "gone"] }, REQUEST), /no such node: gone/);
    expect(listShown()).to.deep.equal([]);
    await drains.add(NODE, REQUEST);
    expect((await drains.add({ target: "node", ids: ["n1", "n9", "n1"] }, REQUEST)).drains).to.have.length(2);
    expect(listShown()).to.have.members(["node/n1", "node/n9"]);
  });

  it("outlive the node that received them, and can then be canceled anywhere", async () => {
    const owner = start("n3", [nodeFact("n3")]);
    for (const id of ["n3", "n9"]) await owner.drains.add({ target: "node", ids: [id] }, REQUEST);
    const known = ["n1", "n2", "n3"].map((id) => nodeFact(id));
    const [first, second] = [start("n1", known), start("n2", known)];
    for (const { definition } of [first, second]) definition.merge(owner.definition.records());
    await rejects(second.drains.cancel(NODE, REQUEST), /created on another node/);
    expect(first.listShown()).to.have.members(["node/n3", "node/n9"]);
    for (const { view } of [first, second]) view.apply([{ type: "remove", owner: "n3", name: "node/n3" }]);
    await Promise.resolve();
    expect([first.listShown(), second.listShown()]).to.deep.equal([["node/n9"], ["node/n9"]]);
    expect((await second.drains.cancel(NODE, REQUEST)).drains).to.deep.equal([
      { owner: "n3", body: { target: "node", id: "n9", since: 5 } },
    ]);
    first.definition.merge(second.definition.records());
    await Promise.resolve();
    expect(first.listShown()).to.deep.equal([]);
  });

  it("make room by dropping the oldest drains of tasks that have ended", async () => {
    const ended = Array.from({ length: 3000 }, (_, index) => `F/${index}`.padEnd(100, "x"));
    const { drains, definition } = start("n1", [nodeFact("n1"), taskFact("n1", sampleTask())]);
    const value = { drains: ["F-0000/app.1", ...ended].map((id) => ({ target: "task" as const, id, since: 1000 })) };
    definition.merge([anonymousRecord(drainKind, "n1", value)]);
    await drains.add(NODE, REQUEST);
    const ids = definition.get(drainKind, "n1")?.drains.map(({ id }) => id);
    expect(ids).to.include.members(["F-0000/app.1", "n9"]).and.have.length.within(1500, 2000);
  });
});
