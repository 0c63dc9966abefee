import { dirname } from "node:path";
import { expect } from "chai";
import { getNomadClient, startAllocation } from "../support/connectivity/nomad.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { applyPolicyFile, startWebTask, waitForOutput } from "../support/policy/policy-command-lab.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab(`the policies of a node with ${PREVIOUS_RELEASE}, for a Nomad allocation on an upgraded node`, function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  let address: string;

  async function expectAdmitted(selector: string, isAdmitted: boolean): Promise<void> {
    const policy = `name: old\ntasks: { name: old }\ningress:\n  - from: [${selector}]\n`;
    expect((await applyPolicyFile(lab, 1, policy)).status).to.equal(0);
    await waitForOutput(lab, 2, `policy check ${address} old 80`, isAdmitted ? /^allowed/ : /^REFUSED/);
  }

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    const released = dirname(await releasedExecutable(PREVIOUS_RELEASE));
    await lab.up("--nodes", "2");
    await startWebTask(lab, 2, "old");
    await lab.signal(2, "SIGTERM");
    await lab.start(2, `PATH=${released}`);
    await lab.restart(1, { nomad_address: getNomadClient(lab, 1).server.url.origin });
    const service = { name: "api", port: 80, hostPort: undefined, vips: ["/api:80"] };
    ({ address } = await startAllocation(lab, { runtime: "nomad", network: "overlay", node: 1 }, service));
    await waitForOutput(lab, 2, "vip ls", /api\.matrix/);
  });

  it("select it with the framework cni", async () => {
    await expectAdmitted("{ framework: cni }", true);
    await expectAdmitted("{ framework: { not: cni } }", false);
  });

  it("select it through a task file that describes its address", async () => {
    lab.setTasks(1, "billing", [{ name: "described", addresses: [address] }]);
    await expectAdmitted("{ framework: billing }", true);
  });
});
