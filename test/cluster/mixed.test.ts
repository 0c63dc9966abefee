import { mkdtempSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab, EXECUTABLE, eventually, SOON_MS, sweepLabs, TEST_LIMIT_MS } from "../support/lab.ts";
import { skipBecause } from "../support/needs-root.ts";
import { hasReleased, RELEASED, releasedArchive } from "../support/released.ts";
import { VIP_SUFFIX, VipLab } from "../support/vip-lab.ts";
import { expectServed } from "../support/vip-load-judge.ts";
import { REPLY_MS } from "../support/wait.ts";

const VIPS = { tcp: ["11.9.0.1:80", "/web:80"], udp: ["11.9.0.1:53"] };
const LOAD = {
  tcp: { address: "11.9.0.1", port: 80 },
  udp: { address: "11.9.0.1", port: 53, localPort: 5300 },
  everyMs: 20,
  timeoutMs: REPLY_MS,
};

describeLab(`a cluster with agents of release ${RELEASED}`, function () {
  this.timeout(2 * TEST_LIMIT_MS);
  const lab = new VipLab();
  let released = "";

  /** Lets a host run the agent that is in this folder. */
  async function change(host: number, folder: string): Promise<void> {
    await lab.cluster.signal(host, "SIGTERM");
    await lab.cluster.start(host, `PATH=${folder}`);
    expect(readlinkSync(`/proc/${(await lab.status(host)).process.pid}/exe`)).to.equal(join(folder, "dcos-net"));
  }

  /** Waits until all hosts have the name of a virtual IP, or none has. */
  async function isNamed(label: string, wanted: boolean): Promise<void> {
    for (const host of lab.hosts) {
      const ask = () => lab.cluster.onHost(host, "dig", "+short", "@198.51.100.1", `${label}.${VIP_SUFFIX}`);
      await eventually(SOON_MS, ask, (answer) => answer.startsWith("11.") === wanted);
    }
  }

  before(async function () {
    if (!hasReleased()) skipBecause(this, `git doesn't have ${RELEASED}`);
    released = mkdtempSync(join(tmpdir(), "dcos-net-released-"));
    await Bun.$`tar --extract --strip-components=1 --file ${await releasedArchive()} --directory ${released}`;
    await sweepLabs();
    await lab.up(3);
  });
  printsLogsOfFailures(() => lab.cluster.labs.logs());
  after(async () => {
    await lab.clear();
    rmSync(released, { recursive: true, force: true });
  });

  it("is upgraded host by host and goes back, while tasks come and go: no request lost, no name, one view", async () => {
    const backends = [await lab.container("a", 1), await lab.container("b", 3)];
    const client = await lab.container("client", 2);
    for (const host of lab.hosts) await change(host, released);
    for (const backend of backends) lab.declare(backend, { vips: VIPS });
    await lab.has(2, "udp 11.9.0.1:53", Object.fromEntries(backends.map(({ address }) => [address, 1])));
    await isNamed("web", true);
    const load = lab.load(client.kernel, LOAD);
    const lookUps = lab.lookUps(client.kernel, {
      server: "198.51.100.1",
      name: `web.${VIP_SUFFIX}`,
      port: 80,
      pauseMs: 10,
    });
    // The master is the first both ways, so each release leads the other once.
    for (const folder of [dirname(EXECUTABLE), released]) {
      for (const host of lab.hosts) {
        await change(host, folder);
        const brief = { ...client, name: "brief", node: host };
        lab.declare(brief, { vips: { tcp: ["/brief:80"] } });
        await isNamed("brief", true);
        lab.withdraw(brief);
        await isNamed("brief", false);
        await lab.agree();
      }
    }
    expectServed(await load.end(), []);
    const { served, ...failed } = await lookUps.end();
    expect(failed).to.deep.equal({ absent: 0, lies: [] });
    expect(served).to.be.greaterThan(0);
  });
});
