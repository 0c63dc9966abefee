import { PassThrough } from "node:stream";
import { expect } from "chai";
import { LocalFacts } from "../../cluster/view/local-facts.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import type { NodeState } from "../../gossip/state.ts";
import { MesosAgentSource } from "../../inventory/adapters/mesos/agent.ts";
import { MesosMasterSource } from "../../inventory/adapters/mesos/master.ts";
import { TaskSources } from "../../inventory/local/sources.ts";
import type { HttpSend } from "../../lib/clients/http.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { nodeFact } from "../support/cluster/facts.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { FakeAgent } from "./agent.ts";
import { containerStatus, type Json } from "./json.ts";
import { MasterState } from "./state.ts";

const SPEC = { id: "S1", hostname: "10.0.0.1", pidAddress: "10.0.0.1" };
const FRAMEWORK = { id: "F", name: "marathon" };
const DOCKER = { container: { type: "DOCKER", docker: { network: "USER" }, network_infos: [{ name: "dcos" }] } };
const log = { debug() {}, info() {}, warn() {}, error: expect.fail };

/** Two nodes with the real sources, in simulated time. The node `host` runs the Mesos agent. */
class Cluster {
  readonly clock = fakeClock();
  readonly agent = new FakeAgent(SPEC);
  readonly master = new MasterState();
  readonly down = new Set<string>();
  /** The IDs of the tasks that left the view of the node `peer`. */
  readonly removed: string[] = [];
  readonly #nodes = new Map<string, { facts: LocalFacts; sources: TaskSources }>();
  #stream = new PassThrough();

  constructor(readonly subscriber: string) {
    this.master.addAgent(SPEC);
    this.master.addFramework(FRAMEWORK);
    this.agent.frameworks = [FRAMEWORK];
    this.#start("host");
    this.#start("peer").view.subscribe(({ registrations: tasks }) =>
      this.removed.push(...tasks.removed.map(({ value }) => value.body.id)),
    );
    startTimer(this.clock, "heartbeat", 1000, () => this.emit([{ type: "HEARTBEAT" }]));
  }

  launch(id: string, more: Json = {}, reachesMaster = true): void {
    const events = this.master.launch({ id, framework: "F", agent: "S1", more });
    if (reachesMaster) this.emit(events);
    this.update(id, "TASK_STARTING", {}, reachesMaster);
    this.update(id, "TASK_RUNNING", { container_status: containerStatus(["9.0.1.2"], "dcos") }, reachesMaster);
  }

  update(task: string, state: string, fields: Json = {}, reachesMaster = true): void {
    const events = this.master.update({
      task,
      framework: "F",
      state,
      more: { timestamp: this.clock.now() / 1000, ...fields },
    });
    this.agent.launched = this.master.tasksOf("S1");
    this.agent.completed = this.master.completedOn("S1");
    if (reachesMaster) this.emit(events);
  }

  emit(events: readonly Json[]): void {
    for (const text of events.map((event) => JSON.stringify(event)))
      if (this.#stream.writable) this.#stream.write(`${text.length}\n${text}`);
  }

  stopMaster(): void {
    this.down.add("master");
    this.#stream.end();
  }

  async restartHost(): Promise<void> {
    const before = this.#nodes.get("host");
    await before?.sources.stop();
    this.#start("host", before?.facts.state());
  }

  /** Returns the IDs of the running tasks after some seconds. */
  async after(seconds: number): Promise<string> {
    for (let step = 0; step < seconds * 2; step++) {
      await this.clock.advance(500);
      await new Promise(setImmediate);
      this.#gossip();
    }
    expect(this.tasks("host")).to.deep.equal(this.tasks("peer"));
    return this.tasks("peer")
      .flatMap(({ id, state }) => (state === "running" ? id : []))
      .sort()
      .join();
  }

  tasks(node: string) {
    return [...(this.#nodes.get(node)?.facts.view.snapshot().inventory.registrations.values() ?? [])].map(
      ({ body }) => body,
    );
  }

  /** Stops the host's sources but keeps its facts, like an older release whose Mesos agent does not respond. */
  async freezeAsOlderRelease(): Promise<void> {
    const host = this.#nodes.get("host");
    await host?.sources.stop();
    host?.facts.publisher.publish("node", nodeFact("host", { agents: [SPEC.id] }).body);
  }

  problem(node = "host"): string | undefined {
    return this.#nodes.get(node)?.sources.reports()[0]?.problem;
  }

  async stop(): Promise<void> {
    for (const { sources } of this.#nodes.values()) await sources.stop();
    await this.agent.stop();
  }

  #gossip(): void {
    for (const [owner, { facts }] of this.#nodes) {
      const changes = changesFromGossip(owner, facts.state().logs[0]?.entries ?? [], (error) =>
        expect.fail(error.message),
      );
      const other = this.#nodes.get(owner === "host" ? "peer" : "host");
      other?.facts.view.apply([{ type: "owner", owner, liveness: "forgotten" }, ...changes]);
    }
  }

  #start(id: string, previousState?: NodeState): LocalFacts {
    const { clock } = this;
    const facts = new LocalFacts({ id, clock, log, previousState });
    const common = { caller: { http: this.#send, clock }, resolve: async () => [], random: () => 0.5 };
    const leader = { find: async () => "http://master", watch() {}, async stop() {} };
    const sources = new TaskSources({
      sources: [
        ...(id === "host" ? [new MesosAgentSource({ ...common, base: "http://agent", nodeAddress: "10.0.0.1" })] : []),
        ...(id === this.subscriber ? [new MesosMasterSource({ ...common, leader })] : []),
      ],
      member: facts,
      clock,
      log,
      claim: (authority) => facts.publisher.publish("node", nodeFact(id, authority).body),
    });
    this.#nodes.set(id, { facts, sources });
    sources.start();
    return facts;
  }

  readonly #send: HttpSend = async ({ url, body: request = "", signal }) => {
    const server = new URL(url).hostname;
    if (this.down.has(server)) throw new Error("connection refused");
    const body = new PassThrough();
    const failure = server === "agent" ? this.agent.failure : undefined;
    if (server === "agent") body.end(failure?.body ?? JSON.stringify(this.agent.respond(JSON.parse(request).type)));
    else if (JSON.parse(request).type === "GET_METRICS") body.end(JSON.stringify(this.master.getMetrics()));
    else {
      this.#stream = body;
      signal.addEventListener("abort", () => body.end());
      this.emit([
        { type: "SUBSCRIBED", subscribed: { get_state: this.master.getState(), heartbeat_interval_seconds: 15 } },
      ]);
    }
    return { status: failure?.status ?? 200, header: () => "application/json", body };
  };
}

for (const subscriber of ["host", "peer", "nobody"])
  describe(`the tasks of a Mesos agent, if ${subscriber} follows the master`, () => {
    let cluster: Cluster;
    beforeEach(async () => {
      cluster = new Cluster(subscriber);
      await cluster.after(1);
      cluster.launch("a");
      cluster.launch("b", DOCKER);
      expect(await cluster.after(6)).to.equal("a,b");
    });
    afterEach(() => cluster.stop());

    it("keep their mode and address while Docker stops them, also in a snapshot", async () => {
      const stopping = { state: "killing", mode: "container", addresses: [{ address: "9.0.1.2", network: "dcos" }] };
      cluster.update("b", "TASK_KILLING");
      for (const event of [async () => {}, () => cluster.restartHost()]) {
        await event();
        await cluster.after(4);
        expect(cluster.tasks("peer").find(({ id }) => id === "b")).to.deep.include(stopping);
      }
    });

    it("stay through a long outage of the agent, and follow its return at once", async () => {
      cluster.down.add("agent");
      await cluster.after(130);
      cluster.launch("c", {}, false);
      cluster.down.clear();
      expect([await cluster.after(3), cluster.removed]).to.deep.equal(["a,b,c", []]);
    });

    it("stay during the agent's recovery, except for one that fails twice", async () => {
      cluster.agent.failure = { status: 503, body: "Agent has not finished recovery" };
      expect(await cluster.after(20)).to.equal("a,b");
      for (const _ of [1, 2]) cluster.update("b", "TASK_FAILED", { container_status: {} });
      cluster.agent.failure = undefined;
      expect([await cluster.after(4), cluster.removed]).to.deep.equal(["a", ["b"]]);
    });

    it("stay if an ACL hides them all, with a problem that names the permissions", async () => {
      cluster.agent.isVisible = () => false;
      expect([await cluster.after(20), cluster.removed]).to.deep.equal(["a,b", []]);
      expect(cluster.problem()).to.match(/view_tasks .* ACLs of the Mesos agent/);
      cluster.agent.isVisible = () => true;
      expect([await cluster.after(4), cluster.problem()]).to.deep.equal(["a,b", undefined]);
    });

    it("end although the master has not heard of it", async () => {
      cluster.update("a", "TASK_FAILED", {}, false);
      expect(await cluster.after(3)).to.equal("b");
      expect([await cluster.after(90), cluster.problem()]).to.deep.equal(["b", undefined]);
    });

    if (subscriber === "nobody") return;

    it("end if the agent shuts down, and stay ended without the master", async () => {
      cluster.down.add("agent");
      cluster.emit(cluster.master.removeAgent("S1"));
      expect(await cluster.after(8)).to.equal("");
      cluster.stopMaster();
      expect(await cluster.after(90)).to.equal("");
    });

    it("end if the agent was retired while dcos-net was down", async () => {
      cluster.down.add("agent");
      await cluster.restartHost();
      cluster.emit(cluster.master.removeAgent("S1"));
      expect(await cluster.after(10)).to.equal("");
    });

    it("follow the master while the agent is unreachable for both, and return with the agent", async () => {
      cluster.emit(cluster.master.loseAgent("S1"));
      expect(await cluster.after(20)).to.equal("a,b");
      cluster.down.add("agent");
      expect(await cluster.after(8)).to.equal("");
      cluster.down.clear();
      expect(await cluster.after(3)).to.equal("a,b");
    });

    it("follow the master if an ACL hides some of them", async () => {
      cluster.agent.isVisible = (task) => task["name"] === "a";
      cluster.launch("c");
      expect(await cluster.after(15)).to.equal("a,b,c");
      expect(cluster.problem()).to.match(/such as F\/b.*ACLs of the Mesos agent/);
      cluster.update("b", "TASK_KILLED");
      expect(await cluster.after(3)).to.equal("a,c");
      cluster.stopMaster();
      expect([await cluster.after(90), cluster.removed]).to.deep.equal(["a,c", ["b"]]);
    });

    it("stay if the master cannot see them, even while the agent is down", async () => {
      cluster.launch("c", {}, false);
      expect(await cluster.after(90)).to.equal("a,b,c");
      expect(cluster.problem()).to.match(/such as F\/c.*ACLs of the Mesos master/);
      cluster.down.add("agent");
      expect([await cluster.after(90), cluster.removed]).to.deep.equal(["a,b,c", []]);
    });

    it("keep the agent's last list if both sources fail", async () => {
      cluster.stopMaster();
      cluster.launch("c");
      cluster.update("a", "TASK_KILLED");
      await cluster.after(4);
      cluster.down.add("agent");
      expect([await cluster.after(90), cluster.removed]).to.deep.equal(["b,c", ["a"]]);
    });
  });

describe("a node that follows only the Mesos master", () => {
  let cluster: Cluster;
  beforeEach(async () => {
    cluster = new Cluster("peer");
    expect([await cluster.after(3), cluster.problem("peer")]).to.deep.equal(["", undefined]);
    cluster.launch("a", {}, false);
    expect(await cluster.after(4)).to.equal("a");
  });
  afterEach(() => cluster.stop());

  it("reports an ACL while it hides all tasks", async () => {
    expect(cluster.problem("peer")).to.match(/view_tasks .* ACLs of the Mesos master/);
    cluster.launch("b");
    expect([await cluster.after(3), cluster.problem("peer")]).to.deep.equal(["a,b", undefined]);
  });

  it("ends the stale tasks of an older release", async () => {
    await cluster.freezeAsOlderRelease();
    expect(await cluster.after(90), "while the master cannot see tasks").to.equal("a");
    cluster.update("a", "TASK_FAILED", {}, false);
    expect([await cluster.after(30), await cluster.after(35)]).to.deep.equal(["a", ""]);
  });
});
