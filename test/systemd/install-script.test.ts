import { appendFileSync, copyFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import manifest from "../../package.json" with { type: "json" };
import { waitForStatus } from "../hosts/agent.ts";
import { buildDeb } from "../hosts/deb.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { ReleaseServer } from "../hosts/release-server.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { findCommand } from "../support/manual/manual.ts";
import { readAgentPid, readUnitState, STOPPED, usePair } from "./cluster.ts";

const TREE = join(import.meta.dir, "../..");
const ARCHIVE = `dcos-net-${manifest.version}-linux-${process.arch}.tar.gz`;
const LATER_REVISION = 1_000_000;

const install = (url: string, options = ""): string =>
  `URL=${url}; ${findCommand("docs/start/install.md", "curl").trim()} ${options}`;
const listChanges = (host: SystemdHost): Promise<string> =>
  host.must("dpkg-query --show; ls /usr/bin /etc/systemd/system /var/lib/apt/lists; ls -d /tmp/tmp.* || true");

restAtFullLevel();

describePeer("the install script", { programs: ["dpkg-deb", "debootstrap", "zstd"] }, function () {
  this.timeout(MAX_UPTIME_MS);
  const getPair = usePair();
  let server: ReleaseServer;

  before("serve a release", async () => {
    const { lan } = getPair();
    server = await ReleaseServer.start(lan);
    await Promise.all(lan.hosts.map((host) => server.prepareHost(host)));
  });

  it("changes nothing in a dry run, or if the package is damaged or missing", async () => {
    const { master } = getPair();
    const untouched = await listChanges(master);
    expect(await master.must(install(server.url, "--haproxy --dry-run"))).to.match(/^\+ apt-get install .* haproxy$/m);
    const name = `dcos-net_1-1_${await master.must("dpkg --print-architecture")}.deb`;
    const url = await server.publish("broken", async (directory) => writeFileSync(join(directory, name), "package"));
    appendFileSync(server.path(`broken/${name}`), "damage");
    const damaged = await master.run(install(url, "--haproxy"));
    expect([damaged.code, damaged.stderr.includes("wrong checksum")]).to.deep.equal([1, true]);
    rmSync(server.path(`broken/${name}`));
    const missing = await master.run(install(url, "--haproxy"));
    expect([missing.code, missing.stderr.includes(`cannot download ${url}/${name}`)]).to.deep.equal([1, true]);
    expect(await listChanges(master)).to.equal(untouched);
  });

  it("installs the package, HAProxy and everything that encryption needs", async () => {
    const { master } = getPair();
    expect(await master.must(install(server.url, "--haproxy"))).to.include("dcos-net init");
    expect(await master.must("haproxy -v")).to.include("HAProxy version");
    expect(await readUnitState(master, "haproxy")).to.deep.equal(STOPPED);
    await master.must("dcos-net init; dcos-net encryption set required");
    await master.retry("ip link show dcos-wg");
    await waitForStatus(master, ({ healthy }) => healthy);
    expect(await master.must("ls -d /tmp/tmp.* || true")).to.equal("");
  });

  it("upgrades the package and restarts the agent, but leaves an existing HAProxy's service alone", async () => {
    const { master } = getPair();
    const url = await server.publish("later", (directory) => buildDeb(directory, LATER_REVISION));
    await master.must("systemctl enable haproxy");
    const pid = await readAgentPid(master);
    expect(await master.must(install(url, "--haproxy"))).to.include("dcos-net status");
    expect(await master.must("dpkg-query --show dcos-net")).to.include(`-${LATER_REVISION}`);
    expect(await readAgentPid(master)).to.not.equal(pid);
    expect(await master.must("systemctl is-enabled haproxy")).to.equal("enabled");
    await waitForStatus(master, ({ healthy }) => healthy);
  });

  it("installs and upgrades the archive with wget on a host without a package manager", async () => {
    const { worker } = getPair();
    await Bun.$`${process.execPath} packaging/archive.ts`.cwd(TREE).quiet();
    const copy = async (directory: string) => copyFileSync(join(TREE, "dist", ARCHIVE), join(directory, ARCHIVE));
    const url = await server.publish("archive", copy);
    await worker.must(`
      apt-get update; apt-get install --yes libnftables1
      rm /usr/bin/apt-get /usr/bin/curl; ln -sf "$(command -v busybox)" /usr/bin/wget`);
    const command = `wget -qO- ${url}/install.sh | sh -s -- --base-url ${url}`;
    expect((await worker.run(`${command} --haproxy`)).code).to.equal(1);
    await worker.must(`test ! -e /usr/bin/dcos-net; ${command}; test -x /opt/cni/bin/dcos`);
    expect((await worker.run("dcos-net init")).stderr).to.include("install the wireguard-go package");
    await worker.must("dcos-net init --no-encrypt");
    const pid = await readAgentPid(worker);
    const unit = "/etc/systemd/system/dcos-net-agent.service";
    await worker.must(`echo '# edited' >>${unit}; ${command}; grep edited ${unit}.previous`);
    expect(await readAgentPid(worker)).to.not.equal(pid);
    await waitForStatus(worker, ({ healthy }) => healthy);
  });
});
