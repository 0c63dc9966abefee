import { expect } from "chai";
import { listCutOffServices } from "../../../../cluster/view/last-backends.ts";
import type { Task } from "../../../../inventory/task.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

const PLAIN: Partial<Task> = { ports: [{ protocol: "tcp", container: 80, vips: [] }] };
const ROUTED: Partial<Task> = { ...PLAIN, l7: { values: { HAPROXY_0_VHOST: "shop.test" } } };

/** Drains the first task. */
function listCutOff(tasks: readonly Partial<Task>[], hasPools = false): string[] {
  const { state, learn } = sampleState();
  const facts = tasks.map((task, index) => taskFact("m1", sampleTask({ id: `app.${index}`, ...task })));
  learn(...facts);
  return listCutOffServices(state.facts(), [{ target: "task", id: facts[0]?.key ?? "", since: 1 }], hasPools);
}

describe("the services that a drain cuts off", () => {
  it("are those whose virtual IP or hostname loses its last ready task", () => {
    expect(listCutOff([{}])).to.deep.equal(["app.marathon"]);
    expect(listCutOff([ROUTED, PLAIN])).to.deep.equal(["app.marathon"]);
    expect(listCutOff([{}, { health: "unhealthy" }, { state: "killing" }])).to.deep.equal(["app.marathon"]);
  });

  it("omit a service that keeps a replica, or shares its traffic with another one", () => {
    expect(listCutOff([{}, {}])).to.deep.equal([]);
    expect(listCutOff([ROUTED, { ...ROUTED, name: "green" }])).to.deep.equal([]);
  });

  it("omit a service that was down before, or that no load balancer can serve", () => {
    expect(listCutOff([{ health: "unhealthy" }])).to.deep.equal([]);
    expect(listCutOff([PLAIN])).to.deep.equal([]);
    expect(listCutOff([PLAIN], true)).to.deep.equal(["app.marathon"]);
  });
});
