import { readlinkSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import type { NodeEntry } from "../../api/nodes.ts";
import { type BareHosts, bareHosts } from "../support/bare-hosts.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab, EXECUTABLE, eventually, sweepLabs } from "../support/lab.ts";
import { byLevel } from "../support/level.ts";
import { LATEST_RELEASE, RELEASES, releasedExecutable, requireRelease } from "../support/released.ts";
import { VIP_SUFFIX, VipLab } from "../support/vip-lab.ts";
import { expectServed } from "../support/vip-load-assertions.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_MS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIPS = { tcp: ["11.9.0.1:80", "/web:80"], udp: ["11.9.0.1:53"] };
const LOAD = {
  tcp: { address: "11.9.0.1", port: 80 },
  udp: { address: "11.9.0.1", port: 53, localPort: 5300 },
  everyMs: 20,
  timeoutMs: REPLY_MS,
};

for (const release of byLevel([LATEST_RELEASE], RELEASES)) {
  describeLab(`a cluster with agents of release ${release}`, function () {
    this.timeout(2 * TEST_LIMIT_MS);
    const lab = new VipLab();
    let released = "";

    /** Restarts a host's agent from the executable in `directory`. */
    async function switchAgent(host: number, directory: string): Promise<void> {
      await lab.cluster.signal(host, "SIGTERM");
      await lab.cluster.start(host, `PATH=${directory}`);
      expect(readlinkSync(`/proc/${(await lab.status(host)).process.pid}/exe`)).to.equal(
        realpathSync(join(directory, "dcos-net")),
      );
    }

    /** Waits until a virtual IP's name resolves on all hosts, or on none. */
    async function awaitName(label: string, wanted: boolean): Promise<void> {
      for (const host of lab.hosts) {
        const request = () => lab.cluster.onHost(host, "dig", "+short", "@198.51.100.1", `${label}.${VIP_SUFFIX}`);
        await eventually(HANG_MS, request, (answer) => answer.startsWith("11.") === wanted);
      }
    }

    /** A rotation must fail and name the last host until that host is upgraded. */
    async function expectRotation(host: number): Promise<void> {
      const last = lab.hosts.at(-1);
      const rotate = () => lab.cluster.onHost(host, "dcos-net", "secret", "rotate").catch(String);
      const expected = host === last ? /use the new secret/ : new RegExp(`older release: .*n${last}`);
      await retry(async () => expect(await rotate()).to.match(expected));
    }

    before(async function () {
      requireRelease(this, release);
      released = dirname(await releasedExecutable(release));
      await sweepLabs();
      await lab.up(3);
    });
    printsLogsOfFailures(() => lab.cluster.labs.logs());
    after(() => lab.clear());

    it("loses no request or DNS answer during a rolling upgrade and rollback", async () => {
      const backends = [await lab.container("a", 1), await lab.container("b", 3)];
      const client = await lab.container("client", 2);
      for (const host of lab.hosts) await switchAgent(host, released);
      for (const backend of backends) lab.declare(backend, { vips: VIPS });
      await lab.has(2, "udp 11.9.0.1:53", Object.fromEntries(backends.map(({ address }) => [address, 1])));
      await awaitName("web", true);
      const load = lab.load(client.kernel, LOAD);
      const lookUps = lab.lookUps(client.kernel, {
        server: "198.51.100.1",
        name: `web.${VIP_SUFFIX}`,
        port: 80,
        pauseMs: 10,
      });
      // The master switches first in both directions, so each release leads the other once.
      for (const directory of [dirname(EXECUTABLE), released]) {
        for (const host of lab.hosts) {
          await switchAgent(host, directory);
          // The rollback then also proves that the earlier release reads the rotated secret file.
          if (directory !== released) await expectRotation(host);
          const brief = { ...client, name: "brief", node: host };
          lab.declare(brief, { vips: { tcp: ["/brief:80"] } });
          await awaitName("brief", true);
          lab.withdraw(brief);
          await awaitName("brief", false);
          await lab.agree();
        }
      }
      expectServed(await load.end(), []);
      const { served, ...failed } = await lookUps.end();
      expect(failed).to.deep.equal({ absent: 0, lies: [] });
      expect(served).to.be.greaterThan(0);
    });
  });
}

describeLab(`joining a cluster across release ${LATEST_RELEASE}`, function () {
  this.timeout(TEST_LIMIT_MS);
  let released: string;
  let hosts: BareHosts;

  before(async function () {
    requireRelease(this, LATEST_RELEASE);
    released = await releasedExecutable(LATEST_RELEASE);
  });
  beforeEach(async () => {
    hosts = await bareHosts();
  });
  afterEach(() => hosts?.stop());

  /** Each host then leaves with the other's executable, which must read the files that `init` or `join` wrote. */
  async function joinAndLeave(master: string, agent: string): Promise<void> {
    const { a, b } = hosts;
    const { invitation } = JSON.parse(await a.must(`'${master}' init --json`));
    await b.must(`'${agent}' join ${a.address} --token ${invitation.token}`);
    const expected = [
      `agent alive ${await b.must(`'${agent}' --version`)}`.trim(),
      `master alive ${await a.must(`'${master}' --version`)}`.trim(),
    ];
    for (const [host, client] of [
      [a, agent],
      [b, master],
    ] as const) {
      await retry(async () => {
        const nodes: NodeEntry[] = JSON.parse(await host.must(`'${client}' node ls --json`));
        expect(nodes.map((node) => `${node.role} ${node.status} ${node.versions?.["dcos-net"]}`)).to.have.members(
          expected,
        );
        const peer = nodes.find(({ self }) => !self)?.vtep?.[0]?.split("/")[0];
        await host.must(`'${client}' status && ping -c 1 -W ${PROBE_SECONDS} ${peer}`);
      });
    }
    await b.must(`'${master}' leave && test ! -e /etc/dcos-net/config.json`);
    await a.must(`'${agent}' leave --force && test ! -e /etc/dcos-net/config.json`);
  }

  it("adds a current node to a released master", () => joinAndLeave(released, EXECUTABLE));
  it("adds a released node to a current master", () => joinAndLeave(EXECUTABLE, released));
});
