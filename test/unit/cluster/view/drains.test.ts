import { rejects } from "node:assert/strict";
import { expect } from "chai";
import { drainKind } from "../../../../cluster/definition/kinds/drain.ts";
import { Drains } from "../../../../cluster/view/drains.ts";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import type { Fact } from "../../../../facts/fact.ts";
import { STATIC_CAPABILITIES } from "../../../../history/previous-release/peers.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/cluster/definition.ts";
import { drainFact, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

const REQUEST = { tried: "drain", force: false };
const NODE = { target: "node", ids: ["n9"] } as const;

function withoutProtocol(id: string, capabilities = {}): Fact {
  const fact = nodeFact(id);
  const { protocol: _protocol, ...body } = fact.body;
  return { ...fact, body: { ...body, ...capabilities } };
}

function start(id: string, known: readonly Fact[], definition = memoryDefinition(id)) {
  const facts = new LocalFacts({ id, clock: { now: () => 5 }, log: SILENT_LOG });
  facts.view.apply([nodeFact("n9"), ...known].map((fact) => ({ type: "put", fact })));
  const drains = new Drains({ definition, facts, now: () => 5, log: SILENT_LOG });
  return {
    drains,
    definition,
    view: facts.view,
    listPublished: () => facts.view.ownedBy(id, "drain").map(({ key }) => key),
  };
}

describe("drains", () => {
  it("follow the cluster definition after a crash that left an outdated snapshot", async () => {
    const { drains, definition } = start("n1", [nodeFact("n1")]);
    await drains.add(NODE, REQUEST);
    drains.stop();
    const restarted = start(
      "n1",
      [withoutProtocol("n1", STATIC_CAPABILITIES), drainFact("n1", "node", "canceled")],
      definition,
    );
    expect(restarted.listPublished()).to.deep.equal(["node/n9"]);
  });

  it("keep those that a saved state has only as facts", async () => {
    const first = start("n1", [withoutProtocol("n1"), drainFact("n1", "node", "old")]);
    await first.drains.add(NODE, REQUEST);
    expect(first.listPublished()).to.have.members(["node/old", "node/n9"]);
    first.drains.stop();
    const second = start("n1", [withoutProtocol("n1"), drainFact("n1", "node", "other")], first.definition);
    await Promise.resolve();
    expect(second.listPublished()).to.deep.equal(["node/other"]);
  });

  it("all succeed if one node receives them at once", async () => {
    const { drains, listPublished } = start("n1", [nodeFact("n1")]);
    await Promise.all(["n1", "n9"].map((id) => drains.add({ target: "node", ids: [id] }, REQUEST)));
    expect(listPublished()).to.have.members(["node/n1", "node/n9"]);
  });

  it("cover all targets of a request or none", async () => {
    const { drains, listPublished } = start("n1", [nodeFact("n1")]);
    await rejects(drains.add({ target: "node", ids: ["n9", "gone"] }, REQUEST), /no such node: gone/);
    expect(listPublished()).to.deep.equal([]);
    await drains.add(NODE, REQUEST);
    expect((await drains.add({ target: "node", ids: ["n1", "n9", "n1"] }, REQUEST)).drains).to.have.length(2);
    expect(listPublished()).to.have.members(["node/n1", "node/n9"]);
  });

  it("outlive the node that received them, and can then be canceled anywhere", async () => {
    const owner = start("n3", [nodeFact("n3")]);
    for (const id of ["n3", "n9"]) await owner.drains.add({ target: "node", ids: [id] }, REQUEST);
    const known = [...["n1", "n2", "n3"].map((id) => nodeFact(id)), drainFact("n3", "node", "n9", 5)];
    const [first, second] = [start("n1", known), start("n2", known)];
    for (const { definition } of [first, second]) definition.merge(owner.definition.records());
    await rejects(second.drains.cancel(NODE, REQUEST), /created on another node/);
    expect(first.listPublished()).to.deep.equal([]);
    for (const { view } of [first, second]) view.apply([{ type: "remove", owner: "n3", name: "node/n3" }]);
    await Promise.resolve();
    expect([first.listPublished(), second.listPublished()]).to.deep.equal([["node/n9"], []]);
    expect((await second.drains.cancel(NODE, REQUEST)).drains).to.deep.equal([
      { owner: "n3", body: { target: "node", id: "n9", since: 5 } },
    ]);
    first.definition.merge(second.definition.records());
    await Promise.resolve();
    expect(first.listPublished()).to.deep.equal([]);
  });

  it("make room by dropping the oldest drains of tasks that have ended", async () => {
    const ended = Array.from({ length: 3000 }, (_, index) => drainFact("n1", "task", `F/${index}`.padEnd(100, "x")));
    const running = [taskFact("n1", sampleTask()), drainFact("n1", "task", "F-0000/app.1")];
    const { drains, definition } = start("n1", [nodeFact("n1"), ...running, ...ended]);
    await drains.add(NODE, REQUEST);
    const ids = definition.get(drainKind, "n1")?.drains.map(({ id }) => id);
    expect(ids).to.include.members(["F-0000/app.1", "n9"]).and.have.length.within(1500, 2000);
  });
});
