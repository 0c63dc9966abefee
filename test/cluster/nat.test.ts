import { ClusterLab } from "../support/cluster-lab.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab, eventually, sweepLabs } from "../support/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab("a host behind NAT", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = new ClusterLab();

  before(async () => {
    await sweepLabs();
    await lab.up("--nodes", "2", "--nat");
  });
  printsLogsOfFailures(() => lab.labs.logs());
  after(() => lab.labs.clear());

  it("reaches its peers, which report it as unreachable", async () => {
    await lab.onHost(2, "ping", "-c", "1", "-w", String(REPLY_SECONDS), "10.77.0.1");
    const status = () => lab.labs.exec({ node: "1" }, "dcos-net", "status");
    await eventually(HANG_MS, status, ({ stdout }) => /! (?:node n2.*10\.78\.0\.2|tunnel to n2)/.test(stdout));
  });
});
