import { expect } from "chai";
import { needsStandby } from "../../../../cluster/dcos/coordinator.ts";
import type { NodeBody } from "../../../../facts/fact.ts";
import { Publisher } from "../../../../facts/publisher.ts";
import { FactView } from "../../../../facts/view.ts";
import type { Source } from "../../../../inventory/adapters/source.ts";
import { StandbySource } from "../../../../inventory/adapters/standby.ts";
import { TaskSources } from "../../../../inventory/local/sources.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { nodeFact, sampleTask } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the standby subscription to Mesos", () => {
  it("runs on one agent while no migrated master runs, and until a master has published its tasks", async () => {
    const [clock, view, alive] = [fakeClock(), new FactView(), new Set(["a", "b", "m"])];
    const publish = (id: string, role: NodeBody["role"], masterSince?: number): void => {
      const fact = nodeFact(id, masterSince === undefined ? {} : { masterSince });
      view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, role, dcos: { mode: "dcos" } } } }]);
    };
    const create = (): Source => ({ name: "", start: (sink) => sink.replace([sampleTask()]), async stop() {} });
    const counts: Record<string, number> = {};
    for (const id of ["a", "b"]) {
      publish(id, "agent");
      const member = { id, isAlive: (node: string) => alive.has(node) };
      const isNeeded = (isRunning: boolean) => needsStandby(view.snapshot(), member, isRunning);
      const replace = (tasks: readonly unknown[]) => Object.assign(counts, { [id]: tasks.length });
      new StandbySource({ name: "", create, isNeeded, clock }).start({ replace, change() {}, problem() {} });
    }
    const steps: readonly (readonly [() => unknown, object])[] = [
      [() => publish("m", "master", 1), { a: 0, b: 0 }],
      [() => alive.delete("m"), { a: 1, b: 0 }],
      [() => [alive.add("m"), publish("m", "master")], { a: 1, b: 0 }],
      [() => publish("m", "master", 2), { a: 0, b: 0 }],
    ];
    for (const [step, expected] of steps) {
      step();
      await clock.advance(6000);
      expect(counts).to.deep.equal(expected);
    }
  });

  it("withdraws its claim before its tasks, because the claim hides a master's older reports", async () => {
    const clock = fakeClock();
    let [isNeeded, isClaimed] = [true, false];
    const claimAtRemoval: boolean[] = [];
    const publisher = new Publisher({
      owner: "a",
      now: () => clock.now(),
      write: (values) => void (values.some(({ value }) => value === undefined) && claimAtRemoval.push(isClaimed)),
    });
    const create = (): Source => ({
      name: "",
      authority: () => ({ masterSince: 1 }),
      start: (sink) => sink.replace([sampleTask({ observer: "master" })]),
      async stop() {},
    });
    new TaskSources({
      sources: [new StandbySource({ name: "", create, isNeeded: () => isNeeded, clock })],
      member: { id: "a", view: new FactView(), publisher },
      clock,
      log: SILENT_LOG,
      claim: ({ masterSince }) => {
        isClaimed = masterSince !== undefined;
      },
    }).start();
    await clock.advance(6000);
    expect(isClaimed).to.equal(true);
    isNeeded = false;
    await clock.advance(6000);
    expect(claimAtRemoval).to.deep.equal([false]);
  });
});
