import { expect } from "chai";
import { readEndedKeys, readTasks } from "../../../../../inventory/adapters/mesos/cluster.ts";
import { taskKey } from "../../../../../inventory/task.ts";

const labels = [{ key: "VIP_PORT1", value: "tcp:///web:80" }];
const addresses = [{ ip_address: "10.240.1.7", protocol: "IPv4" }];
const COMMON = {
  name: "web",
  state: "TASK_RUNNING",
  statuses: [
    {
      state: "TASK_RUNNING",
      timestamp: 10.5,
      healthy: true,
      container_status: { network_infos: [{ name: "dcos", ip_addresses: addresses }] },
    },
  ],
};
const V0 = {
  ...COMMON,
  id: "web-1",
  framework_id: "F",
  slave_id: "S0",
  executor_id: "web-1",
  labels,
  resources: { cpus: 1, ports: "[31000-31001, 31005-31005]" },
};
const range = [
  { begin: 31000, end: 31001 },
  { begin: 31005, end: 31005 },
];
const V1 = {
  ...COMMON,
  task_id: { value: "web-1" },
  framework_id: { value: "F" },
  agent_id: { value: "S0" },
  labels: { labels },
  resources: [{ name: "ports", type: "RANGES", ranges: { range } }],
};

describe("a snapshot with tasks in the v0 format", () => {
  const read = (task: object) => [...readTasks({ get_tasks: { tasks: [task] } })];

  it("gives the same tasks as the v1 format", () => {
    expect(read(V0)).to.deep.equal(read(V1));
    expect(read(V0)[0]).to.deep.include({ id: "web-1", agentId: "S0", agentPorts: [31000, 31001, 31005] });
    expect(read(V0)[0]?.labelled).to.have.length(1);
  });

  it("keeps the executor of a pod", () => {
    expect(read({ ...V0, executor_id: "pod" })[0]?.executor).to.equal("pod");
  });

  it("lists the ended tasks", () => {
    const keys = readEndedKeys({ get_tasks: { unreachable_tasks: [V0] } });
    expect([...keys]).to.deep.equal([taskKey({ frameworkId: "F", taskId: "web-1" })]);
  });
});
