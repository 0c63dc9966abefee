import { expect } from "chai";
import * as fc from "fast-check";
import type { Dataplane } from "../../../../l4lb/dataplane.ts";
import { openNftablesDataplane } from "../../../../l4lb/dataplanes/nftables.ts";
import { planServices } from "../../../../l4lb/plan.ts";
import { type Service, serviceName } from "../../../../l4lb/service.ts";
import { formatIp, parseIp, parsePrefix } from "../../../../lib/address.ts";
import type { FailurePoint } from "../../../fake-kernel/failure.ts";
import { type FakeKernel, openFake } from "../../../fake-kernel/kernel.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { service, services, sorted } from "../../../support/l4lb/vip-services.ts";

const TABLE = ["inet", "dcos_l4lb"] as const;

function open(kernel: FakeKernel, clock = fakeClock()): Dataplane {
  const plane = openNftablesDataplane(kernel, clock);
  plane.prepare();
  return plane;
}

/** Reconciles to these services and returns the errors. */
function settle(plane: Dataplane, wanted: readonly Service[]): Error[] {
  return plane.apply(planServices(plane.read(), wanted)).filter((error) => error !== undefined);
}

/** Flows are deleted in the background. */
const flowsSettle = () => Bun.sleep(0);

describe("nftables data plane with a shared address", () => {
  it("reads the host's routes ahead, and notices a new route without reading them at once", () => {
    const kernel = openFake();
    const plane = openNftablesDataplane(kernel, fakeClock(), () => false);
    plane.prepare();
    expect(settle(plane, [service("tcp 192.0.2.7:80", ["10.0.0.2"])])).to.deep.equal([]);
    kernel.apply([
      { do: "link.add", link: { kind: "bridge", name: "lan", up: true } },
      { do: "route.add", route: { dst: parsePrefix("192.0.2.0/24"), dev: "lan" } },
    ]);
    const reading = plane.workAhead?.();
    expect(reading && [...reading].length).to.be.greaterThan(0);
    expect(plane.workAhead?.()).to.equal(undefined);
    const { routes } = kernel.inSteps;
    kernel.inSteps.routes = () => expect.fail("listed the routes again");
    expect(plane.isQuiet?.()).to.equal(false);
    kernel.inSteps.routes = routes;
    expect(settle(plane, plane.read())).to.deep.equal([]);
    expect(kernel.routes({ dev: "minuteman", family: 4 })).to.deep.equal([]);
  });

  it("notices a route that disappears while it reads ahead", () => {
    const kernel = openFake();
    const plane = open(kernel);
    expect(settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.2"])])).to.deep.equal([]);
    plane.prepare();
    const reading = plane.workAhead?.();
    expect(reading?.next().done).to.equal(false);
    kernel.apply([{ do: "route.delete", route: { dst: parsePrefix("11.0.0.1/32"), dev: "minuteman" } }]);
    Array.from(reading ?? []);
    settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.2"])]);
    expect(kernel.routes({ dev: "minuteman", family: 4 })).to.have.length(1);
  });
});

describe("nftables data plane with kernel failures", () => {
  it("applies accepted changes, reports the rest and converges on the next pass", async () => {
    const failure = fc.record({
      errno: fc.constantFrom("EBUSY", "ENOBUFS", "EEXIST", "ENOENT", "EPERM"),
      point: fc.constantFrom<FailurePoint>("nftables", "nftables", "conntrack", "route.append", "route.delete"),
      passing: fc.integer({ min: 0, max: 4 }),
    });
    await fc.assert(
      fc.property(services, services, fc.array(failure, { maxLength: 6 }), (first, second, failures) => {
        const kernel = openFake();
        const plane = open(kernel);
        expect(settle(plane, first)).to.deep.equal([]);
        for (const { errno, point, passing } of failures) kernel.failNext(errno, point, passing);
        const changes = planServices(plane.read(), second);
        const outcome = plane.apply(changes);
        kernel.forgetFailures();
        expect(outcome).to.have.length(changes.length);
        const left = new Set(plane.read().map(serviceName));
        for (const [index, change] of changes.entries()) {
          if (outcome[index] !== undefined) continue;
          const name = serviceName(change.do === "put" ? change.service : change.key);
          expect(left.has(name), name).to.equal(change.do === "put");
        }
        expect(settle(plane, second)).to.deep.equal([]);
        expect(sorted(plane.read())).to.deep.equal(sorted(second));
        const other = open(kernel);
        expect(sorted(other.read()), "as another object sees it").to.deep.equal(sorted(second));
      }),
      { numRuns: 40 },
    );
  });

  it("retries flow deletion until it succeeds", async () => {
    const kernel = openFake();
    const plane = open(kernel);
    settle(plane, [service("udp 11.0.0.1:53", ["10.0.0.1"])]);
    kernel.addFlow({
      protocol: 17,
      source: parseIp("10.9.9.9"),
      destination: parseIp("11.0.0.1"),
      sourcePort: 5353,
      destinationPort: 53,
      replySource: parseIp("10.0.0.1"),
      replySourcePort: 8080,
    });
    const wanted = [service("udp 11.0.0.1:53", ["10.0.0.2"])];
    kernel.failNext("ENOBUFS", "conntrack");
    expect(settle(plane, wanted), "the service itself is as wanted").to.deep.equal([]);
    await flowsSettle();
    expect([plane.isQuiet?.(), kernel.conntrack.list(4).length]).to.deep.equal([false, 1]);
    kernel.failNext("ENOBUFS", "conntrack");
    for (let attempt = 0; attempt < 2; attempt++) {
      expect(() => plane.prepare()).to.throw(/ENOBUFS/);
      await flowsSettle();
    }
    expect(kernel.conntrack.list(4)).to.deep.equal([]);
    plane.prepare();
    plane.read();
    expect(plane.isQuiet?.()).to.equal(true);
  });

  it("deletes a removed backend's affinity entries even if the service was damaged", () => {
    const kernel = openFake();
    const plane = open(kernel);
    const sticky = (client: string, backend: string) => ({
      key: `${client}0b0000010600000000500000`,
      data: `${backend}1f900000`,
    });
    const left = () => (kernel.nftables.rawElements(...TABLE, "sticky4_300") ?? []).map(({ key }) => key.slice(0, 8));
    const both = service("tcp 11.0.0.1:80", ["10.0.0.1", "10.0.0.2"], { affinity: 300 });
    const one = service("tcp 11.0.0.1:80", ["10.0.0.2"], { affinity: 300 });
    const elements = [sticky("0a090901", "0a000001"), sticky("0a090902", "0a000002")];
    const note = () =>
      kernel.nftables.changeElements(...TABLE, [
        { do: "create", set: "sticky4_300", elements: elements.filter(({ key }) => !left().includes(key.slice(0, 8))) },
      ]);
    settle(plane, [both]);
    note();
    settle(plane, [one]);
    expect(left()).to.deep.equal(["0a090902"]);
    settle(plane, [both]);
    note();
    const [named] = kernel.nftables.rawElements(...TABLE, "services4") ?? [];
    if (named === undefined) throw new Error("no service");
    kernel.nftables.changeElements(...TABLE, [{ do: "delete", set: "services4", elements: [named] }]);
    settle(plane, [one]);
    expect(left(), "after damage").to.deep.equal(["0a090902"]);
    settle(plane, []);
    expect(left()).to.deep.equal([]);
  });

  it("rereads the kernel and retries after a transient failure", () => {
    const kernel = openFake();
    const plane = open(kernel);
    const wanted = [service("tcp 11.0.0.1:80", ["10.0.0.1", "10.0.0.2"])];
    expect(settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.3"])])).to.deep.equal([]);
    kernel.failNext("EBUSY", "nftables");
    expect(settle(plane, wanted)).to.deep.equal([]);
    expect(plane.read()).to.deep.equal(wanted);
  });

  it("replans if another program changed elements since the last read", () => {
    const kernel = openFake();
    const plane = open(kernel);
    const wanted = [service("tcp 11.0.0.1:80", ["10.0.0.1"]), service("tcp 11.0.0.2:80", ["10.0.0.1", "10.0.0.2"])];
    expect(settle(plane, wanted)).to.deep.equal([]);
    for (const set of ["services4", "random4_1"]) {
      const elements = kernel.nftables.rawElements(...TABLE, set) ?? [];
      kernel.nftables.changeElements(...TABLE, [{ do: "delete", set, elements: elements.slice(0, 1) }]);
    }
    const changed = [
      service("tcp 11.0.0.1:80", ["10.0.0.9"]),
      service("tcp 11.0.0.2:80", ["10.0.0.2"], { scheduler: "rr" }),
    ];
    const outcome = plane.apply(changed.map((each) => ({ do: "put", service: each, before: undefined })));
    expect(outcome).to.deep.equal([undefined, undefined]);
    expect(sorted(plane.read())).to.deep.equal(sorted(changed));
  });

  it("reports an invalid service and creates the others", () => {
    const kernel = openFake();
    const plane = open(kernel);
    const many = Array.from({ length: 20 }, (_, index) => service(`tcp 11.0.0.1:${index + 1}`, ["10.0.0.1"]));
    const impossible = service("tcp 11.0.0.1:99", [["10.0.0.1", 70_000]]);
    const outcome = plane.apply([...many, impossible].map((each) => ({ do: "put", service: each, before: undefined })));
    expect(outcome.filter((error) => error !== undefined)).to.have.length(1);
    expect(outcome.at(-1)?.message).to.include("tcp 11.0.0.1:99").and.include("weight 70000");
    expect(plane.read()).to.have.length(20);
  });

  it("falls back to a bridge without the dummy driver, and fails if neither is supported", () => {
    const kernel = openFake();
    kernel.failNext("EOPNOTSUPP", "link.add");
    open(kernel);
    expect(kernel.link("minuteman")?.kind).to.equal("bridge");
    const other = openFake();
    other.failNext("EOPNOTSUPP", "link.add");
    other.failNext("EPERM", "link.add");
    expect(() => open(other)).to.throw(/EOPNOTSUPP.*EPERM.*load the kernel module dummy/);
  });
});

describe("nftables isQuiet", () => {
  const SERVICE = service("tcp 11.0.0.1:80", ["9.0.0.1"]);
  const pass = (plane: Dataplane) => {
    plane.prepare();
    plane.read();
  };

  it("is true after a pass or own changes, and false initially or when an address expires", () => {
    const kernel = openFake();
    const clock = fakeClock();
    const plane = open(kernel, clock);
    expect(plane.isQuiet?.(), "before it was read").to.equal(false);
    settle(plane, [SERVICE]);
    pass(plane);
    expect(plane.isQuiet?.(), "with a service").to.equal(true);
    plane.apply([{ do: "put", service: service("tcp 11.0.0.1:80", ["9.0.0.2"]), before: SERVICE }]);
    pass(plane);
    plane.apply([{ do: "delete", key: SERVICE, before: SERVICE }]);
    pass(plane);
    expect(plane.isQuiet?.(), "while its address lingers").to.equal(true);
    clock.spend(60_000);
    expect(plane.isQuiet?.(), "when it has to go").to.equal(false);
    pass(plane);
    pass(plane);
    expect([plane.isQuiet?.(), kernel.routes({ dev: "minuteman", family: 4 })]).to.deep.equal([true, []]);
  });

  it("needs no full pass for an address that expires", () => {
    const [kernel, clock] = [openFake(), fakeClock()];
    const plane = open(kernel, clock);
    settle(plane, [SERVICE]);
    settle(plane, []);
    pass(plane);
    pass(plane);
    clock.spend(60_000);
    Array.from(plane.workAhead?.() ?? []);
    expect([plane.isQuiet?.(), kernel.routes({ dev: "minuteman", family: 4 })]).to.deep.equal([true, []]);
  });

  it("stays true without a read when other tables change", () => {
    const kernel = openFake();
    const plane = open(kernel);
    settle(plane, [SERVICE]);
    pass(plane);
    let reads = 0;
    const { rawElements } = kernel.nftables;
    Object.assign(kernel.nftables, {
      rawElements: (...set: Parameters<typeof rawElements>) => {
        reads++;
        return rawElements(...set);
      },
    });
    kernel.nftables.run(["add table inet other", "add chain inet other c"]);
    expect(plane.isQuiet?.()).to.equal(true);
    kernel.nftables.run(["delete table inet other"]);
    const changed = service("tcp 11.0.0.1:80", ["9.0.0.2"]);
    expect(settle(plane, [changed])).to.deep.equal([]);
    pass(plane);
    expect([plane.isQuiet?.(), reads]).to.deep.equal([true, 0]);
    expect(open(kernel).read()).to.deep.equal([changed]);
  });

  it("is false until the next pass after rule, route or device drift, or with flow cleanup pending", async () => {
    const kernel = openFake();
    const plane = open(kernel);
    settle(plane, [SERVICE]);
    const damages: readonly (() => void)[] = [
      () => kernel.nftables.run(["flush chain inet dcos_l4lb choose4"]),
      () => kernel.apply([{ do: "route.delete", route: { dst: parsePrefix("11.0.0.1/32"), dev: "minuteman" } }]),
      () => kernel.apply([{ do: "link.set", dev: "minuteman", set: { up: false } }]),
      () => {
        kernel.failNext("EBUSY", "conntrack");
        plane.apply([{ do: "delete", key: SERVICE, before: SERVICE }]);
      },
    ];
    for (const [index, damage] of damages.entries()) {
      pass(plane);
      await flowsSettle();
      settle(plane, [SERVICE]);
      pass(plane);
      expect(plane.isQuiet?.(), `before ${index}`).to.equal(true);
      damage();
      await flowsSettle();
      expect([plane.isQuiet?.(), plane.isQuiet?.()], `after ${index}`).to.deep.equal([false, false]);
    }
  });
});

describe("nftables virtual IP addresses", () => {
  const routes = (kernel: FakeKernel) =>
    kernel.routes({ dev: "minuteman" }).flatMap(({ dst, protocol }) => (protocol === 172 ? [formatIp(dst.ip)] : []));

  it("remain for one minute after their last service to reject late clients", () => {
    const kernel = openFake();
    const clock = fakeClock();
    const plane = open(kernel, clock);
    const kept = service("tcp 11.0.0.2:80", ["10.0.0.1"]);
    expect(settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.1"]), kept])).to.deep.equal([]);
    expect(settle(plane, [kept])).to.deep.equal([]);
    plane.prepare();
    clock.spend(59_999);
    expect(plane.prepare().created).to.deep.equal([]);
    expect(routes(kernel)).to.have.members(["11.0.0.1", "11.0.0.2"]);
    clock.spend(1);
    expect(plane.prepare().created).to.deep.equal([]);
    expect(routes(kernel)).to.deep.equal(["11.0.0.2"]);
    expect(kernel.nftables.rawElements(...TABLE, "vips4")).to.deep.equal([{ key: "0b000002" }]);
  });

  it("are kept if a service returns within that minute", () => {
    const kernel = openFake();
    const clock = fakeClock();
    const plane = open(kernel, clock);
    const wanted = [service("tcp 11.0.0.1:80", ["10.0.0.1"])];
    settle(plane, wanted);
    settle(plane, []);
    plane.prepare();
    clock.spend(30_000);
    settle(plane, wanted);
    clock.spend(60_000);
    plane.prepare();
    expect(routes(kernel)).to.deep.equal(["11.0.0.1"]);
    expect(plane.read()).to.deep.equal(wanted);
  });

  it("lose only the unanswered handshakes of a backend, one second after its weight becomes 0", async () => {
    const [kernel, clock] = [openFake(), fakeClock()];
    const plane = open(kernel, clock);
    settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.1", "10.0.0.2"])]);
    await flowsSettle();
    const client = { protocol: 6, source: parseIp("10.9.9.9"), destination: parseIp("11.0.0.1"), destinationPort: 80 };
    const flow = { ...client, replySource: parseIp("10.0.0.1"), replySourcePort: 8080 };
    kernel.addFlow({ ...flow, sourcePort: 1 });
    kernel.addFlow({ ...flow, sourcePort: 2, isUnanswered: true });
    kernel.addFlow({ ...flow, sourcePort: 3, isUnanswered: true, replySource: parseIp("10.0.0.2") });
    settle(plane, [service("tcp 11.0.0.1:80", [["10.0.0.1", 0], "10.0.0.2"])]);
    for (const [ms, ports] of [
      [999, [1, 2, 3]],
      [1, [1, 3]],
    ] as const) {
      await clock.advance(ms);
      await flowsSettle();
      expect(kernel.conntrack.list(4).map(({ sourcePort }) => sourcePort)).to.deep.equal(ports);
    }
  });

  it("have only their own flows deleted when services are added or removed", async () => {
    const kernel = openFake();
    const plane = open(kernel);
    const flow = (destination: string, replySource: string, destinationPort = 80) => ({
      protocol: 6,
      source: parseIp("10.9.9.9"),
      destination: parseIp(destination),
      sourcePort: 40_000,
      destinationPort,
      replySource: parseIp(replySource),
      replySourcePort: 8080,
    });
    const left = () => kernel.conntrack.list(4).map(({ replySource }) => formatIp(replySource));
    settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.1", "10.0.0.2"])]);
    kernel.addFlow(flow("11.0.0.1", "10.0.0.1"));
    kernel.addFlow(flow("11.0.0.1", "10.0.0.2"));
    kernel.addFlow(flow("11.0.0.1", "10.0.0.3", 81));
    kernel.addFlow(flow("192.0.2.1", "10.0.0.4"));
    settle(plane, [service("tcp 11.0.0.1:80", [["10.0.0.1", 0], "10.0.0.2"])]);
    expect(left(), "one that only drains keeps them").to.have.length(4);
    settle(plane, [service("tcp 11.0.0.1:80", ["10.0.0.2"])]);
    await flowsSettle();
    expect(left()).to.have.members(["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
    settle(plane, []);
    await flowsSettle();
    expect(left()).to.have.members(["10.0.0.3", "10.0.0.4"]);
  });
});

describe("the nftables data plane with many services", () => {
  const range = (from: number, count: number) =>
    Array.from({ length: count }, (_, at) => service(`tcp 11.0.0.${from + at}:80`, ["10.0.0.1"]));
  const addFlow = (kernel: FakeKernel, destination: string, replySource: string, replySourcePort: number) => {
    const original = { protocol: 6, source: parseIp("10.9.9.9"), sourcePort: 40_000, destinationPort: 80 };
    kernel.addFlow({
      ...original,
      destination: parseIp(destination),
      replySource: parseIp(replySource),
      replySourcePort,
    });
  };

  it("scans conntrack once for several large batches of new services, but at once for a removal", async () => {
    const [kernel, clock] = [openFake(), fakeClock()];
    const plane = open(kernel, clock);
    const left = () => kernel.conntrack.list(4).map(({ destination }) => formatIp(destination));
    for (const address of ["11.0.0.1", "11.0.0.40"]) addFlow(kernel, address, address, 80);
    settle(plane, range(1, 20));
    await clock.advance(500);
    settle(plane, range(1, 40));
    addFlow(kernel, "11.0.0.2", "10.0.0.1", 8080);
    await flowsSettle();
    expect(left()).to.have.length(3);
    await clock.advance(500);
    await flowsSettle();
    expect(left()).to.deep.equal(["11.0.0.2"]);
    settle(plane, range(3, 80));
    await flowsSettle();
    expect(left()).to.deep.equal([]);
    settle(plane, range(3, 120));
    plane.close();
    expect(clock.pending()).to.equal(0);
  });

  it("keeps no copy of an expected service after a restart, and does not mistake a different one for it", () => {
    const kernel = openFake();
    settle(open(kernel), range(1, 2));
    const expected = [...range(1, 1), service("tcp 11.0.0.2:80", ["10.0.0.2"])];
    const found = sorted(open(kernel).read(expected));
    expect(found).to.deep.equal(range(1, 2));
    expect(found[0]).to.equal(expected[0]);
  });
});
