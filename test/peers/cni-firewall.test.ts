import { expect } from "chai";
import { restAtFullLevel } from "../support/level.ts";
import { Machine, PLUGIN_PATH } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { PROBE_SECONDS, until } from "../support/wait.ts";

const HEADER = { cniVersion: "0.4.0", name: "nomad" };
const IPAM = { type: "host-local", subnet: "172.26.64.0/20", routes: [{ dst: "0.0.0.0/0" }] };
const BRIDGE = { type: "bridge", bridge: "nomad", isGateway: true, ipMasq: true, ipam: IPAM };
const FIREWALL = { type: "firewall", backend: "iptables", iptablesAdminChainName: "NOMAD-ADMIN" };

restAtFullLevel();

describePeer(
  "the firewall plugin",
  { programs: ["iptables", "ping", "curl", "busybox"], beyondReference: "have other rules" },
  () => {
    let machine: Machine;
    let prevResult: object;

    function call(verb: string, config: { readonly type: string }) {
      const target = { CNI_CONTAINERID: "web", CNI_NETNS: "/run/netns/web", CNI_IFNAME: "eth0" };
      const env = { PATH: "/usr/sbin:/usr/bin:/sbin:/bin", CNI_COMMAND: verb, CNI_PATH: PLUGIN_PATH, ...target };
      const stdin = JSON.stringify({ ...HEADER, prevResult, ...config });
      return machine.run([`${config.type === "firewall" ? "/run/test" : PLUGIN_PATH}/${config.type}`], { env, stdin });
    }
    async function succeed(...words: Parameters<typeof call>): Promise<string> {
      const { code, stdout } = await call(...words);
      expect(code, stdout).to.equal(0);
      return stdout;
    }
    const listRules = () => machine.must(["iptables", "-S"]);
    const reachesLan = async (address = "192.168.7.1") =>
      (await machine.run(["ip", "netns", "exec", "web", "ping", "-c1", "-W2", address])).code === 0;

    beforeEach(async () => {
      machine = await Machine.start(PLUGINS, [], false);
      await machine.script(`ln -s ${PLUGIN_PATH}/dcos /run/test/firewall; ip netns add web; ip netns add lan
        ip link add uplink up type veth peer name eth0 netns lan; ip address add 192.168.7.2/24 dev uplink
        ip -n lan address add 192.168.7.1/24 dev eth0; ip -n lan link set eth0 up`);
      prevResult = JSON.parse(await succeed("ADD", { ...BRIDGE, ...{ prevResult: undefined } }));
    });
    afterEach(() => machine?.stop());

    it("overrides the policy, obeys the administrator's chain and leaves the table readable", async () => {
      await machine.script("iptables -P FORWARD DROP; iptables -N NOMAD-ADMIN");
      expect(await reachesLan()).to.equal(false);
      expect(JSON.parse(await succeed("ADD", FIREWALL))).to.deep.equal(prevResult);
      expect(await reachesLan()).to.equal(true);
      const rules = await listRules();
      for (const verb of ["CHECK", "DEL", "ADD"]) await succeed(verb, FIREWALL);
      expect(await listRules()).to.equal(rules);
      await machine.script("iptables -A NOMAD-ADMIN -d 192.168.7.1 -j DROP");
      expect(await reachesLan()).to.equal(false);
      await machine.script("iptables -F FORWARD");
      expect((await call("CHECK", FIREWALL)).code).to.equal(1);
    });

    it("admits the LAN only to published ports, unless the administrator's chain accepts it", async () => {
      const portmap = { type: "portmap", runtimeConfig: { portMappings: [{ hostPort: 8080, containerPort: 80 }] } };
      const reads = async (server: string) =>
        (await machine.run(["ip", "netns", "exec", "lan", "curl", "-s", "-m", String(PROBE_SECONDS), server])).code ===
        0;
      const direct = "172.26.64.2";
      await succeed("ADD", portmap);
      await succeed("ADD", FIREWALL);
      // The previous release left this rule.
      await machine.script(`nft 'insert rule ip filter DCOS-NET-CNI oifname "nomad" accept comment "to nomad"'
        iptables -P FORWARD DROP; ip -n lan route add default via 192.168.7.2
        ip netns exec web busybox httpd -h /run/test`);
      await until(() => reads(direct), "the old rule");
      await succeed("ADD", FIREWALL);
      await until(() => reads("192.168.7.2:8080"), "the published port");
      expect(await reads(direct)).to.equal(false);
      expect(await listRules()).to.match(/-o nomad -m conntrack --ctstate RELATED,ESTABLISHED,DNAT .*-j ACCEPT/);
      await machine.script("iptables -A NOMAD-ADMIN -s 192.168.7.1 -j ACCEPT");
      await until(() => reads(direct), "the administrator's rule");
    });

    it("works if the policy becomes DROP only later", async () => {
      await succeed("ADD", { type: "firewall" });
      await machine.script("iptables -P FORWARD DROP; iptables -S CNI-ADMIN");
      expect(await reachesLan()).to.equal(true);
    });

    it("overrides the policy of ip6tables too, and obeys the administrator's chain there", async () => {
      const ranges = [[{ subnet: IPAM.subnet }], [{ subnet: "fd00:26::/64" }]];
      const ipam = { type: IPAM.type, ranges, routes: [...IPAM.routes, { dst: "::/0" }] };
      const reachesLan6 = () => reachesLan("fd00:7::1");
      await succeed("DEL", BRIDGE);
      prevResult = JSON.parse(await succeed("ADD", { ...BRIDGE, ...{ ipam, prevResult: undefined } }));
      await machine.script(`ip address add fd00:7::2/64 dev uplink nodad
        ip -n lan address add fd00:7::1/64 dev eth0 nodad`);
      await until(reachesLan6, "IPv6 without a firewall");
      await machine.script("iptables -P FORWARD DROP; ip6tables -P FORWARD DROP");
      expect([await reachesLan(), await reachesLan6()]).to.deep.equal([false, false]);
      await succeed("ADD", FIREWALL);
      await succeed("CHECK", FIREWALL);
      expect([await reachesLan(), await reachesLan6()]).to.deep.equal([true, true]);
      expect(await machine.must(["ip6tables", "-S"])).to.include("-P FORWARD DROP");
      await machine.script("ip6tables -A NOMAD-ADMIN -d fd00:7::1 -j DROP");
      expect([await reachesLan(), await reachesLan6()]).to.deep.equal([true, false]);
      await machine.script("ip6tables -F FORWARD");
      expect((await call("CHECK", FIREWALL)).code).to.equal(1);
    });

    it("refuses the settings that it cannot honor, without adding rules", async () => {
      for (const [change, code] of [
        [{ backend: "firewalld" }, 2],
        [{ ingressPolicy: "same-bridge" }, 2],
        [{ prevResult: { ...prevResult, interfaces: [], ips: [{ version: "4", address: "10.0.0.2/24" }] } }, 2],
        [{ prevResult: undefined }, 7],
        [{ backend: "pf" }, 7],
        [{ iptablesAdminChainName: "FORWARD" }, 7],
        [{ iptablesAdminChainName: "A; flush ruleset" }, 7],
      ] as const) {
        const { stdout } = await call("ADD", { ...FIREWALL, ...change });
        expect(JSON.parse(stdout).code, stdout).to.equal(code);
      }
      await machine.script("iptables-legacy -N NOMAD-ADMIN");
      expect(JSON.parse((await call("ADD", FIREWALL)).stdout).msg).to.include("iptables-legacy");
      expect(await machine.must(["nft", "list tables"])).not.to.include("filter");
    });
  },
);
