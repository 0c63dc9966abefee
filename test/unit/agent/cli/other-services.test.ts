import { expect } from "chai";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("a word that names both a task and other services", () => {
  const { sample, run } = useSampleWorkloads();
  const WARNING = 'warning: "db" also matches db.blog, db.shop; to select such a service, use its full name';
  beforeEach(() => {
    const task = sampleTask({ id: "db", name: "db", addresses: [{ address: "127.0.0.1" }], ports: [] });
    sample().learn(taskFact("m1", task));
  });

  it("selects the task in task show, with a warning", async () => {
    const { output, notes } = await run("task", "show", "db", "--json");
    expect([JSON.parse(output).length, notes]).to.deep.equal([1, WARNING]);
    expect((await run("task", "show", "app")).notes).to.equal("");
  });

  it("selects the task in drain task, with a warning", async () => {
    const expected = { status: 0, output: "task F-0000/db is drained", notes: `${WARNING}\nstored on 1 of 1 node` };
    expect(await run("drain", "task", "db")).to.deep.equal(expected);
  });
});
