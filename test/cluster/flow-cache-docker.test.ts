import { expect } from "chai";
import { runIn } from "../support/kernel/namespace-shell.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { runDockerContainer } from "../support/lab/docker.ts";
import { atFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import {
  addRules,
  DROP_INVALID,
  FAMILIES,
  openCachedFlow,
  useRealFrames,
  waitForCacheState,
  waitForPath,
} from "../support/overlay/flow-cache/flow-cache-lab.ts";
import { MIB } from "../support/traffic/raw-flow.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

atFullLevel(() => {
  describePeer("the flow cache with Docker", { programs: ["dockerd", "busybox", "ethtool"] }, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();

    before(() => lab.up("--nodes", "2", "--docker"));

    it("carries flows between Docker containers, and releases the link of a removed one", async () => {
      await addRules(lab, DROP_INVALID);
      await useRealFrames(lab);
      const client = lab.kernelAt(await runDockerContainer(lab, 1, "--network", "dcos"));
      const server = lab.kernelAt(await runDockerContainer(lab, 2, "--network", "dcos", "--name", "server"));
      for (const family of FAMILIES) {
        const list = await runIn(server, `ip -${family} -brief address show dev eth0 scope global`);
        const path = { client, server, address: /(\S+)\//.exec(list)?.[1] ?? "no address", port: 5000 + family };
        await waitForPath(path);
        const flow = await openCachedFlow(lab, "tcp", path);
        for (const from of ["client", "server"] as const) flow.transfer(10 * MIB, from);
        await openCachedFlow(lab, "udp", path);
      }
      await lab.onHost(2, "docker", "rm", "--force", "server");
      await waitForCacheState(lab, "idle", [2]);
      await lab.agree([1, 2], 2);
      expect(lab.log(2)).not.to.include('"level":"error"');
    });
  });
});
