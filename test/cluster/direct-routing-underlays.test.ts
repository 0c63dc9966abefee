import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { setDirectRouting } from "../support/overlay/direct/direct-cluster.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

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
    const lab = useClusterLab();

    it("reports the ranges that it can use", async () => {
      await lab.up("--nodes", "2", option);
      for (const host of [1, 2]) await setDirectRouting(lab, host, "on");
      await retry(async () => expect(await lab.run(1, "status --verbose")).to.match(expectation));
    });
  });
}
