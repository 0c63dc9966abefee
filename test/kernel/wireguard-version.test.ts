import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { hasKernelWireguard } from "../../kernel/links/wireguard-netlink.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { WireguardDevice } from "../../overlay/encryption/agent/wireguard/device.ts";
import { findWireguardGo } from "../../overlay/encryption/agent/wireguard/support.ts";
import { parseVersion, readProcessVersion } from "../../overlay/encryption/agent/wireguard/version.ts";
import { listCommands } from "../support/diagnosis/remedies.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { retry } from "../support/wait.ts";

describe("the version of a running wireguard-go", () => {
  const path = process.env["PATH"];
  let lab: NamespaceLab;
  before(needsRoot);
  beforeEach(() => {
    lab = new NamespaceLab();
  });
  afterEach(() => {
    process.env["PATH"] = path;
    lab.close();
  });

  it("is unknown if the process has exited", async () => {
    expect(await readProcessVersion(Bun.spawnSync(["true"]).pid)).to.equal(undefined);
  });

  it("tells a TUN link with offloads from one without", () => {
    const { kernel } = lab.open("node");
    lab.run("node", "ip tuntap add plain mode tun; ip tuntap add offloaded mode tun vnet_hdr");
    expect(["plain", "offloaded"].map((name) => kernel.link(name)?.hasTunOffloads)).to.deep.equal([undefined, true]);
  });

  it("is reported after an upgrade of the file, until the link is deleted", async function () {
    const [{ kernel }, installed = "false"] = [lab.open("node"), findWireguardGo()];
    const version = parseVersion(Bun.spawnSync([installed, "--version"]).stdout.toString());
    if (hasKernelWireguard(kernel) || version !== "0.0.20220316")
      skipBecause(this, "needs Debian 12's wireguard-go, and a kernel without WireGuard");
    const directory = mkdtempSync(join(tmpdir(), "dcos-net-wireguard-"));
    lab.onClose(() => rmSync(directory, { recursive: true }));
    const program = join(directory, "wireguard-go");
    copyFileSync(installed, program);
    process.env["PATH"] = `${directory}:${path}`;
    const device = new WireguardDevice(kernel, linuxFiles);
    try {
      await device.create();
      rmSync(program);
      writeFileSync(program, "#!/bin/sh\necho wireguard-go v0.0.20250522\n", { mode: 0o755 });
      const { cause, remedy } = (await device.findNotice()) ?? expect.fail();
      expect(cause).to.include(`wireguard-go ${version} `);
      lab.run("node", listCommands(remedy).join("\n"));
      await retry(() => expect(device.hasProcess()).to.equal(false));
      expect([device.open(), await device.findNotice()]).to.deep.equal([undefined, undefined]);
    } finally {
      await device.remove();
    }
  });
});
