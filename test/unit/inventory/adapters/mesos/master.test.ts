import { expect } from "chai";
import { createMesosClient } from "../../../../../inventory/adapters/mesos/http.ts";
import { createRedirectLeaderFinder, type LeaderFinder } from "../../../../../inventory/adapters/mesos/leader.ts";
import { MesosMasterSource } from "../../../../../inventory/adapters/mesos/master.ts";
import { type Clock, systemClock } from "../../../../../lib/clock.ts";
import { Collector, countingHttp } from "../../../../fake-mesos/collector.ts";
import { containerStatus } from "../../../../fake-mesos/json.ts";
import { listedMasters } from "../../../../fake-mesos/listed-masters.ts";
import { FakeMaster, type MasterOptions } from "../../../../fake-mesos/master.ts";
import { encodeRecord } from "../../../../fake-mesos/record.ts";
import { settled } from "../../../../fake-mesos/replay.ts";
import type { MasterState } from "../../../../fake-mesos/state.ts";
import { type FakeClock, fakeClock } from "../../../../support/fake-clock.ts";
import { until } from "../../../../support/wait.ts";

const A = { id: "A", hostname: "10.0.0.9" };
const B = { id: "B", hostname: "10.0.0.10" };

function runningTask(state: MasterState, id: string, agent: string, address: string, framework = "F"): unknown[] {
  const more = { container_status: containerStatus([address], "dcos") };
  return [
    ...state.launch({ id, framework, agent }),
    ...state.update({ task: id, framework, state: "TASK_RUNNING", more }),
  ];
}

/** Task `a` on agent A, `b` on agent B. */
function populate({ state }: FakeMaster): void {
  for (const agent of [A, B]) state.addAgent(agent);
  state.addFramework({ id: "F", name: "marathon" });
  runningTask(state, "a", "A", "9.0.1.2");
  runningTask(state, "b", "B", "9.0.2.2");
}

describe("MesosMasterSource", () => {
  const opened: { stop(): Promise<void> }[] = [];
  let clock: FakeClock;
  const http = countingHttp(createMesosClient());

  beforeEach(() => {
    clock = fakeClock();
  });
  afterEach(async () => {
    for (const item of opened.splice(0).reverse()) await item.stop();
  });

  const master = (options: MasterOptions = {}): FakeMaster => {
    const started = new FakeMaster(options);
    opened.push(started);
    return started;
  };
  const follow = (leader: LeaderFinder, options: { resolve?: (name: string) => Promise<string[]> } = {}) => {
    const sink = new Collector();
    const source = new MesosMasterSource({
      caller: { http, clock, authorization: () => "token=t" },
      leader,
      resolve: async () => [],
      random: () => 0,
      limits: { recordBytes: 1_000_000 },
      ...options,
    });
    opened.push(source);
    source.start(sink);
    return { source, sink };
  };
  /** Advances through retry delays until the condition holds. */
  const passUntil = async (condition: () => boolean, what: string): Promise<void> => {
    await until(() => {
      if (http.waiting() === 0) clock.advance(200);
      return condition();
    }, what);
  };

  it("reports a large cluster in batches and yields between them", async () => {
    const leader = master();
    populate(leader);
    for (let number = 0; number < 1000; number++) runningTask(leader.state, `many-${number}`, "A", "9.0.1.3");
    let [time, pauses] = [0, 0];
    // Each clock read advances time by a millisecond.
    const slow: Clock = {
      now: systemClock.now,
      monotonic: () => ++time,
      schedule(delayMs, action) {
        if (delayMs === 0) pauses += 1;
        return systemClock.schedule(delayMs, action);
      },
    };
    const sink = new Collector();
    const caller = { http, clock: slow };
    const finder = listedMasters([leader.url]);
    const source = new MesosMasterSource({ caller, leader: finder, resolve: async () => [], random: () => 0 });
    opened.push(source);
    source.start(sink);
    await until(() => sink.replaced === 1, "the whole set");
    expect(sink.tasks.size).to.equal(1002);
    expect(sink.deltas.length).to.be.greaterThan(20);
    expect(Math.max(...sink.deltas.map(({ put }) => put.length))).to.be.at.most(50);
    expect(pauses).to.be.greaterThan(20);
    expect(source.authority().masterSince, "only now it is complete").to.be.a("number");
  });

  it("tracks task updates, including address changes", async () => {
    const leader = master({ authorization: "token=t" });
    populate(leader);
    const { sink } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    const more = { container_status: containerStatus(["9.0.1.77"], "dcos") };
    leader.emit(leader.state.update({ task: "a", framework: "F", state: "TASK_RUNNING", more }));
    await until(() => sink.task("a")?.addresses[0]?.address === "9.0.1.77", "the new address");
    leader.emit(leader.state.removeAgent("B"));
    await until(() => sink.ids().length === 1, "the removal");
    expect(sink.deltas).to.have.length(2);
  });

  it("distinguishes equal task IDs in two frameworks", async () => {
    const leader = master();
    populate(leader);
    const { sink } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    leader.emit(leader.state.addFramework({ id: "G", name: "metronome" }));
    leader.emit(runningTask(leader.state, "a", "A", "9.0.1.9", "G") as never);
    await until(() => sink.ids().length === 3, "the second task");
    leader.emit(leader.state.removeFramework("G"));
    await until(() => sink.ids().length === 2, "its end");
    expect(sink.task("a")?.framework).to.deep.equal({ id: "F", name: "marathon" });
  });

  it("finds the leader by redirect from any listed master, and by /redirect", async () => {
    const leader = master();
    populate(leader);
    const follower = master({ role: { follows: leader.url } });
    const direct = follow(listedMasters([follower.url]));
    await until(() => direct.sink.ids().length === 2, "the tasks by redirect of the call");
    const caller = { http: createMesosClient(), clock };
    const tracked = follow(createRedirectLeaderFinder(() => [follower.url], caller));
    await until(() => tracked.sink.ids().length === 2, "the tasks by /redirect");
    expect(leader.subscriptions).to.equal(2);
  });

  it("tries other masters while one is down, electing or recovering, and reports each error", async () => {
    const gone = master();
    const electing = master({ role: "electing" });
    const recovering = master({ role: "recovering" });
    const leader = master();
    populate(leader);
    await gone.stop();
    const { sink, source } = follow(listedMasters([gone, electing, recovering, leader].map(({ url }) => url)));
    await passUntil(() => sink.ids().length === 2, "the tasks");
    expect(source.status().failures).to.equal(3);
    const output = sink.problems.map(({ message }) => message);
    expect(output[1]).to.include("No leader elected");
    expect(output[2]).to.include("Master has not finished recovery");
  });

  it("waits for an elected master that still redirects to the previous leader", async () => {
    const [previous, elected] = [master(), master()];
    for (const each of [previous, elected]) populate(each);
    elected.role = { follows: previous.url };
    let [leader, announce] = [previous, (): void => {}];
    const watch = (changed: () => void): void => {
      announce = changed;
    };
    const { sink, source } = follow({ find: async () => leader.url, watch, stop: async () => {} });
    await until(() => sink.ids().length === 2, "the snapshot");
    leader = elected;
    announce();
    await passUntil(() => source.status().failures >= 3, "three attempts");
    elected.role = "leading";
    const since = clock.monotonic();
    await passUntil(() => elected.subscriptions === 1, "the subscription");
    expect(clock.monotonic() - since).to.be.below(1000);
    expect(previous.subscriptions).to.equal(1);
  });

  it("neither loses nor flaps a task when another master takes over", async () => {
    const [first, second] = [master(), master()];
    populate(first);
    second.role = { follows: first.url };
    const { sink, source } = follow(listedMasters([first.url, second.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    const [a, b] = [first.state.tasksOf("A"), first.state.tasksOf("B")];
    second.state = first.state.successor();
    second.role = "leading";
    await first.stop();
    await passUntil(() => source.status().unconfirmed === 2, "the new snapshot");
    second.emit(second.state.reregister(A, a));
    await until(() => source.status().unconfirmed === 1, "the first agent");
    second.emit(second.state.reregister(B, b));
    await until(() => source.status().unconfirmed === 0, "the second agent");
    expect(sink.ids()).to.deep.equal(["a", "b"]);
    expect(sink.deltas).to.deep.equal([]);
    expect(sink.replaced).to.equal(1);
  });

  it("removes a task promptly if its agent reregisters without it", async () => {
    const leader = master();
    populate(leader);
    const { sink, source } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    leader.state = leader.state.successor();
    leader.endStreams();
    await passUntil(() => source.status().unconfirmed === 2, "the new snapshot");
    leader.emit(leader.state.reregister(A, []));
    await passUntil(() => sink.ids().length === 1, "the removal");
    expect(sink.removals()).to.deep.equal(["a"]);
  });

  it("keeps a task's address if the new master lists only a hostname and adds the agent first", async () => {
    const leader = master();
    const agent = { id: "A", hostname: "agent.invalid", pidAddress: "10.0.0.9" };
    leader.state.addAgent(agent);
    leader.state.addFramework({ id: "F", name: "marathon" });
    runningTask(leader.state, "a", "A", "9.0.1.2");
    const { sink, source } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 1, "the snapshot");
    const running = leader.state.tasksOf("A");
    leader.state = leader.state.successor();
    leader.endStreams();
    await passUntil(() => source.status().unconfirmed === 1, "the new snapshot");
    expect(source.authority().masterSince).to.be.lessThan(source.status().since ?? 0);
    const [task = {}, agentAdded = {}] = leader.state.reregister(agent, running);
    leader.emit([agentAdded]);
    await Bun.sleep(20);
    leader.emit([task]);
    await until(() => source.status().unconfirmed === 0, "the task");
    await clock.advance(5000);
    expect(sink.removals()).to.deep.equal([]);
    expect(sink.task("a")?.agent.addresses).to.deep.equal(["10.0.0.9"]);
  });

  it("removes tasks after the grace period if their agent does not reregister", async () => {
    const leader = master();
    populate(leader);
    const { sink, source } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    const tasks = leader.state.tasksOf("A");
    leader.state = leader.state.successor();
    leader.endStreams();
    await passUntil(() => source.status().unconfirmed === 2, "the new snapshot");
    leader.emit(leader.state.reregister(A, tasks));
    await until(() => source.status().unconfirmed === 1, "the agent's return");
    for (let passed = 0; passed < 600_000; passed += 15_000) {
      const seen = source.status().events;
      leader.emit([{ type: "HEARTBEAT" }]);
      await until(() => source.status().events > seen, "the heartbeat");
      expect(sink.ids()).to.deep.equal(["a", "b"]);
      await clock.advance(15_000);
    }
    await until(() => sink.ids().length === 1, "the end of patience");
    expect(sink.removals()).to.deep.equal(["b"]);
  });

  it("applies changes missed during a disconnect as one delta", async () => {
    const leader = master();
    populate(leader);
    const { sink } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    leader.endStreams();
    leader.state.update({ task: "a", framework: "F", state: "TASK_FINISHED" });
    runningTask(leader.state, "c", "A", "9.0.1.3");
    await passUntil(() => sink.ids().includes("c"), "the new snapshot");
    expect(sink.ids()).to.deep.equal(["b", "c"]);
    expect(sink.deltas).to.have.length(1);
  });

  it("resubscribes only after the heartbeat timeout", async () => {
    const leader = master({ heartbeatMs: 10_000 });
    leader.beating = false;
    populate(leader);
    const { sink, source } = follow(listedMasters([leader.url]));
    await until(() => source.status().events === 2, "the first heartbeat");
    await clock.advance(29_900);
    await settled();
    expect(leader.subscriptions).to.equal(1);
    await passUntil(() => leader.subscriptions === 2, "another subscription");
    expect(sink.problems[0]?.message).to.include("no events for 30000 ms");
    expect(sink.ids()).to.deep.equal(["a", "b"]);
  });

  for (const [name, bytes, output] of [
    ["a length that is none", new TextEncoder().encode("nonsense\n"), "where a length was expected"],
    ["a record beyond the limit", new TextEncoder().encode("99999999999\n"), "more than 1000000 bytes"],
    ["a record that isn't JSON", encodeRecord(new TextEncoder().encode("{")), "JSON"],
  ] as const) {
    it(`keeps its tasks and resubscribes after ${name}`, async () => {
      const leader = master();
      populate(leader);
      const { sink } = follow(listedMasters([leader.url]));
      await until(() => sink.ids().length === 2, "the snapshot");
      leader.emitRaw(bytes);
      await passUntil(() => leader.subscriptions === 2, "another subscription");
      expect(sink.problems[0]?.message).to.include(output);
      expect(sink.ids()).to.deep.equal(["a", "b"]);
      expect(sink.removals()).to.deep.equal([]);
    });
  }

  it("uses the PID address if the hostname does not resolve", async () => {
    const leader = master();
    leader.state.addAgent({ id: "A", hostname: "agent.invalid", pidAddress: "10.0.0.9" });
    leader.state.addAgent({ id: "B", hostname: "agent.example", pidAddress: "10.0.0.10" });
    leader.state.addFramework({ id: "F", name: "marathon" });
    runningTask(leader.state, "a", "A", "9.0.1.2");
    runningTask(leader.state, "b", "B", "9.0.2.2");
    const resolve = async (name: string): Promise<string[]> => {
      if (name === "agent.invalid") throw new Error("ENOTFOUND");
      return ["2001:db8::1", "10.0.0.10", "192.0.2.1"];
    };
    const { sink } = follow(listedMasters([leader.url]), { resolve });
    await until(() => sink.ids().length === 2, "both tasks");
    expect(sink.task("a")?.agent.addresses).to.deep.equal(["10.0.0.9"]);
    await until(() => sink.task("b")?.agent.addresses.length === 3, "the other addresses");
    expect(sink.task("b")?.agent.addresses).to.deep.equal(["10.0.0.10", "192.0.2.1", "2001:db8::1"]);
    expect(sink.problems).to.deep.equal([]);
  });

  it("skips and reports a task that exceeds the fact limits", async () => {
    const leader = master();
    populate(leader);
    const { sink } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    leader.emit(leader.state.launch({ id: "bad\u0000id", framework: "F", agent: "A" }));
    await until(() => sink.problems.length === 1, "the problem");
    expect(sink.problems[0]?.message).to.include("bad\u0000id");
    expect(sink.ids()).to.deep.equal(["a", "b"]);
  });

  it("reports nothing after stopping", async () => {
    const leader = master();
    populate(leader);
    const { sink, source } = follow(listedMasters([leader.url]));
    await until(() => sink.ids().length === 2, "the snapshot");
    await source.stop();
    await until(() => leader.subscribers === 0, "the end of the subscription");
    expect(clock.pending()).to.equal(0);
    expect(sink.problems).to.deep.equal([]);
  });
});
