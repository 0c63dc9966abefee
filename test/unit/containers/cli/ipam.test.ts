import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createApp } from "../../../../agent/cli/app.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { runCommand, runCommandLine } from "../../../support/agent/command-line.ts";

describe("dcos-net ipam with foreign files in the lease directory", () => {
  let directory: string;
  let options: readonly string[];
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "ipam-command-"));
    const dataDir = join(directory, "leases");
    options = ["--data-dir", dataDir, "--cni-dir", directory];
    for (const name of ["shop", "zoo", "b c", "-x", "näh"]) mkdirSync(join(dataDir, name), { recursive: true });
    writeFileSync(join(dataDir, "shop", "10.5.0.2"), "a\neth0");
    for (const name of ["shop", "out of order "]) {
      const ipam = { type: "host-local", dataDir, subnet: "10.5.0.0/29" };
      writeFileSync(join(directory, `${name}.conf`), JSON.stringify({ name, type: "bridge", ipam }));
    }
    writeFileSync(join(directory, "comma.conf"), '{\n "name": "x",\n}');
    expect(Bun.spawnSync(["mkfifo", join(directory, "pipe.conf")]).exitCode).to.equal(0);
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("shows valid networks and reports why it skipped the others", async () => {
    // Opening a FIFO would block until a writer appears.
    expect(Bun.spawnSync(["mkfifo", join(directory, "leases", "zoo", "10.6.0.2")]).exitCode).to.equal(0);
    const { status, output, notes } = await runCommand(["ipam", "show", ...options, "--json"]);
    expect(status).to.equal(0);
    expect(JSON.parse(output).map(({ network }: { network: string }) => network)).to.deep.equal(["shop", "zoo"]);
    for (const name of ["b c", "-x", "näh", "out of order "])
      expect(notes).to.include(`skipped: network ${JSON.stringify(name)}: a network name must`);
    expect(notes).to.match(/comma\.conf: line 2, column 13: trailing comma/);
    expect(notes).to.match(/pipe\.conf: .*the path is a named pipe/);
  });

  it("checks the readable networks and exits 1 if any were skipped", async () => {
    const { status, output } = await runCommand(["ipam", "check", ...options]);
    expect([status, output]).to.deep.equal([1, "every readable lease is valid"]);
    const one = await runCommand(["ipam", "check", ...options, "--network", "shop"]);
    expect([one.status, one.output]).to.deep.equal([0, "every lease is valid"]);
  });

  it("does not list an address as released if its lease cannot be removed", async () => {
    const valid = join(directory, "valid.json");
    writeFileSync(valid, "[]");
    writeFileSync(join(directory, "leases", "shop", "10.5.0.3"), "b\neth0");
    const lines: string[] = [];
    const remove = (path: string) => {
      if (path.endsWith("/10.5.0.2")) throw new Error("disk error");
      return linuxFiles.remove(path);
    };
    const app = createApp(FEATURES, { line: (text) => void lines.push(text), note: () => {} }, {});
    Object.assign(app, { files: { ...linuxFiles, remove } });
    const args = ["ipam", "gc", "--network", "shop", "--valid", valid, ...options.slice(0, 2)];
    expect(await runCommandLine(args, app)).to.equal(1);
    expect(lines).to.deep.equal(["released 10.5.0.3", "failed: disk error", "1 address in shop"]);
  });

  it("reports the position of an error in the attachment list", async () => {
    const valid = join(directory, "valid.json");
    writeFileSync(valid, '[{"containerID": "a", "ifname": "eth0"},\n {"containerID": "b"}]');
    const { status, notes } = await runCommand([
      "ipam",
      "gc",
      "--network",
      "shop",
      "--valid",
      valid,
      ...options.slice(0, 2),
    ]);
    expect(status).to.equal(1);
    expect(notes).to.include('line 2, column 2: {"containerID":"b"} must have containerID and ifname');
  });
});
