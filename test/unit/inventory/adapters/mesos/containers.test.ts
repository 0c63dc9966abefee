import { expect } from "chai";
import { readTasks } from "../../../../../inventory/adapters/mesos/cluster.ts";
import { readMesosContainers } from "../../../../../inventory/adapters/mesos/containers.ts";

const id = (value: string) => ({ value });
const labels = (key: string, value: string) => ({ labels: [{ key, value }] });
const ids = { framework_id: id("F"), agent_id: id("A") };
/** Marathon puts a pod's labels and networks on the executor, and only a container's labels on the task. */
const executor_info = {
  executor_id: id("instance-shop"),
  framework_id: id("F"),
  labels: labels("team", "shop"),
  container: { type: "MESOS", network_infos: [{ name: "dcos", groups: ["prod"], labels: labels("zone", "a") }] },
};
const podTask = {
  ...ids,
  task_id: id("shop.web"),
  executor_id: id("instance-shop"),
  name: "web",
  discovery: { name: "shop" },
  labels: labels("role", "web"),
};
const POD_IDENTITY = { labels: { role: "web", team: "shop", zone: "a" }, groups: ["prod"] };

function state(get_tasks: object) {
  const get_frameworks = { frameworks: [{ framework_info: { id: id("F"), name: "marathon" } }] };
  return { get_tasks, get_frameworks, get_executors: { executors: [{ executor_info }] } };
}

function container(name: string, executor: string) {
  const container_status = { network_infos: [{ name: "dcos", ip_addresses: [{ ip_address: "9.0.1.6" }] }] };
  return { container_id: id(name), framework_id: id("F"), executor_id: id(executor), container_status };
}

describe("the containers of a Mesos agent", () => {
  it("gives a pod's task the labels and groups of its executor", () => {
    const [task] = readTasks(state({ launched_tasks: [podTask] }));
    expect(task).to.deep.include({ executor: "instance-shop", identity: POD_IDENTITY });
  });

  it("identifies containers whose tasks have no status yet, and skips those without a task", () => {
    const containers = [container("c1", "instance-shop"), container("c2", "db.1"), container("c3", "ended")];
    const get_state = state({ queued_tasks: [podTask, { ...ids, task_id: id("db.1"), name: "db" }] });
    expect(readMesosContainers({ get_containers: { containers } }, { get_state })).to.deep.equal([
      { id: "c1", framework: "marathon", name: "shop", identity: POD_IDENTITY },
      { id: "c2", framework: "marathon", name: "db" },
    ]);
  });

  it("treats malformed responses as empty", () => {
    expect(readMesosContainers({ get_containers: { containers: [3, null, {}] } }, "x")).to.deep.equal([]);
  });
});
