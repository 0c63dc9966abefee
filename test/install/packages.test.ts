import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { BareContainer } from "../support/lab/bare-container.ts";
import { restAtFullLevel } from "../support/level.ts";
import { BareRoot } from "../support/machine/bare-root.ts";
import { findCommand, readPage } from "../support/manual/manual.ts";
import { FIRST_RELEASE, releasedArchive, requireRelease } from "../support/released.ts";

const PACKAGES = fileURLToPath(new URL("../../packaging/packages.ts", import.meta.url));
const SETTINGS = {
  cluster_secret_file: "/etc/dcos-net/secret",
  role: "master",
  overlay_subnets: "yes",
  advertise_address: "192.168.7.11",
  task_dir: "/etc/dcos-net/tasks",
};
const TASKS = { framework: "shop", tasks: [{ name: "web", addresses: ["9.0.0.99"] }] };
const START_AGENT = `
  setsid dcos-net agent >>/var/log/agent.log 2>&1 </dev/null & agent=$!
  until dcos-net status >/dev/null; do
    kill -0 $agent 2>/dev/null || { cat /var/log/agent.log >&2; exit 1; }
    sleep 0.2
  done`;
const LIMIT_MS = 600_000;
/** Paths that dpkg, ldconfig and the test itself write to. */
const UNRELATED_PATHS =
  "^/(var/lib/dpkg|var/cache/ldconfig|var/log/[a-z]+[.]log|etc/ld.so.cache|proc|sys|run|root|tmp)(/| )";

/** Lists the files, network objects and dcos-net processes of a host. */
async function stateOf(root: BareRoot): Promise<ReadonlySet<string>> {
  const files = await root.must(String.raw`
    find / -xdev \( -type d -printf '%p %y %u:%g %m\n' \) -o -printf '%p %y %u:%g %m %s %l\n' |
      sort | grep -vE '${UNRELATED_PATHS}'
    find /run -mindepth 1 | sort
    for process in /proc/[0-9]*; do readlink $process/exe || true; done | grep dcos-net || true`);
  const network = await root.machine.script(`
    ip -oneline link | cut -d' ' -f2; ip address | grep inet; ip rule; ip -6 rule
    ip route show table all | grep -v anycast; nft list ruleset; ip netns`);
  return new Set(`${files}${network}`.split("\n"));
}

/** Builds revisions 1 and 2 of each package for this architecture. */
async function makePackages(directory: string): Promise<void> {
  for (const revision of ["1", "2"]) {
    const chosen = ["--arch", process.arch, "--kind", "deb,rpm", "--revision", revision];
    await Bun.$`${process.execPath} ${PACKAGES} ${chosen} --plain --to ${directory}`.quiet();
  }
}

restAtFullLevel();

describe("packages on a bare host that was set up with the archive of the first release", () => {
  const directory = mkdtempSync(join(tmpdir(), "deb-"));
  const install = (revision: number): string => `dpkg --install /root/dcos-net_*-${revision}_*.deb 2>&1`;
  let root: BareRoot;
  let untouched: ReadonlySet<string>;
  let container: BareContainer;

  const isHealthy = (): Promise<string> => root.must("dcos-net status");
  const answersName = async (): Promise<void> => {
    expect(await root.must("dcos-net dns query web.shop.containerip.dcos.thisdcos.directory")).to.include("9.0.0.99");
  };
  const restartAgent = async (): Promise<void> => {
    await root.must("agent=$(cat /run/dcos-net/agent.pid); kill $agent; while [ -e /proc/$agent ]; do sleep 0.1; done");
    await container.answers();
    await root.must(START_AGENT);
  };

  const isUntouched = async (): Promise<void> => {
    const now = await stateOf(root);
    expect({
      more: [...now].filter((line) => !untouched.has(line)),
      less: [...untouched].filter((line) => !now.has(line)),
    }).to.deep.equal({ more: [], less: [] });
  };

  before(async function () {
    this.timeout(LIMIT_MS);
    requireRelease(this, FIRST_RELEASE);
    await makePackages(directory);
    root = await BareRoot.start();
    for (const file of new Bun.Glob("*.deb").scanSync(directory)) await root.bring(join(directory, file));
    await root.bring(await releasedArchive(FIRST_RELEASE));
    await root.online("apt-get update && apt-get install --yes --no-install-recommends libnftables1");
    untouched = await stateOf(root);
    await root.must(`
      cd /root && tar --extract --file dcos-net.tar.gz && cd dcos-net-*/
      install -m 755 dcos-net /usr/bin/dcos-net
      dcos-net cni install --as host-local
      install -D -m 644 dcos-net-agent.service /usr/lib/systemd/system/dcos-net-agent.service
      install -D -m 644 dcos-net.logrotate /etc/logrotate.d/dcos-net.logrotate
      mkdir -p /etc/dcos-net/tasks
      (umask 077; head -c 32 /dev/urandom | base64 >/etc/dcos-net/secret)
      echo '${JSON.stringify(SETTINGS)}' >/etc/dcos-net/config.json
      echo '${JSON.stringify(TASKS)}' >/etc/dcos-net/tasks/shop.json
      ${START_AGENT}`);
    container = await BareContainer.start(root, "first", "/opt/cni/bin");
  });

  after(async function () {
    this.timeout(LIMIT_MS);
    await root?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  it("adopt the installation and keep its settings, unit file and containers", async () => {
    const settings = await root.must("cat /etc/dcos-net/*.json /etc/dcos-net/secret");
    const output = await root.must(install(1));
    expect(output).to.include("is still running the previous version");
    expect(output).to.include("/etc/systemd/system/dcos-net-agent.service overrides the packaged unit");
    expect(await root.must("cat /etc/dcos-net/*.json /etc/dcos-net/secret")).to.equal(settings);
    await root.must(`
      cmp /root/dcos-net-*/dcos-net-agent.service /etc/systemd/system/dcos-net-agent.service
      test ! -e /etc/logrotate.d/dcos-net.logrotate
      cmp /usr/bin/dcos-net /opt/cni/bin/.dcos-net-program
      cmp /usr/lib/dcos-net/cni-relay /opt/cni/bin/host-local`);
    await container.answers();
    await isHealthy();
    await restartAgent();
    await answersName();
    await container.answers();
  }).timeout(LIMIT_MS);

  it("upgrade without interrupting containers, DNS or connections", async () => {
    await root.must(install(2));
    await answersName();
    await restartAgent();
    await answersName();
    await container.answers();
    const second = await BareContainer.start(root, "second", "/usr/lib/cni");
    await second.stop();
  }).timeout(LIMIT_MS);

  it("keep a container connected after removal, and let the runtime stop it", async () => {
    const output = await root.must("dpkg --remove dcos-net 2>&1");
    expect(output).to.include("left: link m-dcos");
    expect(output).to.include("/var/lib/dcos-net/cleanup cleanup");
    await container.answers();
    await root.must("! command -v dcos-net; test -e /etc/dcos-net/config.json");
    await container.stop();
  }).timeout(LIMIT_MS);

  it("leave nothing behind after a purge", async () => {
    expect(await root.must("dpkg --purge dcos-net")).to.include("removed /etc/systemd/system/dcos-net-agent.service");
    await isUntouched();
  }).timeout(LIMIT_MS);

  it("install, upgrade and erase as an .rpm", async () => {
    const rpm = async (...args: readonly string[]): Promise<string> => {
      // --nodeps: the rpm database does not list Debian's libnftables.
      // --noplugins: a plugin of Debian 13's rpm would run the scriptlets in a separate network namespace.
      const options = [`--root=${root.path}`, "--dbpath=/root/rpm", "--nodeps", "--noplugins"];
      return await root.machine.must(["rpm", ...options, ...args], { timeoutMs: LIMIT_MS });
    };
    const file = (revision: number): string => {
      const [name = ""] = new Bun.Glob(`dcos-net-*-${revision}.*.rpm`).scanSync(directory);
      return join(directory, name);
    };
    await rpm("--install", file(1));
    await rpm("--verify", "dcos-net");
    for (const name of ["bridge", "firewall", "host-local", "loopback", "portmap"])
      expect(await root.must(`test ! -L /opt/cni/bin/${name}; /opt/cni/bin/${name} 2>&1`)).to.include(`CNI ${name} `);
    await root.must(`
      mkdir -p /etc/dcos-net/tasks
      (umask 077; head -c 32 /dev/urandom | base64 >/etc/dcos-net/secret)
      echo '${JSON.stringify(SETTINGS)}' >/etc/dcos-net/config.json
      ${START_AGENT}`);
    container = await BareContainer.start(root, "third", "/usr/libexec/cni");
    expect(await rpm("--upgrade", file(2))).to.include("is still running the previous version");
    await container.answers();
    await restartAgent();
    await container.stop();
    await rpm("--erase", "dcos-net");
    await root.must(`
      ! command -v dcos-net; test -e /etc/dcos-net/config.json
      rm -r /etc/dcos-net /var/lib/dcos-net /var/log/dcos-net /run/dcos-net /etc/cni /var/lib/cni
      # Red Hat systems always have these directories.
      rmdir /usr/share/fish /usr/share/licenses /usr/share/zsh`);
    await isUntouched();
  }).timeout(LIMIT_MS);

  // This test comes last, because apt leaves its own files behind.
  it("install and upgrade with the manual's commands", async () => {
    const architecture = (await root.must("dpkg --print-architecture")).trim();
    await root.must(`echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/offline`);
    const [install = ""] = /(?<=`)apt install [^`]+/.exec(readPage("docs/start/install.md")) ?? [];
    for (const [revision, command] of [
      [1, install],
      [2, findCommand("docs/operations/upgrade.md", "apt")],
    ] as const) {
      await root.must(`cd "$(mktemp -d)"; cp /root/dcos-net_*-${revision}_*.deb .
        ${command.replace("amd64", architecture)}`);
      expect(await root.must("dpkg-query --show dcos-net")).to.match(new RegExp(`-${revision}$`, "m"));
    }
  }).timeout(LIMIT_MS);
});
