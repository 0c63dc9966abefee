import { expect } from "chai";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("a word that names both a task and other services", () => {
  const { sample, run } = useSampleWorkloads();
  beforeEach(() => {
    const task = sampleTask({ id: "db", name: "db", addresses: [{ address: "127.0.0.1" }], ports: [] });
    sample().learn(taskFact("m1", task));
  });

  for (const command of ["task show", "drain task", "inspect"])
    it(`is ambiguous in ${command}`, async () => {
      const { status, notes } = await run(...command.split(" "), "db");
      expect(status).not.to.equal(0);
      expect(notes).to.include("the name is ambiguous").and.include("db.blog").and.include("db.shop");
    });

  it("leaves the task's key to select it", async () => {
    expect(JSON.parse((await run("task", "show", "F-0000/db", "--json")).output)).to.have.length(1);
    expect(await run("drain", "task", "F-0000/db")).to.include({ status: 0, output: "task F-0000/db is drained" });
  });
});
