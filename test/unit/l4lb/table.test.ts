import { expect } from "chai";
import * as fc from "fast-check";
import type { VipPools } from "../../../cluster/networks/vip-pools.ts";
import { type Fact, factName } from "../../../facts/fact.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import { collectBackends } from "../../../l4lb/row.ts";
import { backendName, type Service, serviceName } from "../../../l4lb/service.ts";
import { type VipChanges, VipTable } from "../../../l4lb/table.ts";
import { parseIp } from "../../../lib/address.ts";
import { drainChange, nodeFact, sampleTask, taskFact, trackReads, vipFact } from "../../support/cluster/facts.ts";

const POOLS: VipPools = {
  4: { min: parseIp("11.0.0.0"), max: parseIp("11.0.0.254") },
  6: { min: parseIp("fd01:c::"), max: parseIp("fd01:c::ff") },
};
/** The addresses that names get when there is no collision. */
const APP = "11.0.0.189";

const put = (fact: Fact): FactChange => ({ type: "put", fact });
const drop = (fact: Fact): FactChange => ({ type: "remove", owner: fact.owner, name: factName(fact) });
const judge = (owner: string, liveness: "alive" | "unreachable" | "forgotten"): FactChange => ({
  type: "owner",
  owner,
  liveness,
});

/** A view and the table for node `n1` (10.0.0.1). */
class Bench {
  readonly view = new FactView();
  readonly table: VipTable;
  now: number;
  last: VipChanges | undefined;

  constructor(before: readonly FactChange[] = [], now = 1000) {
    this.now = now;
    this.view.apply(before);
    this.table = tableOf(() => this.now);
    this.last = this.table.begin(this.view.snapshot());
    this.view.subscribe((delta) => {
      this.last = this.table.change(delta);
    });
  }

  applyFacts(...changes: readonly FactChange[]): this {
    this.last = undefined;
    this.view.apply(changes);
    return this;
  }

  services(): string[] {
    return [...this.table.rows].map(({ service }) => textOf(service)).sort();
  }

  problems(): string[] {
    return [...this.table.problems()];
  }
}

function tableOf(now: () => number): VipTable {
  return new VipTable({ node: "n1", addresses: ["10.0.0.1"], pools: POOLS, drainMs: 5000, now });
}

function textOf(service: Service): string {
  const { scheduler, affinity, backends } = service;
  const options = `${scheduler === "wlc" ? "" : ` ${scheduler}`}${affinity === 0 ? "" : ` ${affinity}s`}`;
  return `${serviceName(service)}${options} → ${backends.map((each) => `${backendName(each)}*${each.weight}`).join(" ")}`;
}

const port = (overrides: Partial<TaskPort>): TaskPort => ({
  protocol: "tcp",
  container: 80,
  vips: ["/app:80"],
  ...overrides,
});
/** Task `id` of node `owner` at 9.0.0.<number>. */
function task(owner: string, number: number, overrides: Partial<Task> = {}): Fact {
  const addresses = [{ address: `9.0.0.${number}` }];
  const agent = { id: owner, addresses: [`10.0.0.${owner.slice(1)}`] };
  return taskFact(owner, sampleTask({ id: `app.${number}`, addresses, agent, ports: [port({})], ...overrides }));
}

/** Node `n<number>` with the address 10.0.0.<number>. */
function node(id: string): Fact {
  const fact = nodeFact(id, { agents: [id] });
  return { ...fact, body: { ...fact.body, addresses: [`10.0.0.${id.slice(1)}`] } };
}

describe("VipTable", () => {
  it("has a service for each virtual IP, with the backends of all its tasks", () => {
    const bench = new Bench([put(task("n1", 1))]).applyFacts(put(task("n2", 2)));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*1 9.0.0.2:80*1`]);
    expect([...(bench.last?.services.keys() ?? [])]).to.deep.equal([`tcp ${APP}:80`]);
    bench.applyFacts(drop(task("n1", 1)), drop(task("n2", 2)));
    expect(bench.services()).to.deep.equal([]);
  });

  it("uses the container address of a mapped port only on the task's node", () => {
    const mapped = { mode: "bridge" as const, ports: [port({ host: 31_000 })] };
    const bench = new Bench([put(task("n1", 1, mapped)), put(task("n2", 2, mapped))]);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*1 10.0.0.2:31000*1`]);
  });

  it("derives weights from label, state and health, and omits tasks that are not running", () => {
    const bench = new Bench([
      put(task("n1", 1, { ports: [port({ balance: { weight: "7" } })] })),
      put(task("n1", 2, { health: "unhealthy" })),
      put(task("n1", 3, { state: "killing" })),
      put(task("n1", 4, { state: "preparing" })),
      put(task("n1", 5, { state: "terminal" })),
      put(task("n1", 6, { health: "healthy" })),
    ]);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*7 9.0.0.2:80*0 9.0.0.3:80*0 9.0.0.6:80*1`]);
  });

  it("removes draining UDP backends immediately", () => {
    const udp = { ports: [port({ protocol: "udp" })] };
    const bench = new Bench([put(task("n1", 1, udp)), put(task("n1", 2, { ...udp, state: "killing" }))]);
    expect(bench.services()).to.deep.equal([`udp ${APP}:80 → 9.0.0.1:80*1`]);
  });

  it("times out a drain from when it was first observed", () => {
    const bench = new Bench([put(task("n1", 1)), put(task("n1", 2))]).applyFacts(
      put(task("n1", 2, { state: "killing" })),
    );
    bench.now += 4999;
    expect([bench.table.tick().services.size, bench.table.draining]).to.deep.equal([0, 1]);
    bench.now += 1;
    expect([...bench.table.tick().services.keys()]).to.deep.equal([`tcp ${APP}:80`]);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*1`]);
    expect(bench.table.tick().services.size).to.equal(0);
  });

  it("times a drain from the task's observation time after a restart", () => {
    const bench = new Bench([put(task("n1", 2, { state: "killing" }))], 5000);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*0`]);
    bench.now += 1000;
    bench.table.tick();
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → `]);
  });

  it("drains a task or node until the operator cancels the drain", () => {
    const bench = new Bench([put(task("n1", 1)), put(task("n2", 2)), put(node("n2"))]);
    const whole = drainChange("n3", "node", "n2");
    const one = drainChange("n3", "task", "F-0000/app.1");
    bench.applyFacts(whole);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*1 9.0.0.2:80*0`]);
    bench.applyFacts(one, { ...whole, isRemoved: true });
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*0 9.0.0.2:80*1`]);
    bench.applyFacts({ ...one, isRemoved: true });
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.1:80*1 9.0.0.2:80*1`]);
  });

  it("keeps TCP connections to an unreachable node open for a grace period, but moves UDP flows at once", () => {
    const ports = [port({}), port({ protocol: "udp" })];
    const bench = new Bench([put(task("n2", 2, { ports })), put(task("n3", 3, { ports }))]);
    const udp = `udp ${APP}:80 → 9.0.0.3:80*1`;
    const wait = (ms: number) => {
      bench.now += ms;
      bench.table.tick();
      return bench.services();
    };
    for (const turn of ["first", "second"]) {
      bench.applyFacts(judge("n2", "alive")).applyFacts(judge("n2", "unreachable"));
      expect(wait(4999), turn).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*0 9.0.0.3:80*1`, udp]);
    }
    expect([...bench.table.rows].flatMap(collectBackends).map(backendName)).to.deep.equal(["9.0.0.3:80", "9.0.0.3:80"]);
    expect(wait(1)).to.deep.equal([`tcp ${APP}:80 → 9.0.0.3:80*1`, udp]);
    bench.applyFacts(judge("n2", "forgotten"));
    expect(bench.table.draining).to.equal(0);
  });

  it("limits the grace period of an unreachable node to one minute", () => {
    const { view } = new Bench([put(task("n2", 2)), put(task("n3", 3)), judge("n2", "unreachable")]);
    let now = 0;
    const table = new VipTable({ node: "n1", addresses: [], pools: POOLS, drainMs: 300_000, now: () => now });
    table.begin(view.snapshot());
    now = 59_999;
    expect(table.tick().services.size).to.equal(0);
    now = 60_000;
    expect(table.tick().services.get(`tcp ${APP}:80`)?.after?.backends.map(backendName)).to.deep.equal(["9.0.0.3:80"]);
  });

  it("removes backends on unreachable nodes unless no others remain", () => {
    const bench = new Bench([put(task("n2", 2)), put(task("n3", 3)), judge("n2", "unreachable")]);
    bench.now += 5000;
    bench.table.tick();
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.3:80*1`]);
    bench.applyFacts(judge("n3", "unreachable"));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*1 9.0.0.3:80*1`]);
    expect([...bench.table.rows].map(({ lost }) => lost)).to.deep.equal([true]);
    bench.applyFacts(judge("n2", "alive"));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*1 9.0.0.3:80*0`]);
    bench.applyFacts(judge("n2", "forgotten"));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.3:80*1`]);
    bench.applyFacts(judge("n3", "forgotten"));
    expect(bench.services()).to.deep.equal([]);
  });

  it("uses an unreachable task while all other tasks start or stop", () => {
    const others = [put(task("n3", 3, { state: "killing" })), put(task("n3", 4, { health: "unhealthy" }))];
    const bench = new Bench([put(task("n2", 2)), ...others]).applyFacts(judge("n2", "unreachable"));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*1 9.0.0.3:80*0 9.0.0.4:80*0`]);
    bench.applyFacts(put(task("n3", 4)));
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 → 9.0.0.2:80*0 9.0.0.3:80*0 9.0.0.4:80*1`]);
    bench.applyFacts(others[1] as FactChange);
    bench.now += 5000;
    bench.table.tick();
    expect(bench.services().join()).to.include("9.0.0.2:80*1");
  });

  it("gives a dual-stack name an address in each family", () => {
    const addresses = [{ address: "9.0.0.1" }, { address: "fd01:b::1" }];
    const bench = new Bench([put(task("n1", 1, { addresses }))]);
    expect(bench.services()).to.have.length(2);
    expect(bench.services()[1]).to.match(/^tcp \[fd01:c::[0-9a-f]+\]:80 → \[fd01:b::1\]:80\*1$/);
  });

  it("moves all services of a name when its address changes", () => {
    const ports = [port({}), port({ container: 81, vips: ["/app:81"] }), port({ protocol: "udp" })];
    const bench = new Bench([put(task("n1", 1, { ports }))]);
    bench.applyFacts(put(vipFact("n2", "app.marathon", "11.0.0.7")));
    const changed = [
      "tcp 11.0.0.189:80",
      "tcp 11.0.0.189:81",
      "tcp 11.0.0.7:80",
      "tcp 11.0.0.7:81",
      "udp 11.0.0.189:80",
      "udp 11.0.0.7:80",
    ];
    expect([...(bench.last?.services.keys() ?? [])].sort()).to.deep.equal(changed);
    expect(bench.last?.names).to.deep.include({ name: "app.marathon", family: 4 });
    expect(bench.table.assignment({ name: "app.marathon", family: 4 })?.since).to.equal(1000);
  });

  it("reports which names have a local backend", () => {
    const bench = new Bench([put(task("n1", 1)), put(task("n2", 2, { ports: [port({ vips: ["/web:80"] })] }))]);
    const hosts = (name: string, family: 4 | 6 = 4) => bench.table.hasLocalBackend({ name, family });
    expect([hosts("app.marathon"), hosts("app.marathon", 6), hosts("web.marathon")]).to.deep.equal([
      true,
      false,
      false,
    ]);
  });

  it("reports address conflicts and serves the named virtual IP", () => {
    const bench = new Bench([put(task("n1", 1)), put(vipFact("n1", "app.marathon", "11.0.0.7"))]);
    const conflicting = task("n2", 2, { ports: [port({ vips: ["11.0.0.7:80", "11.0.0.7:81"] })] });
    bench.applyFacts(put(conflicting));
    expect(bench.services()).to.deep.equal(["tcp 11.0.0.7:80 → 9.0.0.1:80*1", "tcp 11.0.0.7:81 → 9.0.0.2:80*1"]);
    expect(bench.problems()).to.deep.equal([
      "tcp ip 11.0.0.7:80 is not served: tcp app.marathon:80 has the same address, protocol and port (tcp 11.0.0.7:80); choose another address or port",
    ]);
    bench.applyFacts(drop(task("n1", 1)));
    expect(bench.services()).to.deep.equal(["tcp 11.0.0.7:80 → 9.0.0.2:80*1", "tcp 11.0.0.7:81 → 9.0.0.2:80*1"]);
    expect(bench.problems()).to.deep.equal([]);
  });

  it("uses the first task's options and reports conflicting or invalid labels", () => {
    const bench = new Bench([
      put(task("n1", 1, { ports: [port({ balance: { scheduler: "rr", affinity: "60" } })] })),
      put(task("n2", 2, { ports: [port({ balance: { scheduler: "sh" }, vips: ["/app:80", "oh no"] })] })),
    ]);
    expect(bench.services()).to.deep.equal([`tcp ${APP}:80 rr 60s → 9.0.0.1:80*1 9.0.0.2:80*1`]);
    expect(bench.problems()).to.deep.equal([
      'task app.2 of app.marathon: VIP label "oh no" is not <name or address>:<port>, such as /app:80',
      `tcp ${APP}:80: tasks have conflicting L4LB_SCHEDULER values: rr, sh; using rr`,
    ]);
  });

  it("reports no change for an unchanged service", () => {
    const bench = new Bench([put(task("n1", 1))]).applyFacts(put(task("n1", 1, { health: "healthy" })));
    expect([...(bench.last?.services ?? [])]).to.deep.equal([]);
  });
});

const OWNERS = ["n1", "n2", "n3"] as const;
const owner = fc.constantFrom(...OWNERS);
const LABELS = ["/app:80", "app:80", "/web:80", "/web:81", "11.0.0.189:80", "11.0.0.7:80", "[fd01:c::1]:80", "bad"];
const anyFact: fc.Arbitrary<Fact> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc
      .record({
        owner,
        number: fc.integer({ min: 1, max: 5 }),
        labels: fc.subarray(LABELS),
        state: fc.constantFrom("running" as const, "killing" as const, "preparing" as const),
        health: fc.constantFrom("healthy" as const, "unhealthy" as const),
        dual: fc.boolean(),
        protocol: fc.constantFrom("tcp" as const, "udp" as const),
      })
      .map(({ owner, number, labels, state, health, dual, protocol }) => {
        const ports = [port({ vips: labels.sort(), protocol })];
        const addresses = [`9.0.0.${number}`, ...(dual ? [`fd01:b::${number}`] : [])].map((address) => ({ address }));
        return task(owner, number, { ports, state, health, addresses });
      }),
  },
  fc
    .record({
      owner,
      name: fc.constantFrom("app", "web"),
      last: fc.integer({ min: 1, max: 4 }),
      since: fc.integer({ min: 1, max: 4 }),
    })
    .map(({ owner, name, last, since }) => vipFact(owner, `${name}.marathon`, `11.0.0.${last}`, since)),
  owner.map(node),
);
const anyChange: fc.Arbitrary<FactChange> = fc.oneof(
  { weight: 6, arbitrary: anyFact.map(put) },
  { weight: 2, arbitrary: anyFact.map(drop) },
  fc
    .record({ owner, node: owner, isRemoved: fc.boolean() })
    .map(({ owner, node, isRemoved }) => ({ ...drainChange(owner, "node", node), isRemoved })),
  fc
    .record({ owner, verdict: fc.constantFrom("alive" as const, "unreachable" as const, "forgotten" as const) })
    .map(({ owner, verdict }) => judge(owner, verdict)),
);

describe("VipTable at scale", () => {
  it("reads no other task when one of 10,000 changes", () => {
    const reads = new Set<string>();
    const watched = trackReads(reads);
    const one = (number: number, overrides: Partial<Task> = {}): Fact =>
      watched(
        task("n2", number % 250, {
          id: `t${number}`,
          ports: [port({ vips: [`11.0.0.1:${number + 1}`] })],
          ...overrides,
        }),
      );
    const bench = new Bench(Array.from({ length: 10_000 }, (_, number) => put(one(number))));
    expect([reads.size, bench.table.rows.size]).to.deep.equal([10_000, 10_000]);
    const changed = one(77, { state: "killing" });
    reads.clear();
    bench.applyFacts(put(changed));
    expect([...reads]).to.deep.equal([changed.key]);
    expect([...(bench.last?.services.keys() ?? [])]).to.deep.equal(["tcp 11.0.0.1:78"]);
  });
});

describe("VipTable consistency", () => {
  it("treats a forgotten node's claims normally when it returns", () => {
    const bench = new Bench([put(nodeFact("n3")), judge("n3", "unreachable")]);
    bench.applyFacts(judge("n3", "forgotten"), put(vipFact("n3", "app.marathon", "11.0.0.1", 1)));
    bench.applyFacts(put(task("n1", 1)), put(vipFact("n1", "app.marathon", "11.0.0.2", 2)));
    expect(bench.services()).to.deep.equal(["tcp 11.0.0.1:80 → 9.0.0.1:80*1"]);
  });

  it("matches a freshly built table and reports every change", async () => {
    await fc.assert(
      fc.property(fc.array(fc.array(anyChange, { maxLength: 4 }), { maxLength: 25 }), (batches) => {
        const bench = new Bench();
        const reported = new Map<string, Service>();
        for (const batch of batches) {
          bench.applyFacts(...batch);
          for (const [name, { before, after }] of bench.last?.services ?? []) {
            expect(reported.get(name)).to.deep.equal(before);
            if (after === undefined) reported.delete(name);
            else reported.set(name, after);
          }
        }
        const rebuilt = tableOf(() => bench.now);
        rebuilt.begin(bench.view.snapshot());
        const wanted = [...rebuilt.rows].map(({ service }) => textOf(service)).sort();
        expect(bench.services()).to.deep.equal(wanted);
        expect([...reported.values()].map(textOf).sort()).to.deep.equal(wanted);
        expect(bench.problems().sort()).to.deep.equal([...rebuilt.problems()].sort());
        const rows = [...bench.table.rows];
        const idle = rows.filter(({ service }) => service.backends.every(({ weight }) => weight === 0));
        const causes = rows.flatMap(({ members }) => members.flatMap(({ drain }) => drain?.cause ?? []));
        const drained = (cause: string) => causes.filter((each) => each === cause).length;
        const backends = rows.flatMap(collectBackends);
        const { degraded, ...totals } = bench.table.rows.totals;
        expect([...degraded]).to.have.members(rows.filter((row) => row.lost || idle.includes(row)));
        expect(totals).to.deep.equal({
          backends: backends.length,
          localBackends: backends.filter(({ members }) => members.some(({ fact }) => fact.owner === "n1")).length,
          lost: rows.filter(({ lost }) => lost).length,
          idle: idle.length,
          drained: { killing: drained("killing"), unhealthy: drained("unhealthy"), drained: drained("drained") },
        });
      }),
      { numRuns: 500 },
    );
  });
});

describe("a local Docker task behind a host port", () => {
  it("is a backend at its container address unless local clients need the host port", () => {
    const task = sampleTask({
      mode: "bridge",
      runtime: "docker",
      agent: { id: "n1", addresses: ["10.0.0.1"] },
      addresses: [{ address: "172.17.0.5" }],
      ports: [{ protocol: "tcp", host: 31000, container: 80, vips: ["11.0.0.1:80"] }],
    });
    const view = new FactView();
    view.apply([put(taskFact("n1", task))]);
    const backends = (address: string, needsHostPorts: boolean): string[] => {
      const options = { node: "n1", addresses: [address], pools: POOLS, drainMs: 0, now: () => 0 };
      const table = new VipTable({ ...options, needsHostPorts: () => needsHostPorts });
      table.begin(view.snapshot());
      return [...table.rows].flatMap(({ service }) => service.backends.map(backendName));
    };
    expect(backends("10.0.0.1", false)).to.deep.equal(["172.17.0.5:80"]);
    expect(backends("10.0.0.1", true)).to.deep.equal(["10.0.0.1:31000"]);
    expect(backends("10.0.0.2", false)).to.deep.equal(["10.0.0.1:31000"]);
  });
});
