import { expect } from "chai";
import { type Fact, factName } from "../../../facts/fact.ts";
import type { FactChange } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import type { Service } from "../../../l4lb/service.ts";
import { parseIp } from "../../../lib/address.ts";
import { sampleTask, taskFact, vipFact } from "../../support/cluster/facts.ts";
import { VipNode } from "../../support/l4lb/vip-node.ts";

const put = (fact: Fact): FactChange => ({ type: "put", fact });
const drop = (fact: Fact): FactChange => ({ type: "remove", owner: fact.owner, name: factName(fact) });

function task(owner: string, number: number, overrides: Partial<Task> = {}): Fact {
  const agent = { id: owner, addresses: [`10.0.0.${owner.slice(1)}`] };
  return taskFact(
    owner,
    sampleTask({ id: `app.${number}`, addresses: [{ address: `9.0.0.${number}` }], agent, ...overrides }),
  );
}

const APP = "tcp 11.0.0.189:80";
const STALE: Service = {
  protocol: "tcp",
  ip: parseIp("11.0.0.5"),
  port: 80,
  scheduler: "wlc",
  affinity: 0,
  backends: [{ ip: parseIp("9.0.0.9"), port: 80, weight: 1 }],
};

describe("Vips", () => {
  it("updates claims, the kernel and DNS, in that order, within milliseconds", async () => {
    const node = new VipNode();
    await node.clock.advance(1000);
    node.applyFacts(put(task("n1", 1)));
    await node.clock.advance(20);
    expect(node.claims()).to.deep.equal([`app.marathon 11.0.0.189 ${node.clock.now() - 15}`]);
    expect(node.events).to.deep.equal([`put ${APP}`, "name app.marathon 11.0.0.189"]);
    node.applyFacts(drop(task("n1", 1)));
    await node.clock.advance(20);
    expect(node.events.slice(2)).to.deep.equal(["name app.marathon gone", `delete ${APP}`]);
  });

  for (const [title, hasNewPools] of [
    ["", false],
    [", also while a previous pool is served", true],
  ] as const) {
    it(`removes a service only after the DNS process has dropped its name, or has hung${title}`, async () => {
      const node = new VipNode([put(task("n1", 1))]);
      await node.clock.advance(1000);
      if (hasNewPools) node.vips.setPools({ ...node.settings.pools, 6: undefined });
      await node.clock.advance(1000);
      node.events.length = 0;
      node.namesApplied = new Promise(() => {});
      node.applyFacts(drop(task("n1", 1)));
      await node.clock.advance(900);
      expect(node.events).to.deep.equal(["name app.marathon gone"]);
      await node.clock.advance(200);
      expect(node.events).to.include(`delete ${APP}`);
    });
  }

  it("reports the delay between an update and its kernel change", async () => {
    const node = new VipNode();
    await node.clock.advance(1000);
    node.dataplane.onChange = () => node.clock.spend(1500);
    node.applyFacts(put(task("n2", 1)));
    await node.clock.advance(20);
    expect(node.vips.metrics).to.include({ lastDelayMs: 1505, longestDelayMs: 1505 });
    node.dataplane.onChange = () => {};
    await node.clock.advance(100);
    node.applyFacts(put(task("n2", 2)));
    await node.clock.advance(20);
    expect(node.vips.metrics).to.include({ lastDelayMs: 5, longestDelayMs: 1505 });
  });

  it("applies updates without reading the kernel", async () => {
    const node = new VipNode();
    await node.clock.advance(1000);
    const { reads } = node.dataplane;
    for (let number = 1; number <= 5; number++) {
      node.applyFacts(put(task("n2", number)));
      await node.clock.advance(20);
    }
    expect([node.dataplane.reads - reads, node.dataplane.content()[0]?.split(" ").length]).to.deep.equal([0, 8]);
  });

  it("removes and claims nothing before the initial sync completes", async () => {
    const node = new VipNode([put(task("n2", 2))], [STALE]);
    node.isComplete = false;
    await node.clock.advance(1000);
    node.applyFacts(put(task("n1", 1)));
    await node.clock.advance(1000);
    expect(node.dataplane.content()).to.have.length(2);
    expect([node.claims(), node.settled]).to.deep.equal([[], 0]);
    node.isComplete = true;
    await node.clock.advance(1000);
    expect(node.dataplane.content()).to.deep.equal([`${APP} → 9.0.0.1:80*1 9.0.0.2:80*1`]);
    expect([node.claims().length, node.settled]).to.deep.equal([1, 1]);
  });

  it("resumes the previous run's claims and keeps them briefly after the last task", async () => {
    const node = new VipNode([put(task("n1", 1)), put(vipFact("n1", "app.marathon", "11.0.0.7", 5))]);
    await node.clock.advance(1000);
    expect(node.claims()).to.deep.equal(["app.marathon 11.0.0.7 5"]);
    node.applyFacts(drop(task("n1", 1)));
    await node.clock.advance(30_000);
    expect(node.claims()).to.have.length(1);
    await node.clock.advance(31_000);
    expect(node.claims()).to.deep.equal([]);
  });

  it("restores deleted services within five seconds and reports the repair", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    await node.clock.advance(5000);
    node.dataplane.services.clear();
    node.dataplane.hasTable = false;
    await node.clock.advance(5000);
    expect(node.dataplane.content()).to.have.length(1);
    expect(node.vips.repairs.map(({ objects }) => objects)).to.deep.equal([["table", `service ${APP}`]]);
    expect(node.logged.join("")).to.include("foreign change of virtual IPs repaired");
  });

  it("repairs repeated drift within five seconds, even after slow repairs", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    await node.clock.advance(5000);
    node.dataplane.onChange = () => node.clock.spend(900);
    for (let times = 1; times <= 3; times++) {
      node.dataplane.services.clear();
      await node.clock.advance(6000);
      expect(node.vips.repairs, `time ${times}`).to.have.length(times);
    }
  });

  it("checks less often if checks are slow", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    node.dataplane.onRead = () => node.clock.spend(1000);
    await node.clock.advance(150_000);
    const { reads } = node.dataplane;
    await node.clock.advance(500_000);
    expect(node.dataplane.reads - reads).to.be.within(4, 6);
  });

  it("repairs drift within five seconds after the process was paused during a check", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    await node.clock.advance(5000);
    node.dataplane.onRead = () => {
      node.dataplane.onRead = () => {};
      node.clock.spend(7000);
    };
    await node.clock.advance(10_000);
    node.dataplane.services.clear();
    await node.clock.advance(5000);
    expect(node.dataplane.content()).to.have.length(1);
  });

  it("skips full passes unless drift is reported or a pass is requested", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    node.dataplane.quiet = true;
    await node.clock.advance(5000);
    const { reads } = node.dataplane;
    node.applyFacts(put(task("n3", 3)));
    await node.clock.advance(60_000);
    expect([node.dataplane.reads - reads, node.dataplane.content()[0]?.split(" ").length]).to.deep.equal([0, 5]);
    node.vips.request();
    await node.clock.advance(500);
    expect(node.dataplane.reads - reads).to.equal(1);
    node.dataplane.quiet = false;
    node.dataplane.services.clear();
    await node.clock.advance(5000);
    expect(node.vips.repairs.map(({ objects }) => objects)).to.deep.equal([[`service ${APP}`]]);
  });

  it("runs full passes after a rejection, even without drift", async () => {
    const node = new VipNode([put(task("n2", 2)), put(task("n3", 3))]);
    node.dataplane.quiet = true;
    await node.clock.advance(5000);
    node.dataplane.refuses.add(APP);
    node.applyFacts(put(task("n4", 4)));
    await node.clock.advance(1000);
    expect(node.vips.failure).to.match(/cannot set up/);
    node.dataplane.refuses.clear();
    await node.clock.advance(5000);
    expect([node.vips.failure, node.dataplane.content()[0]?.split(" ").length]).to.deep.equal([undefined, 6]);
  });

  it("runs no full pass during the initial sync without drift, and removes backends when the sync ends", async () => {
    const node = new VipNode([put(task("n2", 2)), put(task("n3", 3)), put(task("n4", 4))]);
    node.dataplane.quiet = true;
    node.isComplete = false;
    await node.clock.advance(1000);
    const { reads } = node.dataplane;
    node.applyFacts(drop(task("n2", 2)));
    await node.clock.advance(60_000);
    expect([node.dataplane.reads - reads, node.dataplane.content()[0]?.split(" ").length]).to.deep.equal([0, 6]);
    node.isComplete = true;
    await node.clock.advance(5000);
    expect(node.dataplane.content()[0]?.split(" ").length).to.equal(5);
  });

  it("reports and retries a rejected service, and withholds its name until it succeeds", async () => {
    const node = new VipNode();
    await node.clock.advance(1000);
    node.dataplane.refuses.add(APP);
    node.applyFacts(put(task("n2", 2)));
    await node.clock.advance(3000);
    expect(node.vips.failure).to.match(/cannot set up tcp 11.0.0.189:80: .*no$/);
    expect(node.events.some((line) => line.startsWith("name"))).to.equal(false);
    node.dataplane.refuses.clear();
    await node.clock.advance(5000);
    expect([node.vips.failure, node.dataplane.content().length]).to.deep.equal([undefined, 1]);
    expect(node.events.at(-1)).to.equal("name app.marathon 11.0.0.189");
  });

  it("removes a draining backend after the timeout", async () => {
    const node = new VipNode([put(task("n2", 2)), put(task("n3", 3))]);
    await node.clock.advance(1000);
    node.applyFacts(put(task("n3", 3, { state: "killing" })));
    await node.clock.advance(100);
    expect(node.dataplane.content()).to.deep.equal([`${APP} → 9.0.0.2:80*1 9.0.0.3:80*0`]);
    await node.clock.advance(5500);
    expect(node.dataplane.content()).to.deep.equal([`${APP} → 9.0.0.2:80*1`]);
  });

  /** 600 virtual IPs with literal addresses. Each kernel change takes 1 ms. */
  function loadMany(): VipNode {
    const ports = (number: number) => [{ protocol: "tcp", container: 80, vips: [`11.1.0.1:${number + 1}`] }] as const;
    const tasks = Array.from({ length: 600 }, (_, at) => put(task("n2", 2, { id: `t${at}`, ports: ports(at) })));
    const node = new VipNode([...tasks, put(task("n1", 1))], [STALE]);
    node.dataplane.onChange = () => node.clock.spend(1);
    return node;
  }

  it("yields to other timers while it loads many services, and settles only when all exist", async () => {
    const node = loadMany();
    const seen: number[][] = [];
    node.clock.schedule(100, () => seen.push([node.dataplane.services.size, node.settled]));
    await node.clock.advance(2000);
    expect(seen).to.deep.equal([[257, 0]]);
    expect([node.dataplane.services.size, node.settled, node.claims().length]).to.deep.equal([601, 1, 1]);
    expect([node.events, node.vips.repairs]).to.deep.equal([["name app.marathon 11.0.0.189"], []]);
  });

  it("stops in the middle of a load", async () => {
    const node = loadMany();
    node.clock.schedule(100, () => void node.vips.stop());
    await node.clock.advance(2000);
    expect([node.dataplane.services.size, node.settled, node.clock.pending()]).to.deep.equal([257, 0, 0]);
  });

  it("leaves the kernel unchanged on shutdown", async () => {
    const node = new VipNode([put(task("n2", 2))]);
    await node.clock.advance(1000);
    await node.vips.stop();
    node.applyFacts(drop(task("n2", 2)));
    await node.clock.advance(10_000);
    expect(node.dataplane.content()).to.have.length(1);
    expect(node.clock.pending()).to.equal(0);
  });
});
