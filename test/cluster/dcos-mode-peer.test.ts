import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { expectPeers } from "../support/overlay/encryption/peer-states.ts";
import { applyPolicyFile } from "../support/policy/policy-command-lab.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab("a cluster with one node in the DC/OS mode", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 1);
  const enterDcosMode = () => lab.restart(2, { migration_mode: "dcos", l4lb: "off" });
  const enterFullMode = () => lab.restart(2, { migration_mode: "full" });

  before(() => lab.upAndAgree(2));

  it("names the node that enforces no isolation, until it has the full mode", async () => {
    await lab.run(1, "network create red --isolated");
    await enterDcosMode();
    await remedies.follow("isolation-unenforced", /full mode/, enterFullMode);
    await retry(() => lab.run(1, "network rm red"));
  });

  it("names the node that enforces no policy, until it has the full mode", async () => {
    expect((await applyPolicyFile(lab, 1, "name: db\ntasks: { name: db }\ningress: []\n")).status).to.equal(0);
    await enterDcosMode();
    await remedies.follow("policy-unsupported", /full mode/, enterFullMode);
    await retry(() => lab.run(1, "policy rm db"));
  });

  it("names the node that cannot encrypt, and cuts it off under `required`", async () => {
    await lab.run(1, "encryption set preferred");
    await enterDcosMode();
    await remedies.follow("encryption-unsupported", /full node/, enterFullMode);
    await retry(() => lab.run(1, "encryption set required"));
    await enterDcosMode();
    // A host that was in the DC/OS mode all along has no such device.
    await lab.onHost(2, "ip", "link", "delete", "dcos-wg");
    await remedies.follow("peer-cut-off", /full node/, enterFullMode);
    await expectPeers(lab, 1, { n2: "encrypted" });
  });
});
