import { dirname } from "node:path";
import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { RELEASES, releasedExecutable, requireRelease } from "../support/released.ts";
import { expectNoLossTillSignal } from "../support/traffic/ping.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const RELEASE = RELEASES.at(-2) as string;

restAtFullLevel();

describeLab(`a cluster with release ${RELEASE}, which is too old for a rolling upgrade`, function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  it("refuses changes while an old agent runs, and works once all agents are upgraded together", async function () {
    requireRelease(this, RELEASE);
    const path = `PATH=${dirname(await releasedExecutable(RELEASE))}`;
    await lab.upAndAgree(2);
    for (const host of lab.hosts)
      await lab.labs.ok("lab", "run", "--node", String(host), "--name", `c${host}`, "--", "sleep", "1h");
    await lab.signal(2, "SIGTERM");
    await lab.start(2, path);
    const output = await lab.pinging("c1", "c2", () =>
      Remedies.inLab(lab, 1).follow("node-outdated", /through 0\.5\.0, or stop all agents/, async () => {
        expect(await lab.refused(1, "config set log_level debug")).to.match(/older than 0\.5\.0 on n2/);
        for (const host of lab.hosts) await lab.signal(host, "SIGTERM");
        for (const host of lab.hosts) await lab.start(host);
        await lab.agree();
      }),
    );
    expectNoLossTillSignal(output);
    await retry(() => lab.run(1, "config set log_level debug"));
    await retry(async () => expect((await lab.run(2, "config get log_level")).trim()).to.equal("debug"));
  });
});
