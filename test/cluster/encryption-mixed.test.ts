import { dirname } from "node:path";
import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import type { VipContainer } from "../support/l4lb/vip-lab.ts";
import { startBackend } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  canPing,
  expectFinding,
  expectNoLoss,
  expectPeers,
  findTunnels,
  readEncryption,
} from "../support/overlay/encryption/peer-states.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

for (const release of ["a5a9f4e"]) {
  describeLab(`tunnel encryption in a cluster with ${release}`, function () {
    this.timeout(TEST_LIMIT_MS);
    this.bail(true);
    const lab = useClusterLab();
    let path = "";
    let containers: readonly [VipContainer, VipContainer, VipContainer];
    const startOldRelease = async (): Promise<void> => {
      await lab.signal(3, "SIGTERM");
      await lab.start(3, `PATH=${path}`);
    };
    const upgrade = async (): Promise<void> => {
      await lab.restart(3);
      await expectPeers(lab, 1, { n2: "encrypted", n3: "encrypted" });
    };

    before(async function () {
      requireRelease(this, release);
      path = dirname(await releasedExecutable(release));
      await lab.upAndAgree(3);
      containers = [
        await startBackend(lab, "a", 1),
        await startBackend(lab, "b", 2),
        await startBackend(lab, "old", 3),
      ];
      await startOldRelease();
      await retry(async () =>
        expect((await readEncryption(lab, 1)).nodes[2])
          .to.include({ alive: true })
          .and.not.have.property("mode"),
      );
    });

    it("refuses `required`, names the older node and changes nothing", async () => {
      expect(await lab.refused(1, "encryption set required")).to.include("n3 runs an older release");
      expect((await readEncryption(lab, 2)).mode).to.equal("off");
    });

    it("keeps the older node working under `preferred`, and reports it as not encrypting", async () => {
      const [a, b, old] = containers;
      await expectNoLoss(lab, old, a, async () => void (await lab.run(2, "encryption set preferred")));
      expect(await findTunnels(lab, a, b)).to.deep.equal(["wireguard"]);
      expect(await findTunnels(lab, a, old)).to.deep.equal(["vxlan"]);
      await expectPeers(lab, 1, { n2: "encrypted", n3: "plaintext" });
      await expectFinding(lab, 1, "encryption-unsupported", "n3 runs an older release");
      expect(await lab.run(1, "node ls")).to.match(/^n3 .* plaintext /m);
      expect(await lab.refused(1, "encryption set required")).to.include("n3 runs an older release");
    });

    it("encrypts the node's traffic once the node is upgraded", async () => {
      const [a, , old] = containers;
      await Remedies.inLab(lab, 1).follow("encryption-unsupported", /^upgrade dcos-net on n3$/, upgrade);
      await lab.run(3, "encryption set required");
      expect(await findTunnels(lab, a, old)).to.deep.equal(["wireguard"]);
    });

    it("cuts off and reports a node that is rolled back under `required`", async () => {
      const [a, b, old] = containers;
      await startOldRelease();
      await expectFinding(lab, 1, "peer-cut-off", "n3 runs an older release");
      await expectPeers(lab, 1, { n2: "encrypted", n3: "cut-off" });
      expect(await canPing(lab, old, a.address)).to.equal(false);
      expect(await findTunnels(lab, a, b)).to.deep.equal(["wireguard"]);
    });

    it("reconnects that node once it is upgraded again", async () => {
      const [a, , old] = containers;
      await Remedies.inLab(lab, 1).follow("peer-cut-off", /^upgrade dcos-net on n3$/, upgrade);
      expect(await findTunnels(lab, a, old)).to.deep.equal(["wireguard"]);
    });
  });
}
