import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { addInstaller, CHECKSUMS, formatInstaller } from "../../../packaging/installer.ts";

const TOOLS = ["cat", "chmod", "cp", "cut", "mktemp", "rm", "sha256sum"];
const FILES = ["_1.2.3-4_amd64.deb", "_1.2.3-4_arm64.deb", "-1.2.3-4.x86_64.rpm", "-1.2.3-4.aarch64.rpm"];

// These tests make only dry runs. test/systemd/install-script.test.ts installs.
describe("install.sh", () => {
  let directory: string;
  let release: string;

  /** Pipes a script into a shell whose PATH describes a host. The host's package manager fails if it is called. */
  function runScript(args: string[], { machine = "x86_64", manager = "apt-get", script = formatInstaller() } = {}) {
    const PATH = mkdtempSync(join(directory, "bin-"));
    for (const tool of TOOLS) symlinkSync(Bun.which(tool) ?? tool, join(PATH, tool));
    const programs = { uname: `[ $1 = -s ] && echo Linux || echo ${machine}`, [manager]: "exit 1", curl: "exit 22" };
    for (const [name, text] of Object.entries(programs))
      writeFileSync(join(PATH, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    const options = { stdin: Buffer.from(script), env: { PATH, TMPDIR: join(directory, "tmp") } };
    const { exitCode, stdout, stderr } = Bun.spawnSync(["/bin/sh", "-s", "--", "--dry-run", ...args], options);
    expect(readdirSync(join(directory, "tmp"))).to.deep.equal([]);
    return { exitCode, stdout: stdout.toString(), stderr: stderr.toString() };
  }
  const fromRelease = (): string[] => ["--base-url", `file://${release}/`];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "installer-"));
    release = join(directory, "release");
    for (const path of [release, join(directory, "tmp")]) mkdirSync(path);
    for (const name of FILES) writeFileSync(join(release, `dcos-net${name}`), name);
    addInstaller(release);
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("has checksums that sha256sum accepts, also for itself", async () => {
    const lines = await Bun.$`sha256sum --check --strict ${CHECKSUMS}`.cwd(release).text();
    expect(lines.match(/: OK$/gm)).to.have.length(FILES.length + 1);
  });

  for (const [machine, manager, file] of [
    ["x86_64", "apt-get", "amd64.deb"],
    ["aarch64", "apt-get", "arm64.deb"],
    ["x86_64", "dnf", "x86_64.rpm"],
    ["aarch64", "zypper", "aarch64.rpm"],
    ["x86_64", "yum", "x86_64.rpm"],
  ] as const) {
    it(`selects the ${file} for ${manager}`, () => {
      const { exitCode, stdout } = runScript(fromRelease(), { machine, manager });
      expect(exitCode).to.equal(0);
      expect(stdout).to.match(new RegExp(`^\\+ ${manager} .*install .*${file}$`, "m"));
    });
  }

  it("refuses an unsupported architecture before it downloads", () => {
    const { stderr, ...rest } = runScript(fromRelease(), { machine: "riscv64" });
    expect(rest).to.deep.equal({ exitCode: 1, stdout: "" });
    expect(stderr).to.include("unsupported architecture: riscv64");
  });

  for (const [checksums, message] of [
    [`${"0".repeat(64)}  dcos-net_1.2.3-4_amd64.deb`, "wrong checksum"],
    ["0  dcos-net_9_amd64.deb\n", "cannot download"],
    ["0  dcos-net_1_amd64.deb\n0  dcos-net_2_amd64.deb\n", "lists both"],
    ["0  dcos-net_/../x_amd64.deb\n", "lists no"],
    ["<html>Sign in</html>\n", "lists no"],
  ] as const) {
    it(`reports "${message}" for the checksums ${JSON.stringify(checksums.slice(-28))}`, () => {
      writeFileSync(join(release, CHECKSUMS), checksums);
      const { exitCode, stdout, stderr } = runScript(fromRelease());
      expect(exitCode).to.equal(1);
      expect(stderr).to.include(message);
      expect(stdout).to.not.match(/^\+/m);
    });
  }

  it("rejects wrong arguments, and has no default URL", () => {
    for (const args of [
      [],
      ["--base-url"],
      ["--base-url=-o"],
      ["--base-url=http://127.0.0.1:1"],
      [...fromRelease(), "--haprox"],
    ])
      expect(runScript(args), args.join(" ")).to.include({ exitCode: 2, stdout: "" });
  });

  it("uses the URL of a published copy, unless the option overrides it", () => {
    const script = formatInstaller("https://example.org/v1");
    expect(runScript(["--help"], { script }).stdout).to.include("(default: https://example.org/v1)");
    expect(runScript([], { script }).stderr).to.include("cannot download https://example.org/v1/SHA256SUMS");
    expect(runScript(fromRelease(), { script }).exitCode).to.equal(0);
    expect(() => formatInstaller("https://example.org/it's")).to.throw("not a plain");
  });

  it("does nothing if its download is truncated", () => {
    const whole = formatInstaller();
    for (const length of [1000, whole.indexOf("\nprovide_wireguard\n"), whole.lastIndexOf("}")])
      expect(runScript(fromRelease(), { script: whole.slice(0, length) })).to.include({ exitCode: 2, stdout: "" });
  });
});
