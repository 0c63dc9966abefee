import { expect } from "chai";
import type { Task } from "../../../inventory/task.ts";
import { taskShape } from "../../../inventory/task-shape.ts";
import { sampleTask } from "../../support/cluster/facts.ts";

function decodeTask(id: string, name: string, container: number): Task {
  const task = sampleTask({ id, name, ports: [{ protocol: "tcp", container, vips: [`/${name}:80`] }] });
  return taskShape(JSON.parse(JSON.stringify(task)), "task");
}

describe("the fields of a service's instances", () => {
  it("are stored once if they are equal, even if other tasks arrive in between", () => {
    const first = decodeTask("web.1", "web", 8080);
    decodeTask("db.1", "db", 5432);
    expect(decodeTask("web.2", "web", 8080).ports).to.equal(first.ports);
  });

  it("keep their own values if they differ", () => {
    const tasks = [decodeTask("web.1", "web", 8080), decodeTask("web.2", "web", 8081)];
    expect(tasks.map(({ ports }) => ports[0]?.container)).to.deep.equal([8080, 8081]);
    expect(() => decodeTask("web.3", "web", 0)).to.throw("task.ports[0].container");
  });
});
