import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { OverlayReconciler } from "../../../overlay/apply.ts";
import { ISOLATION_TABLE } from "../../../overlay/isolation.ts";
import { findOverlayLeftovers } from "../../../overlay/leftovers.ts";
import { newOverlayMetrics } from "../../../overlay/metric.ts";
import { type FakeKernel, openFake } from "../../fake-kernel/kernel.ts";
import { snapshot } from "../../kernel/fixture.ts";
import { testCluster } from "../../support/overlay/suite.ts";

/** Unmanaged resources that differ from managed ones by a single marker. */
function makeForeign(kernel: FakeKernel): void {
  kernel.apply([
    { do: "link.add", link: { kind: "bridge", name: "m-theirs", up: true } },
    { do: "link.add", link: { kind: "vxlan", name: "vtep9", vni: 9, port: 64_000, learning: false, up: true } },
    { do: "address.add", address: { dev: "m-theirs", address: parsePrefix("10.0.0.1/24") } },
    {
      do: "route.add",
      route: { dst: parsePrefix("10.9.0.0/16"), gateway: parseIp("10.0.0.2"), dev: "m-theirs", protocol: 4 },
    },
    { do: "rule.add", rule: { family: 4, from: parsePrefix("9.0.0.0/8"), table: 42, priority: 500 } },
  ]);
  kernel.nftables.run(["add table inet theirs"]);
}

describe("findOverlayLeftovers", () => {
  let dir: string;
  let kernel: FakeKernel;

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "overlay-remains-"));
    writeFileSync(join(dir, "theirs.conf"), '{"name":"theirs"}');
    kernel = openFake();
    makeForeign(kernel);
  });

  afterEach(() => rmSync(dir, { recursive: true }));

  const leftovers = () => findOverlayLeftovers(kernel, linuxFiles, dir);
  const bringUp = () =>
    new OverlayReconciler({
      kernel,
      files: linuxFiles,
      metrics: newOverlayMetrics(),
      cni: { dir, dataDir: undefined },
    }).reconcile(testCluster(4), "n1");

  it("finds nothing on a clean node", () => {
    expect(leftovers()).to.deep.equal({ files: [], inUse: [], operations: [], isolation: false });
  });

  it("finds exactly the managed resources without cluster data", () => {
    const before = snapshot(kernel);
    bringUp();
    const { files, inUse, operations, isolation } = leftovers();
    expect(inUse).to.deep.equal([]);
    expect(isolation).to.equal(true);
    kernel.apply(operations);
    new ManagedTable(kernel.nftables, ISOLATION_TABLE).remove();
    for (const path of files) rmSync(path);
    expect(snapshot(kernel)).to.deep.equal(before);
    expect(kernel.nftables.outline("inet", ISOLATION_TABLE)).to.equal(undefined);
    expect(kernel.nftables.outline("inet", "theirs")).to.not.equal(undefined);
    expect(readdirSync(dir)).to.deep.equal(["theirs.conf"]);
    expect(leftovers()).to.deep.equal({ files: [], inUse: [], operations: [], isolation: false });
  });

  it("reports bridges in use and does not plan their removal", () => {
    bringUp();
    kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "veth1", peer: { name: "eth1" } } },
      { do: "link.set", dev: "veth1", set: { master: "m-dcos" } },
    ]);
    const { inUse, operations } = leftovers();
    expect(inUse).to.deep.equal(["m-dcos"]);
    expect(operations).to.not.deep.include({ do: "link.delete", dev: "m-dcos" });
    expect(operations).to.deep.include({ do: "link.delete", dev: "vtep1024" });
  });

  it("changes nothing", () => {
    bringUp();
    const before = snapshot(kernel);
    leftovers();
    expect(snapshot(kernel)).to.deep.equal(before);
  });
});
