import { expect } from "chai";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import type { DockerEngine, EngineListener } from "../../../../../inventory/adapters/docker/engine.ts";
import { DockerSource } from "../../../../../inventory/adapters/docker/source.ts";
import { NetError } from "../../../../../lib/error.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { FakeOverlays } from "../../../../support/cluster/endpoints.ts";
import { RecordingSink } from "../../../../support/cluster/facts-sink.ts";
import { type FakeClock, fakeClock } from "../../../../support/fake-clock.ts";

const files = new FakeDisk().files();
const container = (id: string, StartedAt: string): ContainerInspection => ({
  Id: id,
  Name: id === "renamed" ? "/renamed-blue" : `/${id}`,
  State: { Status: "running", StartedAt },
  Config: { Labels: { "dcos.task": id, ...(id === "invalid" && { VIP_0: "no port" }) }, StopSignal: "SIGQUIT" },
  HostConfig: { NetworkMode: "bridge" },
  NetworkSettings: { Networks: { bridge: { IPAddress: "172.17.0.2" } } },
});

/** A scripted engine for event orderings that are hard to reproduce with Docker. */
class ScriptedEngine implements DockerEngine {
  readonly running = new Set<string>();
  /** Compose containers that have exited. */
  readonly exited = new Set<string>();
  readonly requested: string[] = [];
  listener: EngineListener | undefined;
  /** Inspections of these containers wait for the promise, as they do while Docker starts a container. */
  readonly blocked = new Map<string, Promise<void>>();
  closed = 0;
  broken = false;
  startedAt = "2026-01-01T00:00:00Z";
  /** Runs after the engine has built its list but before it returns. */
  whileListing = (): void => {};

  async list(): Promise<readonly string[]> {
    this.requested.push("list");
    this.#check("list");
    const ids = [...this.running];
    this.whileListing();
    return ids;
  }

  async listStopped(): Promise<readonly string[]> {
    return [...this.exited];
  }

  async inspect(id: string): Promise<ContainerInspection | undefined> {
    this.requested.push(`inspect ${id}`);
    this.#check("inspect");
    if (this.exited.has(id)) {
      const State = { Status: "exited", StartedAt: this.startedAt, ExitCode: 1 };
      return { ...container(id, ""), State, Config: { Labels: { "com.docker.compose.service": id } } };
    }
    const found = this.running.has(id) ? container(id, this.startedAt) : undefined;
    await this.blocked.get(id);
    return found;
  }

  async listen(listener: EngineListener): Promise<() => void> {
    this.requested.push("listen");
    this.#check("listen");
    this.listener = listener;
    return () => {
      this.closed += 1;
      this.listener = undefined;
    };
  }

  #check(tried: string): void {
    if (this.broken) throw new NetError("unavailable", { tried });
  }
}

describe("Docker source race conditions", () => {
  let engine = new ScriptedEngine();
  let sink = new RecordingSink();
  let clock: FakeClock = fakeClock();
  let overlays = new FakeOverlays();

  beforeEach(async () => {
    [engine, sink, clock] = [new ScriptedEngine(), new RecordingSink(), fakeClock()];
    overlays = new FakeOverlays({ "172.17.": "dcos" });
  });

  async function start(isInstalled = async () => true): Promise<() => Promise<void>> {
    const agent = { id: "node-a", addresses: ["10.0.0.1"] };
    const source = new DockerSource({ engine, isInstalled, agent, overlays, files, clock, random: () => 0.5 });
    source.start(sink);
    await clock.advance(20);
    return () => source.stop();
  }

  it("follows the installation and removal of Docker, and reports only a stopped Docker as a problem", async () => {
    let isInstalled = false;
    await start(async () => isInstalled);
    expect([sink.calls, sink.problems, engine.requested]).to.deep.equal([["replace"], [], []]);
    isInstalled = true;
    engine.running.add("web");
    await clock.advance(6000);
    engine.broken = true;
    engine.listener?.end();
    await clock.advance(6000);
    expect([sink.names(), sink.rest]).to.deep.equal([["web"], "cannot listen"]);
    isInstalled = false;
    await clock.advance(6000);
    expect([sink.names(), sink.rest]).to.deep.equal([[], undefined]);
  });

  it("keeps a Compose container until it is removed, and remembers a stop until its next run", async () => {
    engine.exited.add("job");
    const agent = { id: "node-a", addresses: ["10.0.0.1"] };
    const source = new DockerSource({ engine, agent, overlays, files, clock, random: () => 0.5 });
    source.start(sink);
    const readAfter = async (ms: number) => {
      await clock.advance(ms);
      return source.containers().map(({ State, wasStopped = false }) => [State.ExitCode, wasStopped]);
    };
    expect(await readAfter(20)).to.deep.equal([[1, false]]);
    engine.listener?.event({ id: "job", action: "stop" });
    expect(await readAfter(61_000)).to.deep.equal([[1, true]]);
    engine.startedAt = "2026-01-02T00:00:00Z";
    expect(await readAfter(61_000)).to.deep.equal([[1, false]]);
    expect(sink.names()).to.deep.equal([]);
    engine.exited.clear();
    engine.listener?.event({ id: "job", action: "destroy" });
    expect(await readAfter(20)).to.deep.equal([]);
    await source.stop();
  });

  it("clears the label problem of a container that was removed without an event", async () => {
    engine.running.add("invalid");
    await start();
    engine.listener?.end();
    await clock.advance(6000);
    expect(sink.rest).to.include("use the labels of container invalid");
    engine.running.delete("invalid");
    engine.listener?.end();
    await clock.advance(6000);
    expect(sink.rest).to.equal(undefined);
  });

  it("listens before it lists", async () => {
    await start();
    expect(engine.requested).to.deep.equal(["listen", "list"]);
  });

  it("detects containers that start or stop during a listing", async () => {
    engine.running.add("ends");
    engine.whileListing = () => {
      engine.whileListing = () => {};
      engine.running.delete("ends");
      engine.running.add("starts");
      engine.listener?.event({ id: "ends", action: "die" });
      engine.listener?.event({ id: "starts", action: "start" });
    };
    await start();
    await clock.advance(20);
    expect(sink.names()).to.deep.equal(["starts"]);
  });

  it("inspects only the container named in an event", async () => {
    for (const id of ["a", "b", "c"]) engine.running.add(id);
    await start();
    engine.requested.length = 0;
    engine.listener?.event({ id: "b", action: "rename" });
    engine.listener?.event({ id: "a", action: "exec_start: true" });
    await clock.advance(20);
    expect(engine.requested).to.deep.equal(["inspect b"]);
    expect(sink.calls).to.deep.equal(["replace"]);
  });

  it("detects a missed change within a minute", async () => {
    await start();
    engine.running.add("silent");
    await clock.advance(61_000);
    expect(sink.names()).to.deep.equal(["silent"]);
  });

  it("keeps tasks if the engine fails during a pass and relists after recovery", async () => {
    for (const id of ["a", "b"]) engine.running.add(id);
    await start();
    engine.broken = true;
    engine.listener?.event({ id: "a", action: "die" });
    await clock.advance(1000);
    expect(sink.names()).to.deep.equal(["a", "b"]);
    expect(sink.problems.slice(0, 1)).to.deep.equal(["cannot inspect"]);
    engine.broken = false;
    engine.running.delete("a");
    await clock.advance(6000);
    expect(sink.names()).to.deep.equal(["b"]);
    expect(engine.requested.slice(-3)).to.deep.equal(["listen", "list", "inspect b"]);
  });

  it("always relists after the event stream fails", async () => {
    await start();
    for (const id of ["known", "missed"]) engine.running.add(id);
    const { listener } = engine;
    listener?.event({ id: "known", action: "start" });
    listener?.end();
    await clock.advance(200);
    expect(sink.names()).to.deep.equal(["known", "missed"]);
  });

  it("reports a persistent problem once, and again if it recurs", async () => {
    await start();
    const breakFor = async (ms: number): Promise<void> => {
      engine.broken = true;
      engine.listener?.end(new NetError("unavailable", { tried: "listen" }));
      await clock.advance(ms);
      engine.broken = false;
      await clock.advance(6000);
    };
    await breakFor(60_000);
    expect(sink.problems).to.deep.equal(["cannot listen"]);
    await breakFor(60_000);
    expect(sink.problems).to.deep.equal(["cannot listen", "cannot listen"]);
  });

  it("clears the stopping state when a container restarts", async () => {
    engine.running.add("a");
    await start();
    engine.listener?.event({ id: "a", action: "kill", signal: "1" });
    await clock.advance(20);
    expect(sink.named("a")?.state).to.equal("running");
    engine.listener?.event({ id: "a", action: "kill", signal: "15" });
    await clock.advance(20);
    expect(sink.named("a")?.state).to.equal("killing");
    engine.listener?.event({ id: "a", action: "die" });
    engine.listener?.event({ id: "a", action: "start" });
    await clock.advance(20);
    expect(sink.named("a")?.state).to.equal("running");
  });

  it("drains on the container's own stop signal, even if a reload signal follows", async () => {
    engine.running.add("a");
    await start();
    for (const signal of ["3", "1"]) engine.listener?.event({ id: "a", action: "kill", signal });
    await clock.advance(20);
    expect([sink.named("a")?.state, [...sink.endpoints.keys()]]).to.deep.equal(["killing", ["a"]]);
  });

  it("keeps draining across a lost connection, unless the container has restarted meanwhile", async () => {
    engine.running.add("a");
    await start();
    engine.listener?.event({ id: "a", action: "kill", signal: "3" });
    await clock.advance(20);
    engine.listener?.end();
    await clock.advance(6000);
    expect(sink.named("a")?.state).to.equal("killing");
    engine.listener?.end();
    engine.startedAt = "2026-01-01T00:01:00Z";
    await clock.advance(6000);
    expect(sink.named("a")?.state).to.equal("running");
  });

  it("reports a container while the inspection of another one is blocked, and misses no later event", async () => {
    await start();
    const { promise, resolve } = Promise.withResolvers<void>();
    engine.blocked.set("slow", promise);
    for (const id of ["slow", "fast"]) {
      engine.running.add(id);
      engine.listener?.event({ id, action: "start" });
    }
    await clock.advance(0);
    expect([...sink.endpoints.keys()]).to.deep.equal(["fast"]);
    engine.running.delete("slow");
    engine.listener?.event({ id: "slow", action: "die" });
    resolve();
    await clock.advance(20);
    expect([sink.names(), [...sink.endpoints.keys()]]).to.deep.equal([["fast"], ["fast"]]);
  });

  it("publishes the names of a container with an invalid label", async () => {
    engine.running.add("invalid");
    await start();
    expect([sink.names(), [...sink.endpoints.keys()]]).to.deep.equal([[], ["invalid"]]);
  });

  it("reports the name of a task's container on another network, if the task has another name", async () => {
    overlays = new FakeOverlays();
    engine.running.add("a").add("renamed");
    await start();
    expect([...sink.endpoints.values()].map(({ name, networks }) => [name, networks])).to.deep.equal([
      ["renamed-blue", []],
    ]);
  });

  it("follows the node's subnets without querying the engine", async () => {
    overlays.set({});
    engine.running.add("a");
    await start();
    engine.requested.length = 0;
    expect(sink.endpoints.size).to.equal(0);
    overlays.set({ "172.17.": "red" });
    expect(sink.endpoints.get("a")?.networks[0]?.overlay).to.equal("red");
    overlays.set({});
    expect([sink.endpoints.size, engine.requested]).to.deep.equal([0, []]);
  });

  it("disconnects when stopped", async () => {
    const stop = await start();
    await stop();
    expect([engine.closed, clock.pending()]).to.deep.equal([1, 0]);
  });
});
