import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { FEATURES } from "../../cli/features.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { findFilteredLinks } from "../../kernel/range-filter/range-filter.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { formatPrefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { bootBarrierFeature } from "../../overlay/encryption/agent/wireguard/boot-barrier.ts";
import { ENCRYPTION_TABLE } from "../../overlay/encryption/model.ts";
import { listUnreachableRoutes } from "../../overlay/observe.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type OverlayNetwork, openOverlayNetwork } from "../support/overlay/network.ts";
import { testCluster } from "../support/overlay/suite.ts";

describe("the barrier at the agent's start", () => {
  const cluster = testCluster(2);
  let network: OverlayNetwork;
  let directory: string;
  before(needsRoot);
  beforeEach(() => {
    network = openOverlayNetwork(cluster);
    directory = mkdtempSync(join(tmpdir(), "boot-barrier-"));
  });
  afterEach(() => {
    network.close();
    rmSync(directory, { recursive: true });
  });

  /** Starts only this feature on n1, as if the later features were still starting. */
  function start(mode: string, current: () => object | undefined = () => ({ cluster })) {
    const earlier = { source: { self: { id: "n1" }, current }, input: () => ({ mode }) };
    const host = { config: { run_dir: directory }, kernel: network.node(1).kernel, files: linuxFiles, log: SILENT_LOG };
    return bootBarrierFeature.start({ ...host, get: () => earlier } as never);
  }

  it("follows directly after the features that load the cluster and the mode", () => {
    const first = ["errors", "docker", "cluster", "encryption", "boot-barrier"];
    expect(FEATURES.slice(0, first.length).map(({ name }) => name)).to.deep.equal(first);
  });

  it("keeps host processes off the default route after a reboot, and lets no container start", async () => {
    const { kernel } = network.node(1);
    kernel.apply([
      { do: "link.delete", dev: "vtep1024" },
      ...listUnreachableRoutes(kernel).map((route) => ({ do: "route.delete", route }) as const),
      { do: "route.add", route: { dst: parsePrefix("0.0.0.0/0"), gateway: parseIp("10.0.0.2"), dev: "eth0" } },
    ]);
    const findRoute = () => kernel.enter(() => Bun.spawnSync(["ip", "route", "get", "9.0.1.2"]));
    expect(findRoute().stdout.toString()).to.include("dev eth0");
    expect((await start("required")).isRaised()).to.equal(true);
    expect(findRoute().stderr.toString()).to.include("No route to host");
    expect(findFilteredLinks(kernel, kernel.links()).map(({ name }) => name)).to.deep.equal(["eth0"]);
    expect(new ManagedTable(kernel.nftables, ENCRYPTION_TABLE).exists()).to.equal(false);
    expect(network.node(1).ping("10.0.0.2")).to.equal(true);
  });

  it("removes leftover VXLAN routes as soon as the cluster is known", async () => {
    const { kernel } = network.node(1);
    let known: object | undefined;
    const barrier = await start("required", () => known);
    expect(barrier.isRaised()).to.equal(false);
    known = { cluster };
    barrier.stateChanged?.();
    expect([barrier.isRaised(), kernel.link("vtep1024")]).to.deep.equal([true, undefined]);
    expect(listUnreachableRoutes(kernel).map(({ dst }) => formatPrefix(dst))).to.include("10.0.0.2/32");
  });

  it("changes nothing under `preferred`", async () => {
    const { kernel } = network.node(1);
    expect((await start("preferred")).isRaised()).to.equal(false);
    expect(kernel.link("vtep1024")?.up).to.equal(true);
    expect(findFilteredLinks(kernel, kernel.links())).to.deep.equal([]);
  });
});
