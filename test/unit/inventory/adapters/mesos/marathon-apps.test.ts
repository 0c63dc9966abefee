import { expect } from "chai";
import { type ConversionOptions, tasksOfApp } from "../../../../../inventory/adapters/mesos/marathon-apps.ts";
import { marathonApp, marathonTask } from "../../../../support/l7lb/marathon-apps.ts";

function portsOf(task: object, app: object, options?: ConversionOptions): string[][] {
  const tasks = tasksOfApp(marathonApp([marathonTask(1, task)], app), options);
  return tasks.map(({ ports }) => ports.map(({ host = "-", container }) => `${host}:${container}`));
}

describe("tasksOfApp", () => {
  const portMappings = [{ containerPort: 80 }, { containerPort: 81, hostPort: 0 }, { containerPort: 82, hostPort: 0 }];
  const overlay = { networks: [{ mode: "container" }], container: { portMappings } };
  const mapped = { ports: [31_000, 31_001], ipAddresses: [{ ipAddress: "9.0.0.5" }] };

  it("assigns a task's ports only to the mappings that have a host port", () => {
    expect(portsOf(mapped, overlay)).to.deep.equal([["-:80", "31000:81", "31001:82"]]);
  });

  it("uses the container's address if the agent's hostname does not resolve", () => {
    expect(portsOf(mapped, overlay, { addressOf: () => undefined })).to.deep.equal([["-:80", "-:81", "-:82"]]);
  });

  it("does not use a service port for a task of an older version with fewer ports", () => {
    const portDefinitions = [{ port: 10_001 }, { port: 10_002 }];
    expect(portsOf({ ports: [31_000] }, { portDefinitions })).to.deep.equal([["-:31000"]]);
  });

  it("accepts a task that has no ports yet", () => {
    expect(portsOf({ ports: [], state: "TASK_STAGING" }, {})).to.deep.equal([[]]);
  });
});
