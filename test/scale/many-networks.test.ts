import { expect } from "chai";
import type { NetworkEntry, NetworkResult } from "../../overlay/api/networks.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

for (const count of [200]) {
  describeLab(`a cluster with ${count} networks`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();
    const hosts = [1, 2];

    before(() => lab.up("--nodes", "2"));

    async function expectHealthy(): Promise<void> {
      for (const host of hosts) {
        await eventually(
          HANG_MS,
          () => lab.tryCommand(host, "status", "--verbose"),
          ({ status }) => status === 0,
        );
        const entries: NetworkEntry[] = JSON.parse(await lab.command(host, "network", "ls", "--json"));
        const usable = entries.filter(
          ({ closed, state, nodeCount }) => closed && state === "active" && nodeCount === 2,
        );
        expect(usable).to.have.length(count);
      }
    }

    it("confirms each new network on all nodes, and stays healthy", async () => {
      const script = `for n in $(seq ${count}); do
        curl -sS -H 'Content-Type: application/json' 127.0.0.1:62080/v1/networks \\
          -d '{"action": "create", "name": "project'$n'_default", "project": "project'$n'"}' | tr -d '\\n'; echo
      done`;
      const lines = (await lab.onHost(2, "sh", "-ec", script)).trim().split("\n");
      const results = lines.map((line): NetworkResult => JSON.parse(line));
      expect(results.map(({ pendingOn }) => pendingOn)).to.deep.equal(Array(count).fill([]));
      await expectHealthy();
    });

    it("keeps the networks when the agents restart", async () => {
      for (const host of hosts) await lab.signal(host, "SIGTERM");
      for (const host of hosts) await lab.start(host);
      await expectHealthy();
    });
  });
}
