import { expect } from "chai";
import { diagnose } from "../../agent/health/diagnose.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import { Publisher } from "../../facts/publisher.ts";
import { FactView } from "../../facts/view.ts";
import { MesosAgentSource } from "../../inventory/adapters/mesos/agent.ts";
import { createMesosClient } from "../../inventory/adapters/mesos/http.ts";
import { createRedirectLeaderFinder } from "../../inventory/adapters/mesos/leader.ts";
import { MesosMasterSource } from "../../inventory/adapters/mesos/master.ts";
import { TaskSources } from "../../inventory/local/sources.ts";
import { systemClock } from "../../lib/clock.ts";
import { RULES } from "../support/agent/features.ts";
import { HEALTHY_NODE, SEEN_AT } from "../support/diagnosis/examples/all.ts";
import { until } from "../support/wait.ts";
import { FakeMesos } from "./mesos.ts";

const SPEC = { id: "S1", hostname: "agent.invalid", pidAddress: "10.0.0.9" };

/** Starts a node that reads both the Mesos agent and master APIs. */
function listen(mesos: FakeMesos, token: string) {
  const view = new FactView();
  const refuse = (error: Error): never => {
    throw error;
  };
  const publisher = new Publisher({
    owner: "node",
    now: () => Date.now(),
    write: (values) => view.apply(changesFromGossip("node", values, refuse)),
  });
  const caller = { http: createMesosClient(), clock: systemClock, authorization: () => token };
  const common = { caller, resolve: async () => [], random: () => 0 };
  const sources = new TaskSources({
    sources: [
      new MesosMasterSource({ ...common, leader: createRedirectLeaderFinder(() => [mesos.master.url], caller) }),
      new MesosAgentSource({ ...common, base: mesos.agent.url, nodeAddress: "10.0.0.9", hasMasterStream: () => true }),
    ],
    member: { id: "node", view, publisher },
    clock: systemClock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    claim: () => {},
  });
  sources.start();
  const ids = (): string =>
    [...view.snapshot().inventory.registrations.values()]
      .map(({ body }) => body.id)
      .sort()
      .join();
  return { view, sources, ids };
}

describe("node with both Mesos agent and master sources", () => {
  let mesos: FakeMesos;
  beforeEach(() => {
    mesos = new FakeMesos(SPEC, { authorization: "token=t" });
    mesos.launch("a", "9.0.1.2");
  });
  afterEach(async () => {
    await mesos.stop();
  });

  it("uses the first source to report a change, and misses nothing during master failover", async () => {
    const { view, sources, ids } = listen(mesos, "token=t");
    await until(() => ids() === "a", "the first task");
    const missing: string[] = [];
    view.subscribe(({ registrations: tasks }) => missing.push(...tasks.removed.map(({ value }) => value.body.id)));
    mesos.launch("b", "9.0.1.3");
    await until(() => ids() === "a,b", "the second task");
    mesos.end("a");
    await until(() => ids() === "b", "its end");
    await mesos.failOver();
    await until(() => mesos.master.subscriptions > 0, "the other master");
    mesos.reregister();
    mesos.launch("c", "9.0.1.4");
    await until(() => ids() === "b,c", "the third task");
    expect(missing).to.deep.equal(["a"]);
    await sources.stop();
  });

  it("reports an unusable virtual IP label until its task ends, and publishes the task", async () => {
    mesos.launch("b", "9.0.1.3", { labels: { labels: [{ key: "VIP_0", value: "/web" }] } });
    const { sources, ids } = listen(mesos, "token=t");
    const problems = (): string[] => sources.reports().flatMap(({ problem }) => problem ?? []);
    await until(() => ids() === "a,b" && problems().length === 2, "the task, and a problem from each source");
    for (const problem of problems()) expect(problem).to.include("use label VIP_0 of task b");
    const findings = diagnose({ ...HEALTHY_NODE, sources: sources.reports() }, () => SEEN_AT, RULES);
    expect(findings.map(({ area, cause }) => [area, cause])).to.deep.equal([["application", problems()[0]]]);
    mesos.end("b");
    await until(() => problems().length < 2, "the end of the problem in the master's events");
    await sources.stop();
  });

  it("reports authentication failures of both sources with a remedy, and clears them on recovery", async () => {
    const { sources } = listen(mesos, "token=old");
    const problems = (): string[] => sources.reports().flatMap(({ problem }) => problem ?? []);
    await until(() => problems().length === 2, "two refusals");
    for (const problem of problems()) expect(problem).to.include("401").and.include("mesos_token_file");
    await sources.stop();
    const again = listen(mesos, "token=t");
    await until(() => again.ids() === "a", "the task");
    mesos.agent.failure = { status: 503, body: "Agent has not finished recovery" };
    const broken = (): number => again.sources.reports().filter(({ problem }) => problem !== undefined).length;
    await until(() => broken() === 1, "the failure");
    const [output] = again.sources.reports().flatMap(({ problem }) => problem ?? []);
    expect(output).to.include("check the Mesos log on that host");
    mesos.agent.failure = undefined;
    await until(() => broken() === 0, "its end");
    await again.sources.stop();
  });
});
