import { expect } from "chai";
import * as fc from "fast-check";
import { diffTasks, isEmptyDelta } from "../../../../inventory/adapters/source.ts";
import { keyOfTask, type Task, taskKey } from "../../../../inventory/task.ts";
import { sampleTask, taskMap } from "../../../support/cluster/facts.ts";

const task: fc.Arbitrary<Task> = fc
  .record({ id: fc.constantFrom("a", "b", "c", "d"), framework: fc.constantFrom("F", "G"), healthy: fc.boolean() })
  .map(({ id, framework, healthy }) =>
    sampleTask({ id, framework: { id: framework, name: "x" }, health: healthy ? "healthy" : "unhealthy" }),
  );

describe("diffTasks", () => {
  it("returns a minimal delta between two sets", async () => {
    await fc.assert(
      fc.property(fc.array(task), fc.array(task), (before, after) => {
        const [old, now] = [taskMap(before), taskMap(after)];
        const { put, removed } = diffTasks(old, now);
        const result = new Map(old);
        for (const ref of removed) expect(result.delete(taskKey(ref))).to.equal(true);
        for (const changed of put) {
          expect(result.get(keyOfTask(changed))).to.not.deep.equal(changed);
          result.set(keyOfTask(changed), changed);
        }
        expect([...result].sort()).to.deep.equal([...now].sort());
      }),
    );
  });

  it("ignores field order", () => {
    const task = sampleTask();
    const again = Object.fromEntries(Object.entries(task).reverse()) as unknown as Task;
    expect(isEmptyDelta(diffTasks(taskMap([task]), taskMap([again])))).to.equal(true);
  });

  it("distinguishes frameworks for arbitrary IDs", () => {
    const one = sampleTask({ id: "b/c", framework: { id: "a", name: "x" } });
    const other = sampleTask({ id: "c", framework: { id: "a/b", name: "x" } });
    expect(taskMap([one, other]).size).to.equal(2);
  });
});
