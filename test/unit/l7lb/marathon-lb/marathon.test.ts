import { expect } from "chai";
import { tasksOfApp } from "../../../../inventory/adapters/mesos/marathon-apps.ts";
import { Marathon, type MarathonOptions } from "../../../../l7lb/marathon-lb/marathon.ts";
import { MarathonApi } from "../../../../l7lb/marathon-lb/marathon-api.ts";
import { findUnservedPods } from "../../../../l7lb/marathon-lb/pods.ts";
import type { HttpResponse } from "../../../../lib/clients/http.ts";
import type { Log } from "../../../../lib/log.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";
import { healthChecks, marathonApp, marathonTask, PASSING } from "../../../support/l7lb/marathon-apps.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
const SHOP = { framework: "marathon", id: "/shop" };
const TASK = marathonTask(1).id;
const EVENT = 'event: api_post_event\r\ndata: {"eventType":"api_post_event"}\r\n\r\n';
const withPort = (port: number) => [marathonApp([], { portDefinitions: [{ port }] })];

/** A fake Marathon. The test controls each URL's response, including failures. */
class Fake {
  readonly requested: string[] = [];
  readonly streams: ((text: string | undefined) => void)[] = [];
  apps: readonly unknown[] = withPort(10_001);
  readonly documents: Record<string, unknown> = { "/v2/info": { name: "marathon" } };
  answer: (url: string) => Partial<HttpResponse> | undefined = () => undefined;

  get = async (url: string, _: unknown, signal: AbortSignal): Promise<HttpResponse> => {
    const { pathname, host } = new URL(url);
    this.requested.push(`${host}${pathname}`);
    const special = this.answer(url);
    const header = () => undefined;
    if (special !== undefined) return { status: 200, header, body: bodyOf(""), ...special };
    if (pathname === "/v2/events") return { status: 200, header, body: this.#events(signal) };
    const json = pathname === "/v2/apps" ? { apps: this.apps } : this.documents[pathname];
    return { status: json === undefined ? 404 : 200, header, body: bodyOf(JSON.stringify(json ?? {})) };
  };

  async *#events(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for (;;) {
      const text = await new Promise<string | undefined>((notify) => {
        this.streams.push(notify);
        signal.addEventListener("abort", () => notify(undefined));
      });
      if (text === undefined) return;
      yield new TextEncoder().encode(text);
    }
  }

  /** Sends text on the latest event stream, or disconnects it if the text is undefined. */
  send(text: string | undefined): void {
    this.streams.at(-1)?.(text);
  }

  count(path: string): number {
    return this.requested.filter((each) => each.endsWith(path)).length;
  }
}

async function* bodyOf(text: string | Promise<string>): AsyncGenerator<Uint8Array> {
  yield new TextEncoder().encode(await text);
}

function start(fake: Fake, clock: FakeClock, saved?: string, more: Partial<MarathonOptions> = {}) {
  const kept: string[] = [];
  const changes: (readonly string[] | "all")[] = [];
  const credentials = { authorization: async () => undefined, remedy: "log in" };
  const marathon = new Marathon({
    api: new MarathonApi({ urls: ["http://one:8080", "http://two:8080/"], get: fake.get, credentials, clock }),
    clock,
    random: () => 0.5,
    log: SILENT,
    saved: () => (saved === undefined ? undefined : new TextEncoder().encode(saved)),
    save: (text) => void kept.push(text),
    onChange: (ids) => void changes.push(ids === undefined ? "all" : [...ids]),
    ...more,
  });
  return { marathon, kept, changes, verdict: () => marathon.definitionOf(SHOP)?.tasks?.[TASK] };
}

describe("the Marathon client", () => {
  let [fake, clock] = [new Fake(), fakeClock()];
  beforeEach(() => {
    [fake, clock] = [new Fake(), fakeClock()];
  });

  /** Advances in steps, because a read needs more promise continuations than one step of the fake clock runs. */
  async function advance(ms: number): Promise<void> {
    for (let rest = ms; rest > 0; rest -= 50) {
      await clock.advance(Math.min(rest, 50));
      for (let turn = 0; turn < 30; turn++) await clock.advance(0);
    }
  }

  it("reads applications at startup and after a burst of events", async () => {
    const { marathon, changes } = start(fake, clock);
    await advance(1000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    const before = fake.count("/v2/apps");
    fake.apps = withPort(10_002);
    for (let count = 0; count < 20; count++) {
      fake.send(EVENT);
      await advance(1);
    }
    await advance(1000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_002]);
    expect(fake.count("/v2/apps") - before).to.be.within(1, 3);
    expect(changes).to.deep.equal(["all", ["/shop"]]);
    await marathon.stop();
    expect(clock.pending()).to.equal(0);
  });

  it("reads again after a stream disconnect, on request, and periodically without events", async () => {
    const { marathon } = start(fake, clock);
    await advance(1000);
    const expectRead = async (port: number, withinMs: number, trigger: () => void): Promise<void> => {
      fake.apps = withPort(port);
      trigger();
      await advance(withinMs);
      expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([port]);
    };
    await expectRead(10_003, 5000, () => fake.send(undefined));
    expect(fake.count("/v2/events")).to.equal(2);
    await expectRead(10_004, 60_000, () => {});
    await expectRead(10_005, 1, () => marathon.refresh());
    await expectRead(10_006, 300, () =>
      tasksOfApp(marathonApp([marathonTask(1)])).map((task) => marathon.noticeTask(task)),
    );
    await marathon.stop();
  });

  it("follows redirects to the leader and fails over to another URL", async () => {
    const moved = { status: 302, header: () => "http://leader:8080/v2/apps" };
    fake.answer = (url) => {
      if (url.startsWith("http://one")) return { status: 503 };
      return url.startsWith("http://two:8080/v2/apps") ? moved : undefined;
    };
    const { marathon } = start(fake, clock);
    await advance(100);
    expect(marathon.isCurrent).to.equal(true);
    expect(fake.requested).to.include("leader:8080/v2/apps");
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    await marathon.stop();
  });

  it("reports an outage as soon as the stream ends, and keeps the last definitions", async () => {
    const { marathon, changes } = start(fake, clock);
    await advance(1000);
    fake.answer = () => ({ status: 401 });
    fake.send(undefined);
    await advance(300);
    expect(marathon.isCurrent).to.equal(false);
    expect(marathon.problem).to.include({ object: "Marathon", remedy: "log in" });
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    fake.answer = () => undefined;
    await advance(5000);
    expect(marathon.problem).to.equal(undefined);
    expect(changes).to.deep.equal(["all", "all", "all"]);
    await marathon.stop();
  });

  it("treats a slow response or a response without a list as an outage", async () => {
    const { marathon } = start(fake, clock);
    await advance(1000);
    const response = Promise.withResolvers<string>();
    fake.answer = (url) => (url.includes("/v2/apps") ? { body: bodyOf(response.promise) } : undefined);
    marathon.refresh();
    await advance(10_001);
    expect(marathon.problem?.problem).to.match(/no response within 10 s/);
    response.resolve("{}");
    await advance(1);
    expect(marathon.problem?.problem).to.match(/no application list/);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    await marathon.stop();
  });

  it("keeps definitions and health results across a restart and an election", async () => {
    fake.apps = [marathonApp([marathonTask(1)], healthChecks())];
    const first = start(fake, clock);
    await advance(500);
    fake.apps = [marathonApp([marathonTask(1, PASSING)], healthChecks())];
    fake.send(EVENT);
    await advance(1);
    await first.marathon.stop();
    fake.apps = [marathonApp([marathonTask(1)], healthChecks())];
    const { marathon, verdict } = start(fake, clock, first.kept.at(-1));
    expect([marathon.isKnown, marathon.hasRead, verdict()?.health]).to.deep.equal([true, false, "healthy"]);
    await advance(1000);
    expect([marathon.hasRead, verdict()?.health]).to.deep.equal([true, "healthy"]);
    await marathon.stop();
  });

  it("works with a damaged cache and a full disk", async () => {
    const save = (): void => {
      throw new Error("ENOSPC");
    };
    const { marathon, changes } = start(fake, clock, '{"framework": "mara', { save });
    expect(marathon.isKnown).to.equal(false);
    await advance(1000);
    expect([marathon.isCurrent, changes]).to.deep.equal([true, ["all"]]);
    await marathon.stop();
  });

  it("polls while a task is not ready, because Marathon has no event for readiness", async () => {
    const deploying = { readinessChecks: [{}], deployments: [{ id: "d" }] };
    fake.apps = [marathonApp([marathonTask(1)], deploying)];
    fake.documents["/v2/deployments"] = [{ currentActions: [{ app: "/shop" }] }];
    const { marathon, verdict } = start(fake, clock);
    await advance(1000);
    expect(verdict()?.readiness).to.equal("waiting");
    fake.documents["/v2/deployments"] = [{ currentActions: [{ app: "/db" }] }];
    await advance(500);
    expect(verdict()?.readiness).to.equal("ready");
    const reads = fake.count("/v2/apps");
    await advance(30_000);
    expect(fake.count("/v2/apps")).to.equal(reads);
    await marathon.stop();
  });

  it("uses Marathon's framework name in the agent, and ignores it in the standalone load balancer", async () => {
    fake.documents["/v2/info"] = { name: "marathon-user" };
    fake.apps = [...withPort(10_001), marathonApp([], { id: "/lb" })];
    const agent = start(fake, clock).marathon;
    const standalone = { assignedPorts: undefined, ownApplication: "/lb" };
    const { marathon } = start(fake, clock, undefined, { standalone });
    await advance(1000);
    expect(agent.definitionOf(SHOP)).to.equal(undefined);
    expect(agent.definitionOf({ ...SHOP, framework: "marathon-user" })?.servicePorts).to.deep.equal([10_001]);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    expect(marathon.definitionOf({ ...SHOP, id: "/lb" })).to.equal(undefined);
    await Promise.all([agent.stop(), marathon.stop()]);
  });

  it("assigns marathon-lb's service ports to legacy IP-per-task applications", async () => {
    const legacy = (id: string, numbers: readonly number[]) => {
      const ipAddress = { discovery: { ports: numbers.map((number) => ({ number })) } };
      return marathonApp([marathonTask(1)], { id, portDefinitions: [], ipAddress });
    };
    fake.apps = [legacy("/legacy/ipt", [8080, 9000]), legacy("/legacy/ipt2", [8080])];
    const portsIn = async (min: number, max: number) => {
      const standalone = { assignedPorts: { min, max }, ownApplication: undefined };
      const { marathon } = start(fake, clock, undefined, { standalone });
      await advance(1000);
      await marathon.stop();
      return ["/legacy/ipt", "/legacy/ipt2"].flatMap((id) => marathon.definitionOf({ ...SHOP, id })?.servicePorts);
    };
    expect(await portsIn(10_050, 10_100)).to.deep.equal([10_092, 10_057, 10_087]);
    expect(await portsIn(10_050, 10_051)).to.have.members([10_050, 10_051, 0]);
  });

  it("finds labeled pods that are not served", async () => {
    const labels = { HAPROXY_GROUP: "external" };
    fake.documents["/v2/pods"] = [
      { id: "/on-pod", labels, containers: [{ name: "web" }] },
      { id: "/on-container", containers: [{ name: "web", labels }] },
      { id: "/other-group", labels: { HAPROXY_GROUP: "internal" } },
    ];
    const { marathon } = start(fake, clock);
    await advance(1000);
    const unserved = (isStandalone: boolean) =>
      findUnservedPods(marathon.pods, ["external"], isStandalone).map(({ object }) => object);
    expect(unserved(false)).to.deep.equal(["/on-pod"]);
    expect(unserved(true)).to.deep.equal(["/on-pod", "/on-container"]);
    await marathon.stop();
  });
});
