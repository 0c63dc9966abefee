import { expect } from "chai";
import * as fc from "fast-check";
import { type Fact, factName, KINDS } from "../../../facts/fact.ts";
import { type FactChange, FactView, type Snapshot, type ViewDelta } from "../../../facts/view.ts";
import { keyOfTask, type Task } from "../../../inventory/task.ts";
import type { Changes } from "../../../lib/collections/delta.ts";
import type { TrieMap } from "../../../lib/collections/trie.ts";
import {
  assignmentFact,
  nodeFact,
  sampleTask,
  statusFact,
  taskFact,
  trackReads,
  vipFact,
} from "../../support/cluster/facts.ts";
import { collectUncaught } from "../../support/uncaught.ts";

const put = (fact: Fact): FactChange => ({ type: "put", fact });
const remove = (fact: Fact): FactChange => ({ type: "remove", owner: fact.owner, name: factName(fact) });
const judge = (owner: string, liveness: "alive" | "unreachable" | "forgotten"): FactChange => ({
  type: "owner",
  owner,
  liveness,
});

function viewOf(...changes: readonly FactChange[]): FactView {
  const view = new FactView();
  view.apply(changes);
  return view;
}

/** Returns the owner of the visible report, if the task is reachable. */
function ownerOf(view: FactView, task: Task): string | undefined {
  const fact = view.snapshot().inventory.registrations.get(keyOfTask(task));
  return fact?.reachable === false ? undefined : fact?.owner;
}

const TASK = sampleTask();
const MASTER_REPORTED = sampleTask({ observer: "master" });
const OWN = taskFact("node-a", TASK);
const FROM_MASTER = taskFact("master-1", MASTER_REPORTED);
const AUTHORITATIVE_NODE = nodeFact("node-a", { agents: ["S0"] });

describe("FactView with a task reported by its node and a master", () => {
  it("prefers the task's node if the timestamps are equal", () => {
    const view = viewOf(put(FROM_MASTER), put(OWN));
    expect([...view.snapshot().workloads]).to.deep.equal([[keyOfTask(TASK), OWN]]);
  });

  it("shows the later report regardless of owner and arrival order", () => {
    const early = taskFact("node-a", sampleTask({ at: 5 }), 1, 9000);
    const late = taskFact("master-1", sampleTask({ at: 6, observer: "master", health: "unhealthy" }), 1, 10);
    expect(ownerOf(viewOf(put(early), put(late)), TASK)).to.equal("master-1");
    expect(ownerOf(viewOf(put(late), put(early)), TASK)).to.equal("master-1");
    const later = taskFact("node-a", sampleTask({ at: 7 }), 2, 9000);
    expect(ownerOf(viewOf(put(late), put(early), put(later)), TASK)).to.equal("node-a");
  });

  it("shows a task that only a master reports, since it may have just started", () => {
    expect(ownerOf(viewOf(put(AUTHORITATIVE_NODE), put(FROM_MASTER)), TASK)).to.equal("master-1");
  });

  it("hides an ended task until a later state is reported", () => {
    const end = taskFact("node-a", sampleTask({ state: "terminal", at: 2_000_000 }));
    const view = viewOf(put(FROM_MASTER), put(end));
    expect(ownerOf(view, TASK)).to.equal(undefined);
    view.apply([put(taskFact("master-1", sampleTask({ observer: "master", at: 2_000_001 }), 2))]);
    expect(ownerOf(view, TASK)).to.equal("master-1");
  });

  it("flags the tasks of an unreachable node that is not probed, until it recovers", () => {
    for (const node of [AUTHORITATIVE_NODE, nodeFact("node-a")]) {
      const view = viewOf(put(FROM_MASTER), put(OWN), put(node), judge("node-a", "unreachable"));
      expect(ownerOf(view, TASK)).to.equal(undefined);
      expect(view.snapshot().inventory.registrations.get(keyOfTask(TASK))?.reachable).to.equal(false);
      view.apply([judge("node-a", "alive")]);
      expect(ownerOf(view, TASK)).to.equal("node-a");
    }
  });

  it("matches a master's report to a node by its current address", () => {
    const view = viewOf(put(FROM_MASTER), judge("node-a", "unreachable"), put(nodeFact("node-a")));
    expect(ownerOf(view, TASK)).to.equal(undefined);
    const { body, ...head } = nodeFact("node-a", {}, 2);
    view.apply([put({ ...head, body: { ...body, addresses: ["10.0.0.2"] } })]);
    expect(ownerOf(view, TASK)).to.equal("master-1");
  });

  it("treats an address as reachable if a new node has taken it over", () => {
    const view = viewOf(put(FROM_MASTER), put(nodeFact("node-a")), judge("node-a", "unreachable"));
    view.apply([put(nodeFact("node-b"))]);
    expect(ownerOf(view, TASK)).to.equal("master-1");
  });

  it("shows the master's report when the node is forgotten", () => {
    const view = viewOf(put(FROM_MASTER), put(OWN), put(AUTHORITATIVE_NODE), judge("node-a", "unreachable"));
    view.apply([judge("node-a", "forgotten")]);
    expect(ownerOf(view, TASK)).to.equal("master-1");
    expect(view.snapshot().nodes.size).to.equal(0);
  });

  it("keeps the reports of an unreachable master", () => {
    expect(ownerOf(viewOf(put(FROM_MASTER), judge("master-1", "unreachable")), TASK)).to.equal("master-1");
  });

  it("ignores other masters' reports that predate the latest complete snapshot", () => {
    const other = sampleTask({ id: "app.2", observer: "master" });
    const since = sampleTask({ id: "app.3", observer: "master", at: 3_000_001 });
    const view = viewOf(
      put(nodeFact("master-1", { masterSince: 2000 })),
      ...[MASTER_REPORTED, other, since].map((task) => put(taskFact("master-1", task))),
      put(taskFact("master-2", MASTER_REPORTED)),
    );
    expect(ownerOf(view, MASTER_REPORTED)).to.equal("master-1");
    view.apply([put(nodeFact("master-2", { masterSince: 3000 }))]);
    expect(ownerOf(view, MASTER_REPORTED)).to.equal("master-2");
    expect([other, since].map((task) => ownerOf(view, task))).to.deep.equal([undefined, "master-1"]);
  });

  it("keeps a task while either of two masters reports it", () => {
    const view = viewOf(put(FROM_MASTER), put(taskFact("master-2", MASTER_REPORTED)), remove(FROM_MASTER));
    expect(ownerOf(view, MASTER_REPORTED)).to.equal("master-2");
    view.apply([put(AUTHORITATIVE_NODE), judge("node-a", "unreachable")]);
    expect(ownerOf(view, MASTER_REPORTED)).to.equal(undefined);
  });

  it("breaks a tie between master snapshots by the lower ID", () => {
    const claims = ["master-1", "master-2"].map((name) => put(nodeFact(name, { masterSince: 9000 })));
    const facts = [put(FROM_MASTER), put(taskFact("master-2", MASTER_REPORTED, 1, 9000))];
    expect(ownerOf(viewOf(...facts, ...claims), MASTER_REPORTED)).to.equal("master-1");
    expect(ownerOf(viewOf(...facts, ...claims.reverse()), MASTER_REPORTED)).to.equal("master-1");
  });

  it("prefers the later observation if two nodes claim a task", () => {
    const early = taskFact("node-b", TASK, 7, 1000);
    const late = taskFact("node-a", TASK, 1, 2000);
    expect(ownerOf(viewOf(put(early), put(late)), TASK)).to.equal("node-a");
    expect(ownerOf(viewOf(put(late), put(early)), TASK)).to.equal("node-a");
  });
});

describe("FactView unreachable tasks", () => {
  const lostOwner = (view: FactView): string | undefined =>
    ownerOf(view, TASK) === undefined ? view.snapshot().inventory.registrations.get(keyOfTask(TASK))?.owner : undefined;

  it("keep the last report until the node recovers or is forgotten", () => {
    const view = viewOf(put(OWN), put(AUTHORITATIVE_NODE));
    expect([ownerOf(view, TASK), lostOwner(view)]).to.deep.equal(["node-a", undefined]);
    view.apply([judge("node-a", "unreachable")]);
    expect([ownerOf(view, TASK), lostOwner(view)]).to.deep.equal([undefined, "node-a"]);
    view.apply([judge("node-a", "alive")]);
    expect([ownerOf(view, TASK), lostOwner(view)]).to.deep.equal(["node-a", undefined]);
    view.apply([judge("node-a", "unreachable")]);
    view.apply([judge("node-a", "forgotten")]);
    expect([ownerOf(view, TASK), lostOwner(view)]).to.deep.equal([undefined, undefined]);
  });

  it("exclude tasks that a live node reports as running or gone", () => {
    const view = viewOf(put(OWN), put(FROM_MASTER), judge("node-a", "unreachable"));
    expect([ownerOf(view, TASK), lostOwner(view)]).to.deep.equal(["master-1", undefined]);
    view.apply([remove(FROM_MASTER)]);
    expect(lostOwner(view)).to.equal("node-a");
    view.apply([put(nodeFact("node-b", { agents: ["S0"] }))]);
    expect(lostOwner(view)).to.equal(undefined);
    view.apply([judge("node-b", "unreachable")]);
    expect(lostOwner(view)).to.equal("node-a");
  });
});

describe("FactView with a Mesos task whose node has lost its agent", () => {
  const RUNNING = { at: 2_000_000 };
  const serving: FactChange = { type: "host", owner: "node-a", state: "serving" };
  const withMaster = (report: Partial<Task>, ...changes: FactChange[]) => {
    const own = [put(taskFact("node-a", sampleTask(RUNNING))), put(AUTHORITATIVE_NODE), serving];
    const master = taskFact("master-1", sampleTask({ ...RUNNING, observer: "master", ...report }));
    const fact = viewOf(...own, put(master), ...changes)
      .snapshot()
      .inventory.registrations.get(keyOfTask(TASK));
    return fact && `${fact.owner} ${fact.body.state}${fact.reachable === false ? " unreachable" : ""}`;
  };
  const absent = judge("node-a", "unreachable");

  it("keeps the node's report while the master agrees or lags", () => {
    expect(withMaster({}, absent)).to.equal("node-a running");
    expect(withMaster({ state: "preparing", at: 1 }, absent)).to.equal("node-a running");
  });

  it("applies the master's later reports", () => {
    expect(withMaster({ state: "killing", at: 2_000_001 }, absent)).to.equal("master-1 killing");
    expect(withMaster({ state: "terminal", at: 2_000_001 }, absent)).to.equal(undefined);
  });

  it("believes that the master has lost the task, unlike a live node", () => {
    expect(withMaster({ state: "preparing" }, absent)).to.equal("master-1 preparing");
    expect(withMaster({ state: "terminal" }, absent)).to.equal(undefined);
    for (const state of ["preparing", "terminal"] as const) expect(withMaster({ state })).to.equal("node-a running");
  });

  it("flags the master's report by the state of the task's host", () => {
    const later = { at: 2_000_001 };
    expect(withMaster(later, absent)).to.equal("master-1 running");
    expect(withMaster(later, absent, { ...serving, state: "silent" })).to.equal("master-1 running unreachable");
  });
});

describe("FactView", () => {
  it("shows two tasks when one task id is in two frameworks", () => {
    const other = sampleTask({ framework: { id: "F-0001", name: "marathon" } });
    expect(viewOf(put(OWN), put(taskFact("node-a", other))).snapshot().inventory.registrations.size).to.equal(2);
  });

  it("marks a node unreachable but keeps its node, assignment and status facts", () => {
    const node = nodeFact("node-a");
    const [assignment, status] = [assignmentFact("master-1", "node-a", 1), statusFact("node-a", "dcos")];
    const view = viewOf(put(node), put(assignment), put(status));
    view.apply([judge("node-a", "unreachable"), judge("master-1", "unreachable")]);
    const { nodes, assignments, statuses } = view.snapshot();
    expect(nodes.get("node-a")).to.deep.equal({ fact: node, liveness: "unreachable", host: "silent" });
    expect(assignments.get("node-a")).to.equal(assignment);
    expect(statuses.get("node-a/dcos")).to.equal(status);
  });

  it("shows the highest epoch's assignment regardless of arrival order", () => {
    const superseded = assignmentFact("master-1", "node-a", 1);
    const present = assignmentFact("master-2", "node-a", 2, 9);
    for (const order of [
      [superseded, present],
      [present, superseded],
    ])
      expect(
        viewOf(...order.map(put))
          .snapshot()
          .assignments.get("node-a"),
      ).to.equal(present);
  });

  it("drops old assignments once a later leader has published a complete set", () => {
    const view = viewOf(put(assignmentFact("master-1", "node-a", 1)), put(assignmentFact("master-1", "node-b", 1, 2)));
    view.apply([put(assignmentFact("master-2", "node-a", 2))]);
    expect([...view.snapshot().assignments.keys()].sort()).to.deep.equal(["node-a", "node-b"]);
    view.apply([put(nodeFact("master-2", { overlayEpoch: 2 }))]);
    expect([...view.snapshot().assignments.keys()]).to.deep.equal(["node-a"]);
  });

  it("emits no delta without a visible change", () => {
    const view = viewOf(put(OWN));
    view.subscribe(() => expect.fail("was told"));
    view.apply([put(OWN), put(FROM_MASTER), judge("node-a", "alive"), remove(FROM_MASTER)]);
    expect(view.snapshot().generation).to.equal(1);
  });

  it("notifies a subscriber until it unsubscribes", () => {
    const view = new FactView();
    const seen: number[] = [];
    const end = view.subscribe(({ generation }) => seen.push(generation));
    view.apply([put(OWN)]);
    end();
    view.apply([remove(OWN)]);
    expect(seen).to.deep.equal([1]);
  });

  it("rejects updates from a subscriber and remains usable", async () => {
    const view = new FactView();
    const end = view.subscribe(() => view.apply([]));
    expect(await collectUncaught(() => view.apply([put(OWN)]))).to.deep.equal([
      "a view subscriber must not modify the view",
    ]);
    end();
    view.apply([remove(OWN)]);
    expect(view.snapshot().inventory.registrations.size).to.equal(0);
  });

  it("delivers a delta to the other subscribers if one throws", async () => {
    const view = new FactView();
    const added: number[] = [];
    view.subscribe(() => expect.fail("broken"));
    view.subscribe(({ workloads }) => added.push(workloads.added.length));
    expect(await collectUncaught(() => view.apply([put(OWN)]))).to.deep.equal(["broken"]);
    expect(added).to.deep.equal([1]);
  });

  it("leaves earlier snapshots as they were", () => {
    const view = viewOf(put(OWN));
    const before = view.snapshot();
    view.apply([remove(OWN)]);
    expect([before.inventory.registrations.size, view.snapshot().inventory.registrations.size]).to.deep.equal([1, 0]);
  });
});

const OWNERS = ["node-a", "node-b", "master-1", "master-2"] as const;
const owner = fc.constantFrom(...OWNERS);
const version = fc.integer({ min: 1, max: 6 });
// An owner writes each version once, so derive all content from the version.
const aTask = fc.record({
  owner,
  version,
  id: fc.constantFrom("t1", "t2", "t3"),
  frameworkId: fc.constantFrom("F", "G"),
});
const anyFact: fc.Arbitrary<Fact> = fc.oneof(
  aTask.map(({ owner, version, id, frameworkId }) => {
    const observer = owner.startsWith("master") ? ("master" as const) : ("node" as const);
    const agent = { id: observer === "node" ? owner : OWNERS[version % 2 === 0 ? 0 : 1], addresses: [] };
    const framework = { id: frameworkId, name: "marathon" };
    const later = version < 3 ? {} : { at: 1_000_000 + version, ...(version === 5 && { state: "terminal" as const }) };
    return taskFact(owner, sampleTask({ id, framework, agent, observer, ...later }), version, 1000 + (version % 3));
  }),
  fc.record({ owner, version }).map(({ owner, version }) => {
    const agents = version % 2 === 0 ? [owner] : [];
    const claims = owner.startsWith("master") && version > 2 ? { masterSince: version, overlayEpoch: version - 2 } : {};
    return nodeFact(owner, { agents, ...claims }, version);
  }),
  fc.record({ owner, version, node: owner }).map(({ owner, version, node }) => assignmentFact(owner, node, version)),
  fc.record({ owner, version }).map(({ owner, version }) => statusFact(owner, "dcos", version)),
  fc.record({ owner, version }).map(({ owner, version }) => {
    return vipFact(owner, "app.marathon", `11.0.0.${version}`, 1000, version);
  }),
);
const factChange: fc.Arbitrary<FactChange> = fc.oneof(
  { weight: 5, arbitrary: anyFact.map(put) },
  { weight: 1, arbitrary: anyFact.map(remove) },
);
/** Returns the subject of a change. Later changes to a subject override earlier ones. */
function subjectOf(change: FactChange): string {
  if (change.type === "owner" || change.type === "host") return `${change.type} ${change.owner}`;
  if (change.type === "drain") return `drain ${change.drain.owner} ${change.drain.key}`;
  if (change.type === "probe") return `probe ${change.workload}`;
  return change.type === "put" ? `${change.fact.owner} ${factName(change.fact)}` : `${change.owner} ${change.name}`;
}
const verdict = fc.oneof(
  fc.record({ owner, alive: fc.boolean() }).map(({ owner, alive }) => judge(owner, alive ? "alive" : "unreachable")),
  fc
    .record({ owner, state: fc.constantFrom("serving", "host-only", "silent", undefined) })
    .map((result): FactChange => ({ type: "host", ...result })),
  fc
    .record({ key: fc.constantFrom("F/t1", "G/t2"), isReachable: fc.constantFrom(true, false, undefined) })
    .map(({ key, isReachable }): FactChange => ({ type: "probe", workload: key, isReachable })),
);

function contentOf(snapshot: Snapshot): unknown {
  return KINDS.map(({ table }) => [...snapshot[table]]);
}

/** Rebuilds the state from deltas and checks each one for consistency. */
function fold<T>(table: TrieMap<T>, { added, changed, removed }: Changes<T>): TrieMap<T> {
  let next = table;
  for (const { key, value } of added) {
    expect(next.has(key)).to.equal(false);
    next = next.with(key, value);
  }
  for (const { key, before, after } of changed) {
    expect(next.get(key)).to.equal(before);
    next = next.with(key, after);
  }
  for (const { key, value } of removed) {
    expect(next.get(key)).to.equal(value);
    next = next.without(key);
  }
  return next;
}

function foldDelta(snapshot: Snapshot, delta: ViewDelta): Snapshot {
  const tables = KINDS.map(({ table }) => table);
  const folded = tables.map((table) => [table, fold<unknown>(snapshot[table], delta[table])]);
  return { generation: delta.generation, ...Object.fromEntries(folded) };
}

describe("FactView with random updates", () => {
  it("is independent of order, batching and duplication", async () => {
    const runs = fc
      .record({
        former: fc.array(fc.oneof(factChange, verdict), { maxLength: 40 }),
        facts: fc.uniqueArray(factChange, { maxLength: 40, selector: subjectOf }),
        verdicts: fc.uniqueArray(verdict, { selector: subjectOf }),
      })
      .chain(({ former, facts, verdicts }) => {
        const all = [...facts, ...verdicts];
        const last = new Set(all.map(subjectOf));
        return fc.record({
          former: fc.constant(former.filter((change) => last.has(subjectOf(change)))),
          all: fc.constant(all),
          shuffled: fc.shuffledSubarray(all, { minLength: all.length }),
          again: fc.subarray(all),
          size: fc.integer({ min: 1, max: 10 }),
        });
      });
    await fc.assert(
      fc.property(runs, ({ former, all, shuffled, again, size }) => {
        const view = viewOf(...former);
        const whole = new FactView();
        whole.apply(all);
        for (let at = 0; at < shuffled.length; at += size) view.apply(shuffled.slice(at, at + size));
        view.apply(again);
        expect(contentOf(view.snapshot())).to.deep.equal(contentOf(whole.snapshot()));
      }),
      { numRuns: 800 },
    );
  });

  it("equals the sum of its deltas", async () => {
    const forgotten = owner.map((name) => judge(name, "forgotten"));
    const anyChange = fc.oneof({ weight: 6, arbitrary: factChange }, verdict, forgotten);
    await fc.assert(
      fc.property(fc.array(fc.array(anyChange, { maxLength: 5 }), { maxLength: 20 }), (batches) => {
        const view = new FactView();
        let folded = view.snapshot();
        view.subscribe((delta, snapshot) => {
          folded = foldDelta(folded, delta);
          expect(folded.generation).to.equal(snapshot.generation);
        });
        for (const batch of batches) view.apply(batch);
        expect(contentOf(folded)).to.deep.equal(contentOf(view.snapshot()));
      }),
      { numRuns: 300 },
    );
  });

  it("is empty again when every owner is forgotten", async () => {
    await fc.assert(
      fc.property(fc.array(fc.oneof(factChange, verdict), { maxLength: 40 }), (changes) => {
        const view = viewOf(...changes, ...OWNERS.map((name) => judge(name, "forgotten")));
        expect(contentOf(view.snapshot())).to.deep.equal(Array(KINDS.length).fill([]));
        view.apply([put(FROM_MASTER), put(assignmentFact("master-1", "node-a", 1))]);
        expect([view.snapshot().inventory.registrations.size, view.snapshot().assignments.size]).to.deep.equal([1, 1]);
      }),
    );
  });

  it("reads no other task when one of 10,000 changes", () => {
    const reads = new Set<string>();
    const watched = trackReads(reads);
    const tasks = Array.from({ length: 10_000 }, (_, index) => sampleTask({ id: `task.${index}` }));
    const view = viewOf(...tasks.map((task) => put(watched(taskFact("node-a", task)))));
    const deltas: ViewDelta[] = [];
    view.subscribe((delta) => deltas.push(delta));
    expect(reads.size).to.equal(10_000);
    reads.clear();
    const changed = taskFact("node-a", sampleTask({ id: "task.77", health: "unhealthy" }), 2);
    view.apply([put(watched(changed))]);
    expect([...reads]).to.deep.equal([changed.key]);
    expect(deltas.map((delta) => [delta.workloads.changed.length, delta.registrations.changed.length])).to.deep.equal([
      [1, 1],
    ]);
  });
});
