import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import { FAMILIES, type Family } from "../../lib/address.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { NETWORKS, PORT, Site } from "../support/exposure/site.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { describePeer, PLUGINS, REFERENCE } from "../support/machine/needs.ts";
import { installSystemctl } from "../support/manual/hosts.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

restAtFullLevel();

/** Returns the configuration of a dual-stack bridge network with masquerading. */
function describeBridge(name: string, number: number) {
  const ranges = [[{ subnet: `10.88.${number}.0/24` }], [{ subnet: `fd00:88:${number}::/64` }]];
  const ipam = { type: "host-local", ranges, routes: [{ dst: "0.0.0.0/0" }, { dst: "::/0" }] };
  return { cniVersion: "0.4.0", name, type: "bridge", bridge: name, isGateway: true, ipMasq: true, ipam };
}

function useSite(start: () => Promise<Site>) {
  let site: Site;
  beforeEach(async () => {
    site = await start();
  });
  afterEach(() => site?.stop());
  const reaches = (from: string, to: string, family: Family = 4): Promise<boolean> =>
    site.connects(from, site.places.get(to)?.addresses[family] ?? expect.fail(`${to} has no address`), PORT);
  return {
    site: () => site,
    must: (command: string) => site.host.must(command),
    reaches,
    awaitPath: (from: string, to: string, family: Family = 4) =>
      until(() => reaches(from, to, family), `IPv${family} from ${from} to ${to}`),
    listRouted: async (): Promise<Family[]> => {
      const results = await Promise.all(FAMILIES.map((family) => reaches("internet", "private", family)));
      return FAMILIES.filter((_, at) => results[at]);
    },
  };
}

describePeer("a host whose forwarding dcos-net enables", { programs: ["iptables"], files: [REFERENCE] }, function () {
  this.timeout(TEST_LIMIT_MS);
  const { site, must, reaches, awaitPath, listRouted } = useSite(() => Site.start());
  const hasFilter = async () =>
    /ip dcos_transit.*ip6 dcos_transit|ip6 dcos_transit.*ip dcos_transit/s.test(await must("nft list tables"));

  async function startAgent(): Promise<void> {
    await installSystemctl(site().host);
    await site().init();
    await must("dcos-net network create shop --ipv6");
    await site().attach("shop", "shop");
    for (const family of FAMILIES) await awaitPath("shop", "internet", family);
  }

  it("routes only for containers with the plugins alone, also after a flush and with older bridges", async () => {
    await must(`set -e; ip link add guests up type bridge; ip address add 10.99.0.1/24 dev guests
      ip -n private link add eth1 up type veth peer name guest netns 1; ip link set guest up master guests
      ip -n private address add 10.99.0.2/24 dev eth1`);
    await site().callPlugin("first", PLUGINS, describeBridge("first", 1));
    for (const family of FAMILIES) await awaitPath("first", "internet", family);
    expect(await listRouted()).to.deep.equal([]);
    await must("ip -n private route add 203.0.113.1 via 10.99.0.1");
    expect(await reaches("private", "internet"), "from a bridge that was not routed").to.equal(false);
    await must("nft flush ruleset");
    await site().callPlugin("second", PLUGINS, describeBridge("first", 1));
    expect(await listRouted()).to.deep.equal([]);
    await awaitPath("lan", "second");
  });

  it("stays a router if it was one, for all links or for some", async () => {
    await must(
      "sysctl -w net.ipv6.conf.all.forwarding=1 net.ipv4.conf.eth1.forwarding=1 net.ipv4.conf.eth2.forwarding=1",
    );
    await startAgent();
    expect(await listRouted()).to.deep.equal([4, 6]);
    expect(await reaches("lan", "private")).to.equal(false);
  });

  it("stays closed through a restart and a flush, until the operator follows the finding", async () => {
    await startAgent();
    // The site has neither a resolver nor a running Docker engine, and the node must end up healthy.
    await must("dcos-net config set --local dns off docker off docker_tasks off; systemctl restart dcos-net-agent");
    expect(await listRouted()).to.deep.equal([]);
    await must("systemctl stop dcos-net-agent; nft flush ruleset; systemctl start dcos-net-agent");
    expect(await listRouted()).to.deep.equal([]);
    await must("nft flush ruleset");
    await until(hasFilter, "the repair");
    expect(await listRouted()).to.deep.equal([]);
    const remedies = new Remedies(must);
    await retry(async () => {
      const causes = (await remedies.findings()).map(({ cause }: Finding) => cause);
      expect(causes.join()).to.include("dropped packets from eth1 to eth2");
    });
    await remedies.run("transit-dropped", "echo net.ipv4.ip_forward=1");
    await awaitPath("internet", "private");
    expect(await listRouted()).to.deep.equal([4]);
    await remedies.apply("transit-dropped", "echo net.ipv6.conf.all.forwarding=1");
    await retry(async () => expect(await listRouted()).to.deep.equal([4, 6]));
  });

  it("keeps its router advertisements, and takes none from containers", async () => {
    await startAgent();
    await must("ip link add later type veth peer name other");
    const read = (link: string) => must(`sysctl -n net.ipv6.conf.${link}.accept_ra`).then(Number);
    expect(await Promise.all(["eth1", "later", "m-shop", "m-dcos"].map(read))).to.deep.equal([2, 2, 0, 0]);
  });

  it("stops forwarding after a cleanup", async () => {
    await startAgent();
    site().leave("shop");
    await must("ip netns delete shop; systemctl stop dcos-net-agent; dcos-net cleanup --force");
    expect(await must("sysctl -n net.ipv4.ip_forward net.ipv6.conf.all.forwarding; nft list tables")).to.equal(
      "0\n0\n",
    );
  });

  it("serves the runtimes that start later, also after a cleanup", async () => {
    await startAgent();
    await site().callPlugin("podman", REFERENCE, describeBridge("cni-podman0", 2));
    await site().callPlugin("guest", REFERENCE, { ...describeBridge("virbr1", 3), ...{ ipMasq: false } });
    for (const family of FAMILIES) {
      await awaitPath("podman", "internet", family);
      await awaitPath("lan", "guest", family);
    }
    expect(await reaches("lan", "podman")).to.equal(false);
    expect(await must("systemctl stop dcos-net-agent; dcos-net cleanup --force")).to.include("until the next boot");
    await awaitPath("podman", "internet");
    expect(await listRouted()).to.deep.equal([]);
  });
});

describeDockers("Docker that starts after dcos-net", ["iptables"], function (engine) {
  this.timeout(TEST_LIMIT_MS);
  const { site, must, reaches, awaitPath, listRouted } = useSite(() => Site.start(engine));

  it("works, and its containers are as closed as under its DROP policy", async () => {
    await site().init();
    await site().attach("open", "dcos");
    await site().startDocker();
    await must("docker network create --opt com.docker.network.bridge.name=named named");
    await site().run("web", `--publish 8080:${PORT}`);
    await site().run("client", "");
    await site().run("named", "--network named");
    await until(() => site().connects("internet", NETWORKS.internet.host[4], 8080), "the published port");
    for (const [from, to] of [
      ["web", "internet"],
      ["named", "internet"],
      ["client", "web"],
    ] as const)
      await awaitPath(from, to);
    const closed = [
      ["lan", "client"],
      ["lan", "named"],
      ["open", "client"],
    ] as const;
    expect(await Promise.all(closed.map(([from, to]) => reaches(from, to)))).to.deep.equal([false, false, false]);
    expect(await listRouted()).to.deep.equal([]);
  });
});
