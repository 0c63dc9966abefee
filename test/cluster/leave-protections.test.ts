import { expect } from "chai";
import { describeLab } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const POLICY = "name: db\ntasks: { name: db }\ningress: []\n";
const ATTACH = `ip netns add db
  CNI_COMMAND=ADD CNI_CONTAINERID=db CNI_IFNAME=eth0 CNI_NETNS=/run/netns/db CNI_PATH=/opt/cni/bin \\
    /opt/cni/bin/dcos </etc/cni/net.d/red.conf`;
const LIST_PROTECTIONS = `nft list tables | grep -E 'dcos_(bind|encryption|overlay|policy|tunnel)$' | sort
  ip route show table all type unreachable proto 171; ip rule; tc filter show dev eth0 egress`;
const LIST_OBJECTS = `nft list tables; ip -o link | cut -d: -f2; ip rule; ip -6 rule; ip route show table all proto 171
  tc filter show dev eth0 egress; pgrep -x wireguard-go; true`;

atFullLevel(() => {
  describeLab("leave and cleanup with a policy and required encryption", function () {
    this.timeout(TEST_LIMIT_MS);
    this.bail(true);
    let hosts: BareHosts;
    const initial = new Map<BareHost, string>();

    before(async () => {
      hosts = await bareHosts();
      const { a, b } = hosts;
      for (const host of [a, b]) initial.set(host, await host.must(LIST_OBJECTS));
      const output = await a.must("dcos-net init --encrypt");
      await b.must(/dcos-net join \S+ --token \S+/.exec(output)?.[0] ?? expect.fail(output));
      await a.must("dcos-net network create red --isolated");
      for (const host of [a, b]) {
        const { ip4 } = JSON.parse(await host.must(ATTACH)) as { ip4: { ip: string } };
        const tasks = [{ name: "db", addresses: [ip4.ip.replace(/\/.*/, "")] }];
        await host.must("mkdir -p /etc/dcos-net/tasks; cat >/etc/dcos-net/tasks/db.json", {
          stdin: JSON.stringify({ tasks }),
        });
      }
      await a.machine.write("/run/policy.yaml", POLICY);
      await a.must("dcos-net policy apply /run/policy.yaml");
      for (const host of [a, b]) await retry(() => host.must("nft list tables | grep dcos_policy"));
    });
    after(() => hosts?.stop());

    it("names only the containers' resources when it refuses to leave", async () => {
      expect(await hosts.b.refused("dcos-net leave"))
        .to.include("link m-red: containers are still attached")
        .and.include("in use by running containers: db on red")
        .and.not.include("protects");
    });

    it("keeps the protections until the last container is gone", async () => {
      const { b } = hosts;
      const protections = await b.must(LIST_PROTECTIONS);
      expect(protections).to.match(/dcos_bind.*dcos_encryption.*dcos_overlay.*dcos_policy.*dcos_tunnel.*unreachable/s);
      await b.must("kill $(cat /run/dcos-net/agent.pid); flock /run/dcos-net/agent.lock true");
      await retry(async () => expect((await b.type("dcos-net cleanup")).stdout).to.include("left: link m-red"));
      expect(await b.must(LIST_PROTECTIONS)).to.equal(protections);
      await b.must("ip netns delete db");
      await retry(() => b.must("dcos-net cleanup"));
      expect(await b.must(LIST_OBJECTS)).to.equal(initial.get(b));
      await b.must("dcos-net leave && test ! -e /var/lib/dcos-net");
    });

    it("removes everything if it is forced to leave", async () => {
      const { a } = hosts;
      await a.must("dcos-net leave --force && test ! -e /var/lib/dcos-net");
      expect(await a.must(LIST_OBJECTS)).to.equal(initial.get(a));
    });
  });
});
