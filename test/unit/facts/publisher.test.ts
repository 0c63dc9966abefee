import { expect } from "chai";
import * as fc from "fast-check";
import { decodeFact } from "../../../facts/codec.ts";
import { changesFromGossip, type GossipedValue } from "../../../facts/gossiped.ts";
import { Publisher } from "../../../facts/publisher.ts";
import { FactView } from "../../../facts/view.ts";
import type { SourceSink, TaskMap } from "../../../inventory/adapters/source.ts";
import { createPublishingSink } from "../../../inventory/local/sink.ts";
import { keyOfTask, type Task, taskRef } from "../../../inventory/task.ts";
import { NetError } from "../../../lib/error.ts";
import { nodeFact, sampleTask, statusFact, taskMap } from "../../support/cluster/facts.ts";

/** Creates a publisher that writes to a view, as gossip would. */
function loop() {
  const view = new FactView();
  const batches: (readonly GossipedValue[])[] = [];
  const problems: string[] = [];
  const onProblem = (error: NetError): void => void problems.push(error.message);
  const publisher = new Publisher({
    owner: "node-a",
    now: () => 1000 + batches.length,
    write: (values) => {
      batches.push(values);
      view.apply(changesFromGossip("node-a", values, onProblem, (bytes) => publisher.factForBytes(bytes)));
    },
  });
  return { view, publisher, batches, problems, onProblem };
}

/** Reports a complete set, or a delta that removes the first task and puts the others. Returns the resulting set. */
function report(sink: SourceSink, whole: boolean, tasks: readonly Task[], before: TaskMap): Map<string, Task> {
  const [first, ...rest] = tasks;
  if (whole || first === undefined) {
    sink.replace(tasks);
    return taskMap(tasks);
  }
  const put = rest.filter((task) => keyOfTask(task) !== keyOfTask(first));
  sink.change({ put, removed: [taskRef(first)] });
  const kept = [...before.values()].filter((task) => keyOfTask(task) !== keyOfTask(first));
  return taskMap([...kept, ...put]);
}

describe("Publisher", () => {
  it("publishes every kind of fact to the view", () => {
    const { view, publisher, batches } = loop();
    const [node, status] = [nodeFact("node-a"), statusFact("node-a", "dcos")];
    publisher.put({ kind: "node", key: "node-a", body: node.body });
    publisher.put({ kind: "status", key: "dcos", body: status.body });
    publisher.flush();
    expect(batches).to.have.length(1);
    expect(view.snapshot().nodes.get("node-a")?.fact.body).to.deep.equal(node.body);
    expect(view.snapshot().statuses.get("node-a/dcos")?.body).to.deep.equal(status.body);
  });

  it("does not rewrite an unchanged statement", () => {
    const { publisher, batches } = loop();
    for (let times = 0; times < 3; times++) {
      publisher.put({ kind: "status", key: "dcos", body: { overlay: "dcos", state: "ok" } });
      publisher.flush();
    }
    publisher.remove({ kind: "status", key: "other" });
    publisher.flush();
    expect(batches).to.have.length(1);
    const loose = sampleTask({ addresses: [{ address: "fd00:0::1" }] });
    for (let times = 0; times < 3; times++) {
      publisher.workloads.putTask(keyOfTask(loose), loose);
      publisher.flush();
    }
    expect(batches).to.have.length(2);
  });

  it("exposes the canonical fact and shares the body if it is already canonical", () => {
    const { view, publisher, batches } = loop();
    const canonical = sampleTask({ id: "canonical" });
    const loose = sampleTask({ id: "loose", addresses: [{ address: "fd00:0::1" }] });
    for (const body of [canonical, loose]) publisher.workloads.putTask(keyOfTask(body), body);
    publisher.flush();
    const { workloads, inventory } = view.snapshot();
    const tasks = inventory.registrations;
    expect(tasks.get(keyOfTask(canonical))?.body).to.equal(canonical);
    expect(tasks.get(keyOfTask(loose))?.body.addresses).to.deep.equal([{ address: "fd00::1" }]);
    for (const { value } of batches.flat()) {
      if (value === undefined) throw new Error("a fact was taken back");
      const fact = decodeFact(value);
      expect(workloads.get(fact.key)).to.deep.equal(fact);
      expect(publisher.factForBytes(value)).to.equal(undefined);
    }
  });

  it("publishes the writes that fit and retries the rest", () => {
    const held = new Map<string, unknown>();
    const publisher = new Publisher({
      owner: "node-a",
      now: () => 1000,
      write: (values) => {
        const next = new Map(held);
        for (const { key, value } of values) value === undefined ? next.delete(key) : next.set(key, value);
        if (next.size > 5) throw new NetError("exhausted", { tried: "publish", reason: "5 is the limit" });
        held.clear();
        for (const [key, value] of next) held.set(key, value);
      },
    });
    const sink = createPublishingSink(publisher, ({ message }) => expect.fail(message));
    const tasks = Array.from({ length: 9 }, (_, index) => sampleTask({ id: `t${index}` }));
    sink.replace(tasks);
    expect([held.size, publisher.waiting, publisher.problem?.message]).to.deep.equal([
      5,
      4,
      "cannot publish: 5 is the limit",
    ]);
    sink.replace(tasks.slice(3));
    expect([held.size, publisher.waiting]).to.deep.equal([5, 1]);
    sink.replace(tasks.slice(4));
    expect([held.size, publisher.waiting, publisher.problem]).to.deep.equal([5, 0, undefined]);
  });

  it("tracks the current statements", () => {
    const { publisher } = loop();
    const { kind, key, body } = nodeFact("node-a");
    expect(publisher.hasStatement("node/node-a")).to.equal(false);
    publisher.put({ kind, key, body });
    expect(publisher.hasStatement("node/node-a")).to.equal(true);
    publisher.remove({ kind, key });
    expect(publisher.hasStatement("node/node-a")).to.equal(false);
  });

  it("withdraws a fact that becomes invalid and reports the error", () => {
    const { view, publisher, problems, onProblem } = loop();
    const sink = createPublishingSink(publisher, onProblem);
    sink.replace([sampleTask(), sampleTask({ id: "good" })]);
    sink.replace([sampleTask({ name: "a\nb" }), sampleTask({ id: "good" })]);
    expect(problems).to.have.length(1);
    expect(problems[0]).to.match(/body.names.service: contains a control character/);
    expect([...view.snapshot().inventory.registrations.values()].map(({ body }) => body.id)).to.deep.equal(["good"]);
  });

  it("merges arbitrary reports from two sources", async () => {
    const tasksOf = (framework: string) =>
      fc.array(
        fc
          .record({ id: fc.constantFrom("a", "b", "c"), health: fc.constantFrom("healthy", "unhealthy") })
          .map(({ id, health }) => sampleTask({ id, health, framework: { id: framework, name: "x" } })),
        { maxLength: 4 },
      );
    const step = fc.record({
      docker: fc.boolean(),
      whole: fc.boolean(),
      tasks: fc.tuple(tasksOf("docker"), tasksOf("file")),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 15 }), (steps) => {
        const { view, publisher, onProblem } = loop();
        const sinks = [createPublishingSink(publisher, onProblem), createPublishingSink(publisher, onProblem)] as const;
        const expected: [Map<string, Task>, Map<string, Task>] = [new Map(), new Map()];
        for (const { docker, whole, tasks } of steps) {
          const which = docker ? 0 : 1;
          expected[which] = report(sinks[which], whole, tasks[which], expected[which]);
          const all = new Map([...expected[0], ...expected[1]]);
          const shown = new Map([...view.snapshot().inventory.registrations].map(([key, { body }]) => [key, body]));
          expect([...shown].sort()).to.deep.equal([...all].sort());
        }
      }),
      { numRuns: 200 },
    );
  });
});
