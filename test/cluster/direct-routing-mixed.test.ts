import { dirname } from "node:path";
import { expect } from "chai";
import { startBackend } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  expectDirect,
  expectDirectPeer,
  expectLinks,
  setDirectRouting,
} from "../support/overlay/direct/direct-cluster.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

for (const release of ["a5a9f4e"]) {
  describeLab(`direct routing in a cluster with ${release}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();

    it("keeps the older node in the tunnel", async function () {
      requireRelease(this, release);
      const path = dirname(await releasedExecutable(release));
      await lab.upAndAgree(3);
      const [a, b, old] = [
        await startBackend(lab, "a", 1),
        await startBackend(lab, "b", 2),
        await startBackend(lab, "old", 3),
      ];
      await lab.run(1, "config set direct_routing on");
      await expectDirect(lab, 1, 3);
      await lab.signal(3, "SIGTERM");
      await lab.start(3, `PATH=${path}`);
      await expectDirectPeer(lab, 1, 3, "the release is older");
      await expectLinks(lab, a, old, "vtep1024");
      await expectLinks(lab, a, b, "eth0");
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
    const lab = useClusterLab();

    it("reports the ranges that it can use", async () => {
      await lab.up("--nodes", "2", option);
      for (const host of [1, 2]) await setDirectRouting(lab, host, "on");
      await retry(async () => expect(await lab.run(1, "status --verbose")).to.match(expectation));
    });
  });
}
