import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { BareContainer } from "../support/bare-container.ts";
import { BareRoot } from "../support/bare-root.ts";
import { skipBecause } from "../support/needs-root.ts";
import { hasReleased, releasedArchive } from "../support/released.ts";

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
/** What dpkg, ldconfig and the agent's own output leave anywhere. */
const NOT_OURS = "^/(var/lib/dpkg|var/cache/ldconfig|var/log/[a-z]+[.]log|etc/ld.so.cache|proc|sys|run|root|tmp)(/| )";

/** Everything that could be left on a host: files with their kind, owner, mode and size; links, addresses, routes,
 *  rules and nftables; and what runs. */
async function stateOf(root: BareRoot): Promise<ReadonlySet<string>> {
  const files = await root.must(String.raw`
    find / -xdev \( -type d -printf '%p %y %u:%g %m\n' \) -o -printf '%p %y %u:%g %m %s %l\n' |
      sort | grep -vE '${NOT_OURS}'
    find /run -mindepth 1 | sort
    for process in /proc/[0-9]*; do readlink $process/exe || true; done | grep dcos-net || true`);
  const network = await root.machine.script(`
    ip -oneline link | cut -d' ' -f2; ip address | grep inet; ip rule; ip -6 rule
    ip route show table all | grep -v anycast; nft list ruleset; ip netns`);
  return new Set(`${files}${network}`.split("\n"));
}

/** Makes the packages of two builds for this architecture; the second is newer. */
async function makePackages(folder: string): Promise<void> {
  for (const revision of ["1", "2"]) {
    const chosen = ["--arch", process.arch, "--kind", "deb,rpm", "--revision", revision];
    await Bun.$`${process.execPath} ${PACKAGES} ${chosen} --plain --to ${folder}`.quiet();
  }
}

describe("packages on a bare host that was set up with the archive of the first release", () => {
  const folder = mkdtempSync(join(tmpdir(), "deb-"));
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
    if (!hasReleased()) skipBecause(this, "this clone doesn't have the first release");
    await makePackages(folder);
    root = await BareRoot.start();
    for (const file of new Bun.Glob("*.deb").scanSync(folder)) await root.bring(join(folder, file));
    await root.bring(await releasedArchive());
    await root.online("apt-get update && apt-get install --yes --no-install-recommends libnftables1");
    untouched = await stateOf(root);
    await root.must(`
      cd /root && tar --extract --file dcos-net-*.tar.gz && cd dcos-net-*/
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
    rmSync(folder, { recursive: true, force: true });
  });

  it("take the host over: settings, the operator's unit and what runs stay", async () => {
    const settings = await root.must("cat /etc/dcos-net/*.json /etc/dcos-net/secret");
    const said = await root.must(install(1));
    expect(said).to.include("is still the old agent");
    expect(said).to.include("/etc/systemd/system/dcos-net-agent.service is your own");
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

  it("are upgraded under containers, names and connections that go on", async () => {
    await root.must(install(2));
    await answersName();
    await restartAgent();
    await answersName();
    await container.answers();
    const second = await BareContainer.start(root, "second", "/usr/lib/cni");
    await second.stop();
  }).timeout(LIMIT_MS);

  it("are removed without cutting a container off, which can be ended afterwards", async () => {
    const said = await root.must("dpkg --remove dcos-net 2>&1");
    expect(said).to.include("left: link m-dcos");
    expect(said).to.include("/var/lib/dcos-net/cleanup cleanup");
    await container.answers();
    await root.must("! command -v dcos-net; test -e /etc/dcos-net/config.json");
    await container.stop();
  }).timeout(LIMIT_MS);

  it("are purged, and the host is as it was before the archive", async () => {
    await root.must("dpkg --purge dcos-net");
    await isUntouched();
  }).timeout(LIMIT_MS);

  it("are an .rpm, too, which is installed, upgraded under a container, and removed", async () => {
    const rpm = async (...args: readonly string[]): Promise<string> => {
      // Debian's own packages aren't in the database of rpm, so that it can't know of the library.
      // A plugin of Debian 13's rpm would run our scripts in another network than the host's.
      const options = [`--root=${root.path}`, "--dbpath=/root/rpm", "--nodeps", "--noplugins"];
      return await root.machine.must(["rpm", ...options, ...args], { timeoutMs: LIMIT_MS });
    };
    const file = (revision: number): string => {
      const [name = ""] = new Bun.Glob(`dcos-net-*-${revision}.*.rpm`).scanSync(folder);
      return join(folder, name);
    };
    await rpm("--install", file(1));
    await rpm("--verify", "dcos-net");
    await root.must(`
      mkdir -p /etc/dcos-net/tasks
      (umask 077; head -c 32 /dev/urandom | base64 >/etc/dcos-net/secret)
      echo '${JSON.stringify(SETTINGS)}' >/etc/dcos-net/config.json
      ${START_AGENT}`);
    container = await BareContainer.start(root, "third", "/usr/libexec/cni");
    expect(await rpm("--upgrade", file(2))).to.include("is still the old agent");
    await container.answers();
    await restartAgent();
    await container.stop();
    await rpm("--erase", "dcos-net");
    await root.must(`
      ! command -v dcos-net; test -e /etc/dcos-net/config.json
      rm -r /etc/dcos-net /var/lib/dcos-net /var/log/dcos-net /run/dcos-net /etc/cni /var/lib/cni
      # Every system of Red Hat's has these.
      rmdir /usr/share/fish /usr/share/licenses /usr/share/zsh`);
    await isUntouched();
  }).timeout(LIMIT_MS);
});
