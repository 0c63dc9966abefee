import { expect } from "chai";
import * as fc from "fast-check";
import type { NodeFacts } from "../../../../cluster/view/node-facts.ts";
import { changesFromGossip, type GossipedValue } from "../../../../facts/gossiped.ts";
import { Publisher } from "../../../../facts/publisher.ts";
import { FactView } from "../../../../facts/view.ts";
import type { Source, SourceAuthority, SourceSink, TaskEnd } from "../../../../inventory/adapters/source.ts";
import { type TaskAuthority, TaskSources } from "../../../../inventory/local/sources.ts";
import { keyOfTask, type Task, taskKey, taskRef } from "../../../../inventory/task.ts";
import type { Log } from "../../../../lib/log.ts";
import { nodeFact, sampleTask } from "../../../support/cluster/facts.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";

/** The actual state of the cluster: the latest state of each task on each Mesos agent. */
type TaskSet = ReadonlyMap<string, Task>;

const keyed = (tasks: readonly Task[]): TaskSet => new Map(tasks.map((task) => [keyOfTask(task), task]));

/** A Mesos agent or master source whose updates are delayed. */
class Observer implements Source {
  readonly name = "observer";
  /** If set, the source receives no updates. */
  isBroken = false;
  /** If set, the source receives updates without delay. */
  isPrompt = false;
  readonly #observer: "node" | "master";
  readonly #agent: string;
  #sink: SourceSink | undefined;
  #reported: TaskSet | undefined;
  #since: number | undefined;
  #moment = 0;
  #ended = new Set<string>();

  constructor(observer: "node" | "master", agent: string) {
    this.#observer = observer;
    this.#agent = agent;
    if (observer === "node")
      Object.assign(this, { isCurrent: () => !this.isBroken, hasEnded: (key: string) => this.#ended.has(key) });
  }

  authority(): SourceAuthority {
    if (this.#observer === "master") return { masterSince: this.#since, isStreaming: this.hasAgent() };
    return { agents: this.#reported === undefined ? [] : [this.#agent] };
  }

  start(sink: SourceSink): void {
    this.#sink = sink;
  }

  async stop(): Promise<void> {}

  hasAgent(): boolean {
    return this.#observer === "master" && !this.isBroken && this.isPrompt;
  }

  sees(agent: string): boolean {
    return this.#observer === "master" || this.#agent === agent;
  }

  /** Delivers an earlier state of the cluster, as a poll result or as events. */
  take(actual: TaskSet, moment: number, ends: Iterable<Required<TaskEnd>>): void {
    const seen = [...actual.values()].filter(({ agent }) => this.sees(agent.id));
    const tasks = keyed(seen.map((task) => ({ ...task, observer: this.#observer })));
    const before = this.#reported;
    this.#ended = new Set([...ends].filter(({ at }) => at <= moment).map(taskKey));
    this.#reported = tasks;
    if (this.#observer === "master") this.#since ??= moment / 1000;
    if (before === undefined) this.#sink?.replace([...tasks.values()]);
    else {
      // A poll reveals only which tasks are missing, whereas events report every task end.
      const removed: TaskEnd[] =
        this.#observer === "master"
          ? [...ends].filter(({ at }) => at > this.#moment && at <= moment)
          : [...before].flatMap(([key, task]) => (tasks.has(key) ? [] : { ...taskRef(task), at: moment }));
      const put = [...tasks].flatMap(([key, task]) => (Bun.deepEquals(before.get(key), task) ? [] : task));
      if (put.length + removed.length > 0) this.#sink?.change({ put, removed });
    }
    this.#moment = moment;
    if (this.#observer === "node") this.#sink?.confirmComplete?.(moment);
  }
}

interface Node {
  readonly id: string;
  readonly view: FactView;
  readonly member: NodeFacts;
  readonly sources: TaskSources;
  readonly observers: readonly Observer[];
  /** Ordered writes in flight to each peer. */
  readonly writes: (readonly GossipedValue[])[];
  readonly taken: Map<string, number>;
}

const refuse = (error: Error): never => {
  throw error;
};
const SILENT: Log = { debug() {}, info() {}, warn: expect.fail, error: expect.fail };
const agentOf = (index: number) => ({ id: `S${index}`, addresses: [`10.0.0.${index + 1}`] });

function startNode(clock: FakeClock, index: number, kinds: Kinds, expectsNewNodes = false): Node {
  const id = `node-${index}`;
  const view = new FactView();
  const writes: (readonly GossipedValue[])[] = [];
  const publisher = new Publisher({
    owner: id,
    now: () => clock.now(),
    write: (values) => {
      writes.push(values);
      view.apply(changesFromGossip(id, values, refuse));
    },
  });
  const { id: agent, addresses } = agentOf(index);
  const observers = kinds.map((kind) => new Observer(kind, agent));
  const claim = (authority: TaskAuthority): void => {
    const { body } = nodeFact(id, authority);
    publisher.put({ kind: "node", key: id, body: { ...body, addresses } });
    publisher.flush();
  };
  const member = { id, view, publisher, withdrawStale: () => {} };
  const sources = new TaskSources({ sources: observers, member, clock, log: SILENT, claim, expectsNewNodes });
  sources.start();
  return { id, view, member, sources, observers, writes, taken: new Map() };
}

/** Delivers a limited number of pending writes from one node to another. */
function deliver(from: Node, to: Node, maxCount = Number.POSITIVE_INFINITY): void {
  const at = to.taken.get(from.id) ?? 0;
  const next = from.writes.slice(at, at + maxCount);
  for (const values of next) to.view.apply(changesFromGossip(from.id, values, refuse));
  to.taken.set(from.id, at + next.length);
}

type Kinds = readonly ("node" | "master")[];
const kindsOf = fc.constantFrom<Kinds[]>(["node"], ["master"], ["node", "master"], ["master", "node"], []);
const one = fc.nat(1000);
const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ do: fc.constant("change" as const), task: fc.nat(5), ends: fc.boolean() }) },
  { weight: 6, arbitrary: fc.record({ do: fc.constant("observe" as const), observer: one, age: fc.nat(3) }) },
  {
    weight: 12,
    arbitrary: fc.record({ do: fc.constant("deliver" as const), from: one, to: one, maxCount: fc.nat(4) }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("wait" as const), ms: fc.nat(70_000) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("reach" as const), node: one, isBack: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("break" as const), observer: one, isMended: fc.boolean() }) },
);
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

/** A cluster with the given observers on each node. The test controls every delivery. */
class World {
  readonly #clock = fakeClock();
  readonly #nodes: readonly Node[];
  #actual: TaskSet = new Map();
  readonly #past: { readonly actual: TaskSet; readonly moment: number }[] = [];
  /** The last state that each observer saw. An observer never goes back in time. */
  readonly #seen = new Map<Observer, number>();
  readonly #lost = new Set<string>();
  readonly #ends: Required<TaskEnd>[] = [];

  constructor(kinds: readonly Kinds[]) {
    this.#nodes = kinds.map((each, index) => startNode(this.#clock, index, each));
    this.#remember();
    for (const { id, view } of this.#nodes)
      view.subscribe(({ registrations: tasks }) => this.#check(id, tasks.removed));
    for (const observer of this.#observers) this.#observe(observer, 0);
  }

  async take(step: Step): Promise<void> {
    await this.#clock.advance(step.do === "wait" ? step.ms : 1);
    if (step.do === "change") this.#change(step.task, step.ends);
    else if (step.do === "reach") this.#reach(this.#pick(this.#nodes, step.node)?.id ?? "", step.isBack);
    else if (step.do === "observe") this.#observe(this.#pick(this.#observers, step.observer), step.age);
    else if (step.do === "deliver") this.#deliver(step.from, step.to, step.maxCount);
    else if (step.do === "break") this.#break(this.#pick(this.#observers, step.observer), step.isMended);
  }

  /** Reconnects all nodes and delivers all updates, including the responses to late ones. */
  async settle(): Promise<void> {
    for (const id of this.#lost) this.#reach(id, true);
    for (let round = 0; round < 4; round++) {
      await this.#clock.advance(31_000);
      this.#remember();
      for (const observer of this.#observers) {
        this.#observe(observer, 0);
        observer.isPrompt = true;
      }
      for (const from of this.#nodes.keys()) for (const to of this.#nodes.keys()) this.#deliver(from, to);
    }
  }

  /** Returns the running tasks that at least one observer can see. */
  expected(): string[] {
    return this.#linesOf(this.#actual.values());
  }

  /** Returns each node's view of the tasks on observed agents. */
  shown(): string[][] {
    return this.#nodes.map(({ view }) =>
      this.#linesOf(
        view
          .snapshot()
          .inventory.registrations.values()
          .map(({ body }) => body),
      ),
    );
  }

  /** Finds leftover facts about ended tasks, unless an observer has missed the end. */
  leftovers(): unknown[] {
    if (this.#observers.some(({ isBroken }) => isBroken)) return [];
    return this.#nodes.flatMap(({ view }) => this.#ends.flatMap((end) => [...view.taskReports(taskKey(end))]));
  }

  async stop(): Promise<void> {
    for (const { sources } of this.#nodes) await sources.stop();
  }

  get #observers(): Observer[] {
    return this.#nodes.flatMap(({ observers }) => observers);
  }

  #pick<T>(list: readonly T[], number: number): T | undefined {
    return list[number % Math.max(1, list.length)];
  }

  #linesOf(tasks: Iterable<Task>): string[] {
    const working = this.#observers.filter(({ isBroken }) => !isBroken);
    const seen = [...tasks].filter(({ agent }) => working.some((observer) => observer.sees(agent.id)));
    return seen.map(({ id, health, at }) => `${id} ${health} ${at}`).sort();
  }

  #break(observer: Observer | undefined, isRepaired: boolean): void {
    if (observer !== undefined) observer.isBroken = !isRepaired;
  }

  #check(node: string, removed: readonly { readonly key: string }[]): void {
    if (this.#lost.size > 0) return;
    for (const { key } of removed) expect(this.#actual.has(key), `${key} runs, and ${node} drops it`).to.equal(false);
  }

  /** Starts a task, changes it, or ends it. */
  #change(number: number, ends: boolean): void {
    const name = `t${number}`;
    const at = this.#clock.now() * 1000;
    const before = this.#actual.values().find((task) => task.name === name);
    const health = before?.health === "healthy" ? "unhealthy" : "healthy";
    const agent = agentOf(number % this.#nodes.length);
    const after = sampleTask({ id: before?.id ?? `${name}.${at}`, name, agent, health, at });
    const others = [...this.#actual.values()].filter((task) => task !== before);
    const isEnd = before !== undefined && ends;
    if (isEnd) this.#ends.push({ ...taskRef(before), at });
    this.#actual = keyed(isEnd ? others : [...others, after]);
    this.#remember();
  }

  #remember(): void {
    this.#past.push({ actual: this.#actual, moment: this.#clock.now() * 1000 });
  }

  #observe(observer: Observer | undefined, age: number): void {
    if (observer === undefined || observer.isBroken) return;
    const index = Math.max(this.#seen.get(observer) ?? 0, this.#past.length - 1 - age);
    this.#seen.set(observer, index);
    const state = this.#past[index];
    if (state !== undefined) observer.take(state.actual, state.moment, this.#ends);
  }

  #deliver(from: number, to: number, maxCount?: number): void {
    const [sender, reader] = [this.#pick(this.#nodes, from), this.#pick(this.#nodes, to)];
    if (sender !== undefined && reader !== undefined && sender !== reader) deliver(sender, reader, maxCount);
  }

  #reach(owner: string, isBack: boolean): void {
    if (!isBack) this.#lost.add(owner);
    const liveness = isBack ? "alive" : "unreachable";
    for (const { id, view } of this.#nodes) if (id !== owner) view.apply([{ type: "owner", owner, liveness }]);
    if (isBack) this.#lost.delete(owner);
  }
}

async function expectConvergence(nodes: readonly Kinds[], steps: readonly Step[]): Promise<void> {
  const world = new World(nodes);
  for (const each of steps) await world.take(each);
  await world.settle();
  for (const shown of world.shown()) expect(shown).to.deep.equal(world.expected());
  expect(world.leftovers()).to.deep.equal([]);
  await world.stop();
}

describe("task updates from multiple sources", () => {
  it("converge on the latest state in any delivery order, without losing a running task", async () => {
    const kinds = fc.array(kindsOf, { minLength: 1, maxLength: 4 });
    await fc.assert(fc.property(kinds, fc.array(step, { maxLength: 60, size: "max" }), expectConvergence), {
      numRuns: 150,
    });
  });

  it("drop the stale task of a broken source after its end has been forgotten", async () => {
    await expectConvergence(
      [[], ["node"], ["node", "master"]],
      [
        { do: "change", task: 1, ends: false },
        { do: "observe", observer: 0, age: 0 },
        { do: "change", task: 1, ends: true },
        { do: "break", observer: 0, isMended: false },
        { do: "observe", observer: 2, age: 0 },
        // The master's node forgets the end before the stale report arrives, so it publishes no end marker.
        { do: "wait", ms: 31_000 },
      ],
    );
  });

  it("stay ended if their host joins with an older list during a migration", async () => {
    const clock = fakeClock();
    const master = startNode(clock, 0, ["master"], true);
    const [joining, third] = [startNode(clock, 1, ["node"], true), startNode(clock, 2, [], true)];
    const task = sampleTask({ id: "web.1", agent: agentOf(1), at: 1000 });
    const listReports = () => [...third.view.taskReports(keyOfTask(task))];
    for (const node of [master, joining]) node.observers[0]?.take(keyed([task]), 2000, []);
    deliver(master, third);
    expect(third.view.snapshot().inventory.registrations.size).to.equal(1);
    master.observers[0]?.take(keyed([]), 4000, [{ ...taskRef(task), at: 3000 }]);
    deliver(master, third);
    deliver(joining, third);
    expect(third.view.snapshot().inventory.registrations.size).to.equal(0);

    joining.observers[0]?.take(keyed([]), 5000, []);
    await clock.advance(20_000);
    for (const node of [master, joining]) deliver(node, third);
    expect(listReports()).to.deep.equal([]);
  });

  it("report two nodes that poll the same Mesos agent", async () => {
    const clock = fakeClock();
    const { view, member, sources: unused } = startNode(clock, 0, []);
    await unused.stop();
    const own = new Observer("node", "S0");
    const sources = new TaskSources({ sources: [own], member, clock, log: { ...SILENT, warn() {} }, claim() {} });
    sources.start();
    own.take(keyed([]), 1, []);
    view.apply(["node-0", "node-1"].map((id) => ({ type: "put", fact: nodeFact(id, { agents: ["S0"] }) })));
    await clock.advance(4000);
    expect(sources.reports()[0]?.problem).to.include("node-0 and node-1");
    view.apply([{ type: "put", fact: nodeFact("node-1", { agents: ["S1"] }) }]);
    await clock.advance(4000);
    expect(sources.reports()[0]?.problem).to.equal(undefined);
    await sources.stop();
  });

  it("do not end a task whose executor reports an earlier timestamp", () => {
    const clock = fakeClock();
    const { view, observers, sources } = startNode(clock, 0, ["node", "master"]);
    const [own, master] = observers;
    const nothing = keyed([]);
    for (const observer of observers) observer.take(nothing, 11_000_000, []);
    // The task starts at 12.51 s, and its executor truncates timestamps to whole seconds.
    const task = keyed([sampleTask({ agent: agentOf(0), at: 12_000_000 })]);
    master?.take(task, 12_520_000, []);
    expect(view.snapshot().inventory.registrations.size).to.equal(1);
    own?.take(nothing, 12_500_000, []);
    own?.take(task, 12_540_000, []);
    expect(view.snapshot().inventory.registrations.size, "once its agent has it").to.equal(1);
    void sources.stop();
  });

  it("stay published across a source restart until the sources deliver full task lists", async () => {
    const clock = fakeClock();
    const { view, sources, member } = startNode(clock, 0, ["node"]);
    const report = (observer: Observer, ids: readonly string[], moment: number): void => {
      observer.take(keyed(ids.map((id) => sampleTask({ id, agent: agentOf(0), at: 1 }))), moment, []);
    };
    const [first, second] = [new Observer("node", "S0"), new Observer("node", "S0")];
    await sources.stop();
    const begin = (observer: Observer): TaskSources => {
      const options = { sources: [observer], member, clock, log: SILENT, claim: () => {} };
      const restarted = new TaskSources(options);
      restarted.start();
      return restarted;
    };
    const names = (): string[] =>
      [...view.snapshot().inventory.registrations.values()].map(({ body }) => body.id).sort();
    const before = begin(first);
    report(first, ["a", "b"], 2);
    await before.stop();
    const after = begin(second);
    expect(names()).to.deep.equal(["a", "b"]);
    report(second, ["b", "c"], 3);
    expect(names()).to.deep.equal(["b", "c"]);
    await after.stop();
  });

  it("are published in batches and declared complete after the last batch", async () => {
    const clock = fakeClock();
    const { view, observers, sources } = startNode(clock, 0, ["node"]);
    const [own] = observers;
    const some = (from: number, to: number): TaskSet => {
      const numbers = Array.from({ length: to - from }, (_, index) => from + index);
      return keyed(numbers.map((number) => sampleTask({ id: `t.${number}`, agent: agentOf(0), at: 1 })));
    };
    const shown: string[] = [];
    const state = (): string => {
      const { workloads, nodes } = view.snapshot();
      return `${workloads.size} of ${[...nodes.values()].flatMap(({ fact }) => fact.body.authority.agents)}`;
    };
    // Simulate DNS and virtual IP updates that use a full time slice per batch.
    const unsubscribe = view.subscribe(() => clock.spend(10));
    const turns = async (): Promise<string[]> => {
      shown.push(state());
      for (let turn = 0; turn < 10; turn++) {
        await clock.advance(0);
        if (state() !== shown.at(-1)) shown.push(state());
      }
      return shown.splice(0);
    };
    own?.take(some(0, 80), 2, []);
    expect(await turns()).to.deep.equal(["32 of ", "64 of ", "80 of ", "80 of S0"]);
    own?.take(some(40, 120), 3, []);
    expect(await turns(), "new ones first").to.deep.equal(["112 of S0", "120 of S0", "88 of S0", "80 of S0"]);
    unsubscribe();
    await sources.stop();
    expect(clock.pending()).to.equal(0);
  });
});
