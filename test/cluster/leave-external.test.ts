import { expect } from "chai";
import { describeLab } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const ATTACH = `ip netns add web
  CNI_COMMAND=ADD CNI_CONTAINERID=web CNI_IFNAME=eth0 CNI_NETNS=/run/netns/web CNI_PATH=/opt/cni/bin \\
    /opt/cni/bin/dcos </etc/cni/net.d/dcos.conf`;

atFullLevel(() => {
  for (const init of ["init", "init --encrypt"]) {
    describeLab(`a host that has left a cluster from ${init}`, function () {
      this.timeout(TEST_LIMIT_MS);
      let hosts: BareHosts;

      before(async () => {
        hosts = await bareHosts();
      });
      after(() => hosts?.stop());

      it("exchanges packets with containers like any external host, before it is forgotten", async () => {
        const { a, b } = hosts;
        const output = await a.must(`dcos-net ${init}`);
        await b.must(/dcos-net join \S+ --token \S+/.exec(output)?.[0] ?? expect.fail(output));
        await a.must(ATTACH);
        const address = /inet ([\d.]+)/.exec(await b.must("ip -4 address show dev eth0"))?.[1] ?? expect.fail();
        const ping = () => a.must(`ip netns exec web ping -c 1 -w ${REPLY_SECONDS} ${address}`);
        await retry(async () => expect(await a.must("ip route show table 42")).to.include(`${address} `));
        await retry(ping);
        await b.must("dcos-net leave");
        // A flow that starts in the tunnel is not masqueraded, and stays so after the route is gone.
        await retry(async () => expect(await a.must("ip route show table all")).to.not.include(`${address} `));
        await ping();
        await retry(() => a.must("dcos-net status"));
      });
    });
  }
});
