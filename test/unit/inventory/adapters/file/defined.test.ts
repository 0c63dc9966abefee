import { expect } from "chai";
import * as fc from "fast-check";
import { DefinedTasks } from "../../../../../inventory/adapters/file/defined.ts";
import { keyOfTask, type Task, taskKey } from "../../../../../inventory/task.ts";
import { sampleTask } from "../../../../support/cluster/facts.ts";

const task = (id: number, name = "one"): Task => sampleTask({ id: `task.${id}`, name });

/** Returns the active definitions. The first file by name wins. */
function expected(files: ReadonlyMap<string, readonly Task[]>): Map<string, Task> {
  const merged = new Map<string, Task>();
  for (const file of [...files.keys()].sort().reverse()) {
    for (const each of files.get(file) ?? []) merged.set(keyOfTask(each), each);
  }
  return merged;
}

describe("DefinedTasks", () => {
  it("merges files in name order and reports only differences", async () => {
    const change = fc.record({
      file: fc.constantFrom("a.json", "b.json", "c.yaml"),
      tasks: fc.uniqueArray(fc.tuple(fc.integer({ min: 0, max: 4 }), fc.constantFrom("one", "two")), {
        selector: ([id]) => id,
        maxLength: 4,
      }),
      settles: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 12 }), (changes) => {
        const defined = new DefinedTasks();
        const files = new Map<string, readonly Task[]>();
        const reported = new Map<string, Task>();
        const settle = (): void => {
          const { put, removed } = defined.settle();
          for (const each of put) {
            expect(reported.get(keyOfTask(each))).to.not.deep.equal(each);
            reported.set(keyOfTask(each), each);
          }
          for (const ref of removed) expect(reported.delete(taskKey(ref))).to.equal(true);
          expect(Object.fromEntries(reported)).to.deep.equal(Object.fromEntries(expected(files)));
        };
        for (const { file, tasks, settles } of changes) {
          const created = tasks.map(([id, name]) => task(id, name));
          files.set(file, created);
          defined.set(file, created);
          if (settles) settle();
        }
        settle();
        expect(defined.settle()).to.deep.equal({ put: [], removed: [] });
      }),
    );
  });

  it("reports a duplicate task under the overridden file", () => {
    const defined = new DefinedTasks();
    defined.set("b.json", [task(1), task(2)]);
    expect(defined.duplicates().size).to.equal(0);
    defined.set("a.json", [task(2)]);
    expect([...defined.duplicates()]).to.deep.equal([["b.json", { id: "task.2", other: "a.json" }]]);
    defined.set("a.json", []);
    expect(defined.duplicates().size).to.equal(0);
  });
});
