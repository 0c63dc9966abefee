import { readlinkSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import {
  declareTask,
  startBackend,
  startLoad,
  startLookups,
  VIP_SUFFIX,
  waitForBackends,
  withdrawTask,
} from "../support/l4lb/vip-lab.ts";
import { expectServed } from "../support/l4lb/vip-load-assertions.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { HANG_MS, REPLY_MS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIPS = { tcp: ["11.9.0.1:80", "/web:80"], udp: ["11.9.0.1:53"] };
const LOAD = {
  tcp: { address: "11.9.0.1", port: 80 },
  udp: { address: "11.9.0.1", port: 53, localPort: 5300 },
  everyMs: 20,
  timeoutMs: REPLY_MS,
};

restAtFullLevel();

describeLab(`three hosts with agents of release ${PREVIOUS_RELEASE}`, function () {
  this.timeout(2 * TEST_LIMIT_MS);
  const lab = useClusterLab();
  let released = "";

  /** Restarts a host's agent from the executable in `directory`. */
  async function switchAgent(host: number, directory: string): Promise<void> {
    await lab.signal(host, "SIGTERM");
    await lab.start(host, `PATH=${directory}`);
    expect(readlinkSync(`/proc/${lab.agentStatus(host).process.pid}/exe`)).to.equal(
      realpathSync(join(directory, "dcos-net")),
    );
  }

  /** Waits until a virtual IP's name resolves on all hosts, or on none. */
  async function awaitName(label: string, wanted: boolean): Promise<void> {
    for (const host of lab.hosts) {
      const request = () => lab.onHost(host, "dig", "+short", "@198.51.100.1", `${label}.${VIP_SUFFIX}`);
      await eventually(HANG_MS, request, (answer) => answer.startsWith("11.") === wanted);
    }
  }

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    released = dirname(await releasedExecutable(PREVIOUS_RELEASE));
    await lab.upAndAgree(3);
  });

  it("lose no request or DNS answer during a rolling upgrade and a downgrade without `rollback`", async () => {
    const backends = [await startBackend(lab, "a", 1), await startBackend(lab, "b", 3)];
    const client = await startBackend(lab, "client", 2);
    for (const host of lab.hosts) await switchAgent(host, released);
    for (const backend of backends) declareTask(lab, backend, { vips: VIPS });
    await waitForBackends(lab, 2, "udp 11.9.0.1:53", Object.fromEntries(backends.map(({ address }) => [address, 1])));
    await awaitName("web", true);
    const load = startLoad(lab, client.kernel, LOAD);
    const lookUps = startLookups(lab, client.kernel, {
      server: "198.51.100.1",
      name: `web.${VIP_SUFFIX}`,
      port: 80,
      pauseMs: 10,
    });
    // The master switches first in both directions, so each release leads the other once.
    for (const directory of [dirname(EXECUTABLE), released]) {
      for (const host of lab.hosts) {
        await switchAgent(host, directory);
        // The rollback then also proves that the previous release reads the rotated secret file.
        if (directory !== released)
          expect(await retry(() => lab.command(host, "secret", "rotate"))).to.include("use the new secret");
        const brief = { ...client, name: "brief", node: host };
        declareTask(lab, brief, { vips: { tcp: ["/brief:80"] } });
        await awaitName("brief", true);
        withdrawTask(lab, brief);
        await awaitName("brief", false);
        await lab.agree();
      }
    }
    expectServed(await load.end(), []);
    const { served, ...failed } = await lookUps.end();
    expect(failed, JSON.stringify(failed)).to.deep.equal({ absent: [], lies: [] });
    expect(served).to.be.greaterThan(0);
  });
});
