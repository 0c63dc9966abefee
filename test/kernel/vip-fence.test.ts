import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { cleanUp } from "../../agent/cleanup/resource.ts";
import { parseVipSettings } from "../../cluster/networks/vip-pools.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { FenceReconciler, fenceResources } from "../../l4lb/agent/fence.ts";
import type { DataplaneKind } from "../../l4lb/dataplane.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { changeVipRoutes, prepareVipDevice } from "../../l4lb/dataplanes/vip-device.ts";
import { NO_FENCE, readFence } from "../../l4lb/fence.ts";
import type { VipRow } from "../../l4lb/row.ts";
import { UsedDataplanes } from "../../l4lb/used-dataplanes.ts";
import { formatPrefix, type Prefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import { Retries } from "../../lib/scheduling/retries.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { readConfig } from "../support/agent/settings.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { runIn } from "../support/kernel/namespace-shell.ts";
import { Namespaces } from "../support/kernel/namespaces.ts";
import { service } from "../support/l4lb/vip-services.ts";
import { needsRoot } from "../support/needs-root.ts";

const SERVICES = ["udp 10.1.2.3:53", "tcp [fd02::9]:80", "tcp 11.0.0.1:80", "tcp 10.77.0.1:80"];
const INITIAL_STATE = {
  isRequired: true,
  isSettled: true,
  names: SERVICES,
  pools: ["11.0.0.0-11.255.255.255"],
  clusterRanges: [] as Prefix[] | undefined,
};
const POOL_PACKETS = ["11.0.0.0 udp 53", "11.255.255.255 tcp 80", "fd01:c::1 udp 53"];
const UPLINK = `
  ip link set lo up; ip link add name eth0 up type veth peer name switch; ip link set switch up
  ip address add 10.77.0.1/24 dev eth0; ip address add fd77::1/64 dev eth0 nodad
  ip route add default via 10.77.0.250; ip route add default via fd77::250`;

describe("the fence around virtual IPs", () => {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-fence-"));
  const machine = openLinux();
  const namespaces = new Namespaces(machine, directory);
  let kernel: Kernel;
  let count = 0;
  before(needsRoot);
  beforeEach(() => {
    ({ kernel } = namespaces.open(String(count++)));
    return runIn(kernel, UPLINK);
  });
  after(() => {
    namespaces.close();
    machine.close();
    rmSync(directory, { recursive: true });
  });

  function start(kind: DataplaneKind, initial: Partial<typeof INITIAL_STATE> = {}) {
    const files = new FakeDisk().files();
    const state = { ...structuredClone(INITIAL_STATE), ...initial };
    const { config } = readConfig({ text: "{}", file: "test", env: {} });
    const clock = fakeClock();
    files.makeDirectory(config.run_dir);
    files.makeDirectory(config.state_dir);
    new UsedDataplanes(files, config.state_dir).add(kind);
    const host = { config, kernel, files };
    const retries = new Retries(clock, SILENT_LOG);
    const toRow = (name: string) => ({ service: service(name, []) }) as VipRow;
    const servedTables = () =>
      state.pools.map((pool, index) => ({
        pools: parseVipSettings({ ...config, l4lb_pool: pool }).pools,
        rows: index === 0 ? state.names.map(toRow) : [],
      }));
    const fence = new FenceReconciler({
      ...host,
      clock,
      retries,
      isEncryptionRequired: () => state.isRequired,
      vips: () => ({ servedTables, isSettled: state.isSettled }),
      listClusterRanges: () => state.clusterRanges,
    });
    fence.followMode();
    expect(retries.list()).to.deep.equal([]);
    return { fence, state, clock, host };
  }

  /** Returns the link through which the kernel would send each packet, given as `ADDRESS PROTOCOL PORT`. */
  async function findLinks(...packets: readonly string[]): Promise<string[]> {
    const script = packets.map((packet) => packet.replace(/(\S+) (\S+) (\S+)/, "ip route get $1 ipproto $2 dport $3"));
    return (await runIn(kernel, script.join("\n"))).match(/(?<= dev )\S+/g) ?? [];
  }

  it("covers only the service's port of a literal address, and no address of the host", async () => {
    start("nftables");
    expect(await findLinks("10.1.2.3 udp 53", "fd02::9 tcp 80")).to.deep.equal(["minuteman", "minuteman"]);
    const others = ["10.1.2.3 tcp 53", "10.1.2.3 udp 54", "fd02::9 tcp 81", "10.77.0.1 tcp 80"];
    expect(await findLinks(...others)).to.deep.equal(["eth0", "eth0", "eth0", "lo"]);
  });

  it("covers the pools for the socket data plane, also after nftables is removed", async () => {
    const previous = openNftablesDataplane(kernel, systemClock);
    previous.prepare();
    start("socket");
    previous.remove();
    previous.close();
    const links = await findLinks("11.0.0.1 tcp 80", "10.1.2.3 udp 53", "11.0.0.2 tcp 80");
    expect(links).to.deep.equal(["minuteman", "minuteman", "minuteman"]);
  });

  it("follows the services, and repairs drift", async () => {
    const { fence, state, clock } = start("nftables");
    state.names = ["udp 10.1.2.3:54"];
    fence.noteServices();
    await clock.advance(200);
    expect(await findLinks("10.1.2.3 udp 54")).to.deep.equal(["minuteman"]);
    await clock.advance(63_000);
    expect(await findLinks("10.1.2.3 udp 53", "10.1.2.3 udp 54")).to.deep.equal(["eth0", "minuteman"]);
    await runIn(kernel, "ip link delete minuteman; ip rule delete priority 173");
    await clock.advance(2500);
    expect(await findLinks("10.1.2.3 udp 54")).to.deep.equal(["minuteman"]);
  });

  it("covers a literal address for one minute after each removal of its last task", async () => {
    const literals = ["udp 10.1.2.3:53", "tcp [fd02::9]:80"];
    const { fence, state, clock } = start("socket", { names: literals });
    const packets = ["10.1.2.3 udp 53", "fd02::9 tcp 80"];
    for (const names of [[], literals, []]) {
      state.names = names;
      fence.noteServices();
      await clock.advance(59_000);
      expect(await findLinks(...packets)).to.deep.equal(["minuteman", "minuteman"]);
    }
    await clock.advance(4000);
    expect(await findLinks(...packets)).to.deep.equal(["eth0", "eth0"]);
  });

  it("covers the whole pools without any service, before the services are settled and after drift", async () => {
    const { clock } = start("nftables", { isSettled: false, names: [] });
    const packets = [...POOL_PACKETS, "10.255.255.255 tcp 80", "12.0.0.0 tcp 80"];
    const expected = ["minuteman", "minuteman", "minuteman", "eth0", "eth0"];
    expect(await findLinks(...packets)).to.deep.equal(expected);
    await runIn(kernel, "ip link delete minuteman; ip rule delete priority 173");
    await clock.advance(2500);
    expect(await findLinks(...packets)).to.deep.equal(expected);
  });

  it("covers 2,000 names that ended before encryption was required, with one route for each pool", async () => {
    const addresses = Array.from({ length: 2000 }, (_, n) => `11.${n & 255}.${n >> 8}.1`);
    const { fence, state, clock } = start("socket", {
      isRequired: false,
      names: addresses.map((address) => `tcp ${address}:80`),
    });
    state.names = [];
    fence.noteServices();
    for (const isRequired of [true, false, true]) {
      state.isRequired = isRequired;
      fence.followMode();
      await clock.advance(300_000);
      const links = await runIn(
        kernel,
        `ip -batch - <<END\n${addresses.map((each) => `route get ${each}`).join("\n")}\nEND`,
      );
      expect(links.match(/(?<= dev )\S+/g)).to.deep.equal(addresses.map(() => (isRequired ? "minuteman" : "eth0")));
    }
    expect(readFence(kernel).routes).to.have.length(2);
  });

  it("spares the hosts that have a route within a pool, and follows those routes before it is settled", async () => {
    const { clock } = start("nftables", { isSettled: false, names: [] });
    const routes = ["11.1.0.0/16", "11.1.2.0/24", "11.255.255.255/32"].map((range) => `${range} via 10.77.0.250`);
    routes.push("fd01:c::100/120 via fd77::250", "8.0.0.0/5 via 10.77.0.250");
    const real = ["11.1.0.0", "11.1.255.255", "11.255.255.255", "fd01:c::1ff"].map((each) => `${each} tcp 80`);
    const others = ["11.0.255.255", "11.2.0.0", "11.255.255.254", "fd01:c::200"].map((each) => `${each} tcp 80`);
    for (const verb of ["add", "delete", "add"]) {
      await runIn(kernel, routes.map((route) => `ip route ${verb} ${route}`).join("\n"));
      await clock.advance(2500);
      expect(await findLinks(...real), verb).to.deep.equal(real.map(() => (verb === "add" ? "eth0" : "minuteman")));
      expect(await findLinks(...others), verb).to.deep.equal(others.map(() => "minuteman"));
    }
  });

  it("covers only the services in a pool that is the host's network, until a minute after they end", async () => {
    await runIn(kernel, "ip address add 11.0.0.9/8 dev eth0");
    prepareVipDevice(kernel);
    changeVipRoutes(kernel, "add", [parseIp("11.0.0.1")]);
    const { fence, state, clock } = start("nftables", { names: ["tcp 11.0.0.1:80", "tcp 11.0.0.2:80"] });
    changeVipRoutes(kernel, "delete", [parseIp("11.0.0.1")]);
    const packets = ["11.0.0.1 tcp 80", "11.0.0.2 udp 53", "11.0.0.3 tcp 80"];
    state.names = [];
    fence.noteServices();
    await clock.advance(59_000);
    expect(await findLinks(...packets)).to.deep.equal(["minuteman", "minuteman", "eth0"]);
    await clock.advance(4000);
    expect(await findLinks(...packets)).to.deep.equal(["eth0", "eth0", "eth0"]);
  });

  it("spares the nodes, and covers only services and the previous run's fence while they are unknown", async () => {
    const packets = ["11.0.0.1 tcp 80", "11.3.0.7 udp 53", "11.3.0.8 udp 53"];
    const { fence, state, clock } = start("socket", { clusterRanges: undefined });
    expect(await findLinks(...packets)).to.deep.equal(["minuteman", "eth0", "eth0"]);
    state.clusterRanges = [parsePrefix("11.3.0.7/32")];
    await clock.advance(2500);
    expect(await findLinks(...packets)).to.deep.equal(["minuteman", "eth0", "minuteman"]);
    fence.stop();
    await start("socket", { clusterRanges: undefined }).clock.advance(300_000);
    expect(await findLinks(...packets)).to.deep.equal(["minuteman", "eth0", "minuteman"]);
  });

  it("replaces leftover routes for single addresses of a pool", async () => {
    start("socket", { names: [] }).fence.stop();
    const old = ["11.0.0.1", "fd01:c::1"].map(
      (each) => `ip route add ${each} dev minuteman table 62173 proto ${VIP_ROUTE_PROTOCOL}`,
    );
    await runIn(kernel, old.join("\n"));
    await start("socket", { names: [] }).clock.advance(63_000);
    expect(readFence(kernel).routes.map(({ dst }) => formatPrefix(dst))).to.have.members(["11.0.0.0/8", "fd01:c::/64"]);
  });

  it("covers a new pool, and the previous one until it has drained", async () => {
    const { fence, state, clock } = start("socket");
    const packets = ["11.0.0.1 tcp 80", "12.0.0.1 tcp 81"];
    state.names = ["tcp 12.0.0.1:80"];
    state.pools.unshift("12.0.0.0-12.0.0.255");
    fence.noteServices();
    await clock.advance(300_000);
    expect(await findLinks(...packets)).to.deep.equal(["minuteman", "minuteman"]);
    state.pools.pop();
    fence.noteServices();
    await clock.advance(63_000);
    expect(await findLinks(...packets)).to.deep.equal(["eth0", "minuteman"]);
  });

  it("keeps the previous run's objects until the services are settled", async () => {
    start("nftables", { names: ["udp 10.1.2.3:53"] }).fence.stop();
    const { fence, state, clock } = start("nftables", { isSettled: false, names: [] });
    await clock.advance(120_000);
    expect(await findLinks("10.1.2.3 udp 53")).to.deep.equal(["minuteman"]);
    state.isSettled = true;
    fence.reconcile();
    expect(await findLinks("10.1.2.3 udp 53")).to.deep.equal(["minuteman"]);
    await clock.advance(63_000);
    expect(await findLinks("10.1.2.3 udp 53")).to.deep.equal(["eth0"]);
  });

  it("is removed when encryption is no longer required", () => {
    start("socket").fence.stop();
    start("socket", { isRequired: false });
    expect([readFence(kernel), kernel.link("minuteman")]).to.deep.equal([NO_FENCE, undefined]);
  });

  it("leaves the device to a data plane that needs it", () => {
    start("nftables").fence.stop();
    start("nftables", { isRequired: false });
    expect([readFence(kernel), kernel.link("minuteman")?.up]).to.deep.equal([NO_FENCE, true]);
  });

  it("is removed by a cleanup", async () => {
    const { host } = start("socket");
    const steps = await cleanUp(fenceResources(host), { dryRun: false, force: false });
    expect(steps).to.deep.equal([{ what: "routing table 62173 and its rules", did: "removed" }]);
    expect([fenceResources(host), kernel.link("minuteman")]).to.deep.equal([[], undefined]);
  });
});
