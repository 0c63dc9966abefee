import { expect } from "chai";
import { ContainerInspector } from "../../diagnosis/agent/container-inspector.ts";
import type { Kernel, Operation } from "../../kernel/kernel.ts";
import { ChangeWatch, MAX_REVISION_AGE_MS } from "../../kernel/netlink/change-watch.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import { type FakeClock, fakeClock } from "../support/fake-clock.ts";
import { needsRoot } from "../support/needs-root.ts";
import { until } from "../support/wait.ts";
import { type Fixture, openRealFixture } from "./fixture.ts";

describe("checks that wait for a change", () => {
  let fixture: Fixture;
  let kernel: Kernel;
  let clock: FakeClock;
  let watch: ChangeWatch;

  before(needsRoot);
  beforeEach(() => {
    fixture = openRealFixture();
    kernel = fixture.kernel;
    // Link-local addresses would appear at unpredictable times.
    kernel.setSysctl("net/ipv6/conf/default/disable_ipv6", "1");
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    clock = fakeClock();
    watch = kernel.enter(() => new ChangeWatch(() => false, clock));
    watch.changed();
  });
  afterEach(() => {
    watch?.close();
    fixture?.close();
  });

  /** Returns whether the revision has advanced, and whether `changed` is set afterward. */
  function observe(action: () => void): [boolean, boolean] {
    const before = watch.revision();
    action();
    return [watch.revision() > before, watch.changed()];
  }

  it("see each change of a link, address, route or rule once", () => {
    for (const operation of [
      { do: "link.set", dev: "lo", set: { mtu: 1500 } },
      { do: "address.add", address: { dev: "lo", address: parsePrefix("10.0.0.1/24") } },
      { do: "route.add", route: { dst: parsePrefix("10.9.0.0/24"), dev: "lo", table: 7 } },
      { do: "rule.add", rule: { family: 4, table: 7 } },
    ] satisfies Operation[]) {
      expect(
        observe(() => kernel.apply([operation])),
        operation.do,
      ).to.deep.equal([true, true]);
      expect(
        observe(() => {}),
        operation.do,
      ).to.deep.equal([false, false]);
    }
  });

  it("count a route, but neither a new link nor the expiry, as a change of the routes", () => {
    const before = watch.notifications();
    clock.spend(MAX_REVISION_AGE_MS);
    expect(watch.notifications()).to.deep.equal(before);
    kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "a", up: true, peer: { name: "b" } } },
      { do: "link.set", dev: "b", set: { up: true } },
    ]);
    kernel.setSysctl("net/ipv6/conf/a/disable_ipv6", "0");
    kernel.apply([{ do: "address.add", address: { dev: "a", address: parsePrefix("fe80::9/64"), noDad: true } }]);
    expect(watch.notifications()).to.include({ routes: before.routes }).and.not.include({ all: before.all });
    kernel.apply([{ do: "route.add", route: { dst: parsePrefix("fd00:9::/64"), dev: "a" } }]);
    expect(watch.notifications().routes).to.be.above(before.routes);
  });

  it("see the replacement and the deletion of a virtual IP's route, but not its addition", () => {
    const route = { dst: parsePrefix("11.0.0.1/32"), dev: "lo", protocol: VIP_ROUTE_PROTOCOL };
    const hostRoutes = kernel.watchHostRoutes("lo");
    try {
      for (const [operation, isSeen] of [
        [{ do: "route.append", route }, false],
        [{ do: "route.replace", route: { ...route, mtu: 1400 } }, true],
        [{ do: "route.delete", route }, true],
      ] satisfies [Operation, boolean][]) {
        const seen = [...observe(() => kernel.apply([operation])), hostRoutes.changed()];
        expect(seen, operation.do).to.deep.equal([isSeen, isSeen, isSeen]);
      }
    } finally {
      hostRoutes.close();
    }
  });

  it("see routing sysctls and the expiry", () => {
    for (const path of ["ipv4/ip_forward", "ipv4/conf/lo/rp_filter", "ipv6/conf/all/forwarding"]) {
      const flip = () => kernel.setSysctl(`net/${path}`, kernel.sysctl(`net/${path}`) === "1" ? "0" : "1");
      expect(observe(flip)[0], path).to.equal(true);
    }
    expect(observe(() => clock.spend(MAX_REVISION_AGE_MS))).to.deep.equal([true, false]);
  });

  it("ignore the neighbors of ordinary links, unless notifications were lost", () => {
    kernel.apply([{ do: "link.add", link: { kind: "veth", name: "a", peer: { name: "b" } } }]);
    watch.changed();
    const churn = (count: number) => () =>
      kernel.apply(
        Array.from({ length: count }, (_, index): Operation => {
          const neighbor = { dev: "a", ip: parseIp("10.0.0.9"), mac: `52:54:00:00:00:0${index % 2}`, permanent: true };
          return { do: "neighbor.replace", neighbor };
        }),
      );
    expect(observe(churn(10))).to.deep.equal([false, false]);
    expect(observe(churn(30_000))).to.deep.equal([true, true]);
  });

  it("see the neighbors of a tunnel, except those of multicast groups", () => {
    kernel.apply([{ do: "link.add", link: { kind: "veth", name: "a", peer: { name: "b" } } }]);
    kernel.setSysctl("net/ipv6/conf/a/disable_ipv6", "0");
    watch.close();
    watch = kernel.enter(() => new ChangeWatch(() => true, clock));
    watch.changed();
    for (const [address, isChange] of [
      ["10.0.0.9", true],
      ["fd00::9", true],
      ["224.0.0.22", false],
      ["ff02::16", false],
    ] as const) {
      const neighbor = { dev: "a", ip: parseIp(address), mac: "52:54:00:00:00:01", permanent: true };
      const addAndDelete = () =>
        kernel.apply([
          { do: "neighbor.replace", neighbor },
          { do: "neighbor.delete", neighbor },
        ]);
      expect(observe(addAndDelete), address).to.deep.equal([isChange, isChange]);
    }
  });

  it("inspect a container of a large host again only after activity, a change or a request", async () => {
    const container = fixture.another();
    container.kernel.setSysctl("net/ipv6/conf/default/disable_ipv6", "1");
    kernel.apply([
      { do: "link.add", link: { kind: "bridge", name: "br" } },
      { do: "link.add", link: { kind: "veth", name: "port", peer: { name: "eth0", netns: container.netns } } },
      { do: "link.set", dev: "port", set: { master: "br" } },
    ]);
    let revision = 0;
    const host = new Proxy(kernel, {
      get: (target, key: keyof Kernel) =>
        key === "revision" ? () => revision : (target[key] as () => unknown).bind(target),
    });
    const inspector = new ContainerInspector(host, 0);
    const bridges = ["br"];
    const readMtus = async (isThorough = false) => (await inspector.inspect(bridges, isThorough)).map(({ mtu }) => mtu);
    const setMtu = (mtu: number) => container.kernel.apply([{ do: "link.set", dev: "eth0", set: { mtu } }]);
    expect(await readMtus()).to.deep.equal([]);
    const script = "echo in; while read -r _; do echo 2>/dev/null >/dev/udp/10.0.0.9/9; echo sent; done";
    const child = container.kernel.enter(() => Bun.spawn(["bash", "-c", script], { stdin: "pipe" }));
    try {
      const output = child.stdout.getReader();
      await output.read();
      expect(await readMtus(), "a process that starts late").to.deep.equal([1500]);
      // The kernel can release the sockets of an inspection late, which counts as activity.
      await until(async () => {
        const [first] = await inspector.inspect(bridges, false);
        return (await inspector.inspect(bridges, false))[0] === first;
      }, "the result to be reused");
      setMtu(1400);
      child.stdin.write("\n");
      await child.stdin.flush();
      await output.read();
      expect(await readMtus(), "a packet without a route").to.deep.equal([1400]);
      setMtu(1300);
      expect(await readMtus(true), "a request").to.deep.equal([1300]);
      await readMtus();
      setMtu(1280);
      revision++;
      expect(await readMtus(), "a new revision").to.deep.equal([1280]);
    } finally {
      child.kill();
      await child.exited;
    }
    expect(await readMtus(), "the end of the process").to.deep.equal([]);
  });
});
