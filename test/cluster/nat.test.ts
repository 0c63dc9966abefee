import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab("a host behind NAT", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  before(() => lab.up("--nodes", "2", "--nat"));

  it("reaches its peers, which report it as unreachable", async () => {
    await lab.onHost(2, "ping", "-c", "1", "-w", String(REPLY_SECONDS), "10.77.0.1");
    const status = () => lab.labs.exec({ node: "1" }, "dcos-net", "status", "--verbose");
    await eventually(HANG_MS, status, ({ stdout }) => /! (?:node n2.*10\.78\.0\.2|tunnel to n2)/.test(stdout));
  });
});
