import { expect } from "chai";
import { assessReachability, isCutOff } from "../../../../cluster/dcos/reachability.ts";
import { FactView } from "../../../../facts/view.ts";
import { isReachable } from "../../../../inventory/reachable.ts";
import { assignmentFact, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

/** Returns the visible tasks. Each host runs an overlay task, a host network task and a task on another network. */
function visibleTasks(host: string, silent: readonly string[] = [], early?: readonly string[]): string[] {
  const view = new FactView();
  const node = nodeFact("dcos-10.0.0.1");
  const common = { observer: "master", agent: { id: "S", addresses: [host] } } as const;
  const tasks = [
    sampleTask({ ...common, id: "overlay", mode: "container", addresses: [{ address: "9.0.2.2", network: "dcos" }] }),
    sampleTask({ ...common, id: "host", mode: "host", addresses: [] }),
    sampleTask({ ...common, id: "calico", mode: "container", addresses: [{ address: "1.0.0.2", network: "calico" }] }),
  ];
  const facts = [
    { ...node, body: { ...node.body, addresses: ["10.0.0.1"] } },
    ...[1, 2].map((number) => assignmentFact(node.key, `dcos-10.0.0.${number}`, 1, number)),
    ...tasks.map((task) => taskFact(node.key, task)),
  ];
  view.apply(facts.map((fact) => ({ type: "put", fact })));
  const reachability = assessReachability(view.snapshot(), node.key, silent, early && new Set(early));
  view.setCutOff((task) => isCutOff(reachability, task));
  return [...view.snapshot().inventory.registrations.values()]
    .filter(isReachable)
    .map(({ body }) => body.id)
    .sort();
}

describe("tasks on unmigrated hosts", () => {
  it("are used while the host responds and has routes", () => {
    expect(visibleTasks("10.0.0.2")).to.deep.equal(["calico", "host", "overlay"]);
    expect(visibleTasks("10.0.0.2", [], ["dcos-10.0.0.2"])).to.deep.equal(["calico", "host", "overlay"]);
  });

  it("are unreachable while the host is silent", () => {
    expect(visibleTasks("10.0.0.2", ["10.0.0.2"])).to.deep.equal([]);
  });

  it("are unreachable on the overlay if the host has no imported allocation, or was added after the finish", () => {
    expect(visibleTasks("10.0.0.3")).to.deep.equal(["calico", "host"]);
    expect(visibleTasks("10.0.0.2", [], [])).to.deep.equal(["calico", "host"]);
  });

  it("are used as soon as the host is migrated", () => {
    expect(visibleTasks("10.0.0.1", ["10.0.0.1"], [])).to.deep.equal(["calico", "host", "overlay"]);
  });
});
