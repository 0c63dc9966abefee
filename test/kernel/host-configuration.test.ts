import { expect } from "chai";
import { ensureGateways } from "../../cni/bridge-device.ts";
import { trackUnmanagedRoutes } from "../../containers/cleanup/routes.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { ScratchNamespaces } from "../../kernel/netns/scratch.ts";
import { TrialNetwork } from "../../kernel/netns/trial-network.ts";
import { IpvsAddresses } from "../../l4lb/dataplanes/ipvs-addresses.ts";
import { SharedAddresses } from "../../l4lb/dataplanes/nftables-shared.ts";
import { changeVipRoutes, prepareVipDevice, readVipRoutes, removeVipRoutes } from "../../l4lb/dataplanes/vip-device.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { runSteps } from "../../lib/scheduling/steps.ts";
import { OverlayReconciler } from "../../overlay/apply.ts";
import { findOverlayLeftovers } from "../../overlay/leftovers.ts";
import { newOverlayMetrics } from "../../overlay/metric.ts";
import { isEmpty } from "../../overlay/plan.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { needsRoot } from "../support/needs-root.ts";
import { testCluster } from "../support/overlay/suite.ts";

describe("the host's own network configuration", () => {
  const files = new FakeDisk().files();
  const vips = ["11.0.0.1", "fd01:c::1"].map(parseIp);
  let scratch: ScratchNamespaces;
  let kernel: Kernel;

  before(needsRoot);
  beforeEach(() => {
    scratch = new ScratchNamespaces(openLinux());
    kernel = new TrialNetwork(scratch).host;
    ip("link add lan0 up type bridge");
    ip("address add 172.30.0.1/24 dev lan0");
  });
  afterEach(() => scratch[Symbol.dispose]());

  function ip(command: string): string {
    const { stdout, stderr, exitCode } = kernel.enter(() => Bun.spawnSync(["ip", ...command.split(" ")]));
    expect(exitCode, stderr.toString()).to.equal(0);
    return stdout.toString();
  }

  function reconcile() {
    const cluster = testCluster(2, { overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }] });
    const reconciler = new OverlayReconciler({ kernel, files, metrics: newOverlayMetrics(), cni: undefined });
    return reconciler.reconcile(cluster, cluster.nodes[0]?.name ?? "").plan;
  }

  const removeOverlay = () => kernel.apply(findOverlayLeftovers(kernel, files, "/cni").operations);

  for (const [route, isBlocking] of [
    ["9.0.1.0/24 via 172.30.0.2", true],
    ["9.0.1.64/26 via 172.30.0.2", true],
    ["9.0.0.0/25 via 172.30.0.2", true],
    ["blackhole 9.0.1.0/24", true],
    ["9.0.1.0/24 via 172.30.0.2 metric 50", false],
    ["9.0.0.0/24 via 172.30.0.2", false],
    ["default via 172.30.0.2 table 42", false],
  ] as const) {
    it(`keeps and reports the route ${route}`, () => {
      ip(`route add ${route}`);
      const original = ip("-4 route show table all");
      reconcile();
      const plan = reconcile();
      expect(isEmpty(plan)).to.equal(true);
      expect(plan.routeConflicts.map(({ blockedRoute }) => blockedRoute !== undefined)).to.deep.equal([isBlocking]);
      removeOverlay();
      expect(ip("-4 route show table all")).to.equal(original);
      reconcile();
      ip(`route delete ${route}`);
      expect(reconcile().routeConflicts).to.deep.equal([]);
      expect(ip("route get 9.0.1.65")).to.include("vtep1024");
    });
  }

  it("keeps the addresses of another link that has the tunnel's name", () => {
    ip("link add vtep1024 type bridge");
    ip("address add 172.31.0.1/24 dev vtep1024");
    expect(reconcile).to.throw("vtep1024 is a bridge link");
    expect(ip("address show vtep1024")).to.include("172.31.0.1/24");
  });

  it("gets policy rules that systemd-networkd leaves alone", () => {
    reconcile();
    expect(ip("-details rule")).to.include("from 9.0.0.0/8 lookup 42 proto kernel");
    removeOverlay();
    expect(ip("rule")).not.to.include("lookup 42");
  });

  it("is listed by cleanup if a route disappears with a managed link", () => {
    reconcile();
    ip("route add 172.31.0.0/24 via 9.0.0.5");
    const listLostRoutes = trackUnmanagedRoutes(kernel);
    removeOverlay();
    expect(listLostRoutes().map(({ what }) => what)).to.deep.equal([
      "the unmanaged route 172.31.0.0/24 via 9.0.0.5 dev m-dcos, together with its link",
    ]);
  });

  it("keeps routes to virtual IPs", () => {
    for (const address of ["11.0.0.1", "fd01:c::1"]) ip(`route add ${address} dev lan0`);
    const original = kernel.routes({ dev: "lan0" });
    prepareVipDevice(kernel);
    for (const attempt of ["first", "repeated"])
      expect(changeVipRoutes(kernel, "add", vips), attempt).to.deep.equal([undefined, undefined]);
    expect(runSteps(readVipRoutes(kernel))).to.deep.equal(vips);
    removeVipRoutes(kernel);
    expect(kernel.routes({ dev: "lan0" })).to.deep.include.members(original);
  });

  it("is not read again for a shared virtual IP until a route or its link changes", () => {
    const shared = new SharedAddresses(kernel, fakeClock(), () => false);
    ip("link add vpn0 up type bridge");
    ip("route add 10.50.0.0/24 dev vpn0");
    shared.reset([parseIp("10.50.0.7")]);
    ip("link add veth0 up type veth peer name veth1");
    expect([shared.readAhead(), shared.isCurrent()]).to.deep.equal([undefined, true]);
    ip("link set vpn0 down");
    expect(shared.isCurrent()).to.equal(false);
    ip("route add default via 172.30.0.2");
    expect(shared.isCurrent()).to.equal(true);
  });

  it("keeps the local route of an address that is also an IPVS virtual IP", () => {
    const addresses = new IpvsAddresses(kernel);
    addresses.prepare([parseIp("172.30.0.1")]);
    addresses.remove();
    expect(ip("route show table local")).to.include("local 172.30.0.1 dev lan0");
  });

  it("has IPv6 enabled only on managed links if IPv6 is disabled", () => {
    kernel.setSysctl("net/ipv6/conf/all/disable_ipv6", "1");
    prepareVipDevice(kernel);
    expect(changeVipRoutes(kernel, "add", vips)).to.deep.equal([undefined, undefined]);
    ip("link add cni0 up type bridge");
    const notes: string[] = [];
    ensureGateways(kernel, "cni0", [parsePrefix("fd88::1/64")], false, (note) => void notes.push(note));
    expect(ip("address show cni0")).to.include("fd88::1/64");
    expect(notes).to.include("changed sysctl net/ipv6/conf/cni0/disable_ipv6 from 1 to 0");
    expect(kernel.sysctl("net/ipv6/conf/lan0/disable_ipv6")).to.equal("1");
  });
});
