import { expect } from "chai";
import * as fc from "fast-check";
import { TaskCounts } from "../../../../../diagnosis/traffic/agent/table-input.ts";
import { factName } from "../../../../../facts/fact.ts";
import { FactView } from "../../../../../facts/view.ts";
import { sampleTask, taskFact } from "../../../../support/cluster/facts.ts";

describe("the task counts of the traffic counters", () => {
  it("follow any changes of the tasks", async () => {
    const step = fc.tuple(fc.constantFrom("a", "b", "c"), fc.boolean(), fc.boolean(), fc.boolean());
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        const [view, counts] = [new FactView(), new TaskCounts([])];
        view.subscribe(({ registrations: tasks }) => counts.change(tasks));
        for (const [id, isPut, isHost, hasVip] of steps) {
          const ports = [{ protocol: "tcp" as const, container: 80, vips: hasVip ? ["/app:80"] : [] }];
          const fact = taskFact("n1", sampleTask({ id, mode: isHost ? "host" : "container", ports }));
          view.apply([isPut ? { type: "put", fact } : { type: "remove", owner: "n1", name: factName(fact) }]);
        }
        const tasks = [...view.snapshot().inventory.registrations.values()].map(({ body }) => body);
        expect({ ...counts }).to.deep.equal({
          host: tasks.filter(({ mode }) => mode === "host").length,
          withVips: tasks.filter(({ ports }) => ports[0]?.vips.length === 1).length,
        });
      }),
    );
  });
});
