import { expect } from "chai";
import type { EncryptionStatus } from "../../overlay/encryption/status.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { itAtFullLevel } from "../support/level.ts";
import { exchangeMarker, PROXY, startHostBackend, startLabPeer, VIPS } from "../support/overlay/encryption/backends.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

describeLab("an encrypted cluster with a host behind NAT", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  before(() => lab.up("--nodes", "2", "--nat", "--encrypt"));

  it("carries traffic and cluster commands to that host", async () => {
    await retry(async () => {
      const { nodes }: EncryptionStatus = JSON.parse(await lab.command(1, "encryption", "status", "--json"));
      expect(nodes[1]).to.nested.include({ "nat.path": "masqueraded", "tunnel.state": "encrypted" });
    });
    await lab.command(1, "encryption", "rotate", "--all");
    await retry(() => lab.onHost(1, "ping", "-c", "1", "-w", String(REPLY_SECONDS), "10.78.0.2"));
    await retry(async () => expect(await lab.command(1, "trace", "10.78.0.2")).to.match(/traffic to \S+ is encrypted/));
  });

  itAtFullLevel("carries the traffic of both load balancers to a backend on that host's own network", async () => {
    await lab.restart(1, { l7: "on" });
    await startHostBackend(lab, ["10.78.0.2"]);
    const vips = VIPS.filter(([, address]) => !address.includes(":"));
    await exchangeMarker(await startLabPeer(lab, lab.host(1)), [...vips, PROXY]);
  });
});
