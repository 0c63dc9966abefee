import { expect } from "chai";
import { buildTaskPage } from "../../../../agent/http/tasks.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

function sample() {
  const { state, learn } = sampleState();
  const kafka = { id: "F-0001", name: "kafka" };
  learn(
    nodeFact("n2"),
    taskFact("m1", sampleTask({ id: "b" })),
    taskFact("m1", sampleTask({ id: "a", discovery: { name: "web", visibility: "cluster", ports: [] } })),
    taskFact("n2", sampleTask({ id: "a", framework: kafka, agent: { id: "S2", addresses: ["10.0.0.2"] } })),
    taskFact("m1", sampleTask({ id: "c", agent: { id: "S9", addresses: [] }, observer: "master" })),
  );
  return (query: string) => buildTaskPage(state, new URLSearchParams(query));
}

describe("GET /v1/tasks", () => {
  it("lists each task with its owner and observation time", () => {
    const { tasks, total, next } = sample()("framework=kafka");
    expect({ total, next }).to.deep.equal({ total: 1, next: undefined });
    const task = sampleTask({
      id: "a",
      framework: { id: "F-0001", name: "kafka" },
      agent: { id: "S2", addresses: ["10.0.0.2"] },
    });
    expect(tasks).to.deep.equal([
      { ...task, group: "kafka", service: "app", owner: "n2", observedAt: "1970-01-01T00:00:01.000Z" },
    ]);
  });

  it("lists unreachable tasks only on request", () => {
    const { state, learn } = sampleState();
    learn(taskFact("m1", sampleTask({ id: "a" })), { ...taskFact("n2", sampleTask({ id: "b" })), reachable: false });
    const list = (query: string) =>
      buildTaskPage(state, new URLSearchParams(query)).tasks.map(({ id, reachable }) => [id, reachable]);
    expect(list("")).to.deep.equal([["a", undefined]]);
    expect(list("all=true")).to.deep.equal([
      ["a", undefined],
      ["b", false],
    ]);
  });

  for (const [query, ids] of [
    ["", ["F-0000/a", "F-0000/b", "F-0000/c", "F-0001/a"]],
    ["framework=F-0001", ["F-0001/a"]],
    ["framework=marathon&name=web", ["F-0000/a"]],
    ["name=app", ["F-0000/a", "F-0000/b", "F-0000/c", "F-0001/a"]],
    ["node=n2", ["F-0001/a"]],
    ["node=n2.example", ["F-0001/a"]],
    ["node=S2", ["F-0001/a"]],
    ["node=10.0.0.2", ["F-0001/a"]],
    // The master that reported a task is not the task's node.
    ["node=m1", ["F-0000/a", "F-0000/b"]],
    ["node=S9", ["F-0000/c"]],
    ["name=nothing", []],
  ] as const) {
    it(`filters by ${query === "" ? "nothing" : query}`, () => {
      const { tasks } = sample()(query);
      expect(tasks.map(({ framework, id }) => `${framework.id}/${id}`)).to.deep.equal(ids);
    });
  }

  it("paginates", () => {
    const request = sample();
    const first = request("limit=3");
    expect(first).to.include({ total: 4, next: "F-0000/c" });
    expect(request(`limit=3&after=${first.next}`).tasks.map(({ id }) => id)).to.deep.equal(["a"]);
  });

  it("rejects an unknown filter", () => {
    expect(() => sample()("frame=x")).to.throw("use one of framework, name, node, all, limit, after");
  });
});
