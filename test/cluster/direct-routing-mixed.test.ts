import { dirname } from "node:path";
import { expect } from "chai";
import { DirectCluster } from "../support/direct-cluster.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab, sweepLabs } from "../support/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

for (const release of ["a5a9f4e"]) {
  describeLab(`direct routing in a cluster with ${release}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = new DirectCluster();
    const { cluster } = lab;
    printsLogsOfFailures(() => cluster.labs.logs());
    after(() => lab.clear());

    it("keeps the older node in the tunnel", async function () {
      requireRelease(this, release);
      const path = dirname(await releasedExecutable(release));
      await sweepLabs();
      await lab.up(3);
      const [a, b, old] = [await lab.container("a", 1), await lab.container("b", 2), await lab.container("old", 3)];
      await lab.run(1, "config set direct_routing on");
      await lab.expectDirect(1, 3);
      await cluster.signal(3, "SIGTERM");
      await cluster.start(3, `PATH=${path}`);
      await lab.expectPeer(1, 3, "the release is older");
      await lab.expectLinks(a, old, "vtep1024");
      await lab.expectLinks(a, b, "eth0");
    });
  });
}

for (const [option, expectation] of [
  [
    "--underlay=ipv6",
    /1 in part\n +direct +n2 for .*\(IPv6\)\n +tunnel +n2 for dcos \(IPv4\): eth0 on this node has no IPv4 address/,
  ],
  ["--underlay=ipv4", /1 of 1 peer\n +direct +n2\n(?! +tunnel)/],
  ["--static", /direct routing +not in use: the nodes of a static cluster/],
] as const) {
  describeLab(`direct routing in a lab with ${option}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = new DirectCluster();
    printsLogsOfFailures(() => lab.cluster.labs.logs());
    after(() => lab.clear());

    it("reports the ranges that it can use", async () => {
      await sweepLabs();
      await lab.cluster.up("--nodes", "2", option);
      for (const host of [1, 2]) await lab.turn(host, "on");
      await retry(async () => expect(await lab.run(1, "status")).to.match(expectation));
    });
  });
}
