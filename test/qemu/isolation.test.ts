import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect } from "chai";
import { buildDeb } from "../hosts/deb.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { QemuHost } from "../hosts/qemu-host.ts";
import { describePeer } from "../support/peer-needs.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
  unavailable: process.arch === "x64" ? undefined : "the QEMU image needs an x86-64 machine",
};
/** The suite starts vip-peer.ts from its own directory. */
const PROGRAMS = ["isolation-guest.ts", "../support/vip-peer.ts"];

// User-mode Linux has IPVS, but not the inet family of nftables.
describePeer("virtual IPs of the ipvs data plane and isolated overlays", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;

  before(async () => {
    const files: Record<string, Blob> = { "/suite/bun": Bun.file(process.execPath) };
    for (const program of PROGRAMS) {
      const { outputs } = await Bun.build({ entrypoints: [join(import.meta.dir, program)], target: "bun" });
      files[`/suite/${basename(program)}`] = new Blob(outputs);
    }
    const directory = mkdtempSync(join(tmpdir(), "deb-"));
    try {
      vm = await QemuHost.start(await buildDeb(directory), files);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
  after(() => vm?.stop());

  it("pass the suite that the other data planes pass", async () => {
    const output = await vm.must(`
      modprobe --all br_netfilter ip_vs; chmod 755 /suite/bun
      /suite/bun /suite/isolation-guest.ts 2>&1`);
    expect(output).to.match(/ [1-9]\d* passing/);
  });
});
