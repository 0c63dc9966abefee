import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const FILE = "/run/cluster.json";
const RESTORE = `dcos-net init --restore ${FILE}`;

restAtFullLevel();

for (const options of ["--private-ranges", "--preset docker --encrypt"]) {
  describeLab(`init --restore for a cluster that was created with ${options}`, function () {
    this.timeout(TEST_LIMIT_MS);
    this.bail(true);
    let hosts: BareHosts;

    before(async () => {
      hosts = await bareHosts();
    });
    after(() => hosts?.stop());

    async function join(host: BareHost, through: BareHost): Promise<void> {
      const { token } = JSON.parse(await through.must("dcos-net token create --json"));
      await host.must(`dcos-net join ${through.address} --token ${token}`);
    }

    async function readState(host: BareHost): Promise<unknown> {
      const nodes: NodeEntry[] = JSON.parse(await host.must("dcos-net node ls --json"));
      const settings = JSON.parse(await host.must("cat /etc/dcos-net/config.json"));
      return {
        nodes: nodes.map(({ hostname, subnets, vtep }) => ({ hostname, subnets, vtep })),
        encryption: JSON.parse(await host.must("curl -s http://127.0.0.1:62080/v1/encryption")).mode,
        settings: ["lan_access", "join_defaults", "l4lb_pool"].map((key) => settings[key]),
      };
    }

    it("rebuilds the cluster on a host that was not the master", async () => {
      const { a, b } = hosts;
      await a.must(`dcos-net init ${options}`);
      await join(b, a);
      await a.must("dcos-net network create red");
      const before = await retry(async () => {
        expect(await b.must("dcos-net network ls")).to.include("red");
        return readState(a);
      });
      await b.must(`dcos-net backup ${FILE}`);
      expect(await b.refused(RESTORE)).to.include("not created from this backup");
      for (const host of [b, a]) await host.must("dcos-net leave --force");
      const { restored } = JSON.parse(await b.must(`${RESTORE} --json`));
      expect(restored).to.deep.include({ nodes: 2, skipped: [] });
      await join(a, b);
      await retry(async () => expect(await readState(a)).to.deep.equal(before));
    });

    it("changes nothing if it is repeated, and completes an interrupted run", async () => {
      const { b } = hosts;
      expect(JSON.parse(await b.must(`${RESTORE} --json`)).changed).to.equal(false);
      await b.must(`sed -i 's/"isComplete": true/"isComplete": false/' /var/lib/dcos-net/membership.json`);
      expect(await b.refused("dcos-net init")).to.include("its restore did not finish");
      expect(JSON.parse(await b.must(`${RESTORE} --json`)).restored).to.include({ nodes: 2 });
    });
  });
}
