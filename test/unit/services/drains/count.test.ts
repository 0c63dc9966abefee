import { expect } from "chai";
import type { ChangeSource } from "../../../../cluster/change-support.ts";
import { RpcDispatcher } from "../../../../cluster/rpc/dispatcher.ts";
import { NoResponseError } from "../../../../cluster/rpc/rpc.ts";
import type { Fact } from "../../../../facts/fact.ts";
import { FactView } from "../../../../facts/view.ts";
import { messageOf, NetError } from "../../../../lib/error.ts";
import {
  COUNT_CONNECTIONS,
  type DrainProgress,
  gatherDrainProgress,
} from "../../../../services/drains/api/progress.ts";
import { waitForDrain } from "../../../../services/drains/cli/wait.ts";
import { countVipConnections, type Drained, listDrainedTasks } from "../../../../services/drains/count.ts";
import { drainChange, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";
import { REPLY_MS } from "../../../support/wait.ts";

describe("a node's count of connections to a drained node", () => {
  const task = (number: number): Fact =>
    taskFact(`n${number}`, sampleTask({ id: `app.${number}`, addresses: [{ address: `9.0.${number}.2` }] }));

  async function startNode() {
    const node = new VipNode();
    const apply = (...facts: Fact[]) => node.applyFacts(...facts.map((fact) => ({ type: "put" as const, fact })));
    apply(task(2), task(3));
    await node.clock.advance(1000);
    node.dataplane.counters = async () =>
      node.dataplane.read().map(({ backends, ...key }) => ({
        key,
        backends: backends.map(({ ip, port }, index) => ({ ip, port, active: 10 ** index })),
      }));

    const count = (drained: Drained = { node: "n3" }) =>
      Promise.try(() => countVipConnections(node.running(), listDrainedTasks(node.view.snapshot(), drained))).catch(
        messageOf,
      );
    return { node, count, drain: () => node.applyFacts(drainChange("n2", "node", "n3", node.clock.now())) };
  }

  it("exists only once the kernel has applied the drain, and omits the backends of other nodes", async () => {
    const { node, count, drain } = await startNode();
    expect(await count()).to.include("the drain has not arrived");
    drain();
    expect(await count()).to.include("has not applied the drain");
    await node.clock.advance(100);
    expect(await count()).to.equal(10);
  });

  it("covers several tasks once all of their drains have arrived", async () => {
    const { node, count } = await startNode();
    const tasks = ["F-0000/app.2", "F-0000/app.3"];
    for (const key of tasks) {
      expect(await count({ tasks })).to.include("the drain has not arrived");
      node.applyFacts(drainChange("n2", "task", key, node.clock.now()));
      await node.clock.advance(100);
    }
    expect([await count({ tasks }), await count({ tasks: tasks.slice(1) })]).to.deep.equal([11, 10]);
  });

  it("does not exist if the kernel has lost the virtual IP", async () => {
    const { node, count, drain } = await startNode();
    drain();
    await node.clock.advance(100);
    node.dataplane.counters = async () => [];
    expect(await count()).to.include("missing from the kernel");
  });
});

describe("the progress of a drain", () => {
  it("adds up the counts, and names every node without one", async () => {
    const rpc = new RpcDispatcher("self", async (node) => {
      if (node === "full") throw new NetError("busy", { tried: "call", reason: "too many requests" });
      if (node === "frozen") throw new NoResponseError("timeout", "call", "the request timed out");
      return node === "busy" ? { l4: 2, l7: 1 } : { l4: 0, l7: 0 };
    });
    rpc.handle(COUNT_CONNECTIONS, () => ({ l4: 4, l7: 0 }));
    const live = ["self", "busy", "idle", "full", "frozen"].map((id) => ({ id, status: "alive" }));
    const source = {
      rpc,
      facts: { view: new FactView() },
      members: () => [...live, { id: "down", status: "unreachable" }],
      current: () => ({ cluster: { nodes: [{ name: "self" }, { name: "expired" }] } }),
    } as unknown as ChangeSource;
    const { isComplete, connections, nodes, unknown } = await gatherDrainProgress(source, { node: "n3" }, false);
    expect([isComplete, connections, nodes.map(({ id }) => id)]).to.deep.equal([false, 7, ["busy", "self"]]);
    expect(unknown.map(({ id, cause }) => `${id}: ${cause}`)).to.deep.equal([
      "down: no agent is reachable",
      "expired: no agent is reachable",
      "frozen: the request timed out",
      "full: too many requests",
    ]);
  });
});

describe("waiting for a drain", () => {
  const DONE: DrainProgress = { isComplete: true, connections: 0, nodes: [], unknown: [] };
  const BUSY = { ...DONE, isComplete: false, connections: 3, nodes: [{ id: "a", name: "n1", l4: 2, l7: 1 }] };
  const UNKNOWN = { ...DONE, isComplete: false, unknown: [{ id: "b", name: "n2", cause: "no agent is reachable" }] };

  /** The last report repeats. */
  async function wait(...reports: DrainProgress[]) {
    const clock = fakeClock();
    const notes: string[] = [];
    const request = async () => (reports.length > 1 ? reports.shift() : reports[0]) ?? expect.fail("no report");
    const waiting = waitForDrain({ request, note: (text) => notes.push(text), clock, timeoutMs: REPLY_MS });
    const ended = waiting.then(({ isComplete }) => ({ isComplete, notes, ms: clock.monotonic() }));
    await clock.advance(2 * REPLY_MS);
    return ended;
  }

  it("prints each change, and ends only after two complete reports in a row", async () => {
    expect(await wait(DONE, BUSY, BUSY, DONE)).to.deep.equal({
      isComplete: true,
      notes: ["waiting: 3 open connections from n1 (layer 4: 2, layer 7: 1)"],
      ms: 2000,
    });
  });

  it("fails at the timeout if a count is unknown", async () => {
    expect(await wait(UNKNOWN)).to.deep.equal({
      isComplete: false,
      notes: ["waiting: no count from n2: no agent is reachable"],
      ms: REPLY_MS,
    });
  });
});
