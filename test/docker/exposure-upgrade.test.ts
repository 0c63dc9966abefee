import { expect } from "chai";
import type { UpgradeResult } from "../../history/previous-release/preflight/report.ts";
import { sampleMesosState } from "../support/dns/mesos-state.ts";
import { HOST_PORTS, NETWORKS, PORT, Site } from "../support/exposure/site.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { installSystemctl } from "../support/manual/hosts.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const { lan, private: privateNetwork } = NETWORKS;
const FIREWALL = `set -e; iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -i eth0 -j ACCEPT
  iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; iptables -P INPUT DROP`;

restAtFullLevel();

describeDockers(`a host that ${PREVIOUS_RELEASE} has weakened`, ["iptables"], function (engine) {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  let site: Site;
  /** The previous release has opened a host service, the private network, Mesos-DNS and a published port. */
  const OPENINGS = [
    ["web", lan.host[4], HOST_PORTS.private],
    ["internet", privateNetwork.peer[4], PORT],
    ["lan", lan.host[4], 8123],
    ["lan", lan.host[4], 5432],
  ] as const;
  const probe = () => Promise.all(OPENINGS.map(([from, address, port]) => site.connects(from, address, port)));

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    site = await Site.start(engine);
    const { host } = site;
    await installSystemctl(host);
    await host.must(`${FIREWALL}; ln -sf ${await releasedExecutable(PREVIOUS_RELEASE)} /run/ours/dcos-net`);
    const master = site.serveMesosMaster(sampleMesosState);
    await host.must(`set -e; dcos-net init --preset docker --encrypt --advertise-addr ${lan.host[4]}
      dcos-net config set mesos_dns on mesos_master http://${master} --local; systemctl restart dcos-net-agent`);
    await site.startDocker({ ip: "127.0.0.1" });
    await retry(() => host.must("dcos-net network create shop"));
    await retry(() => site.run("web", `--network shop --publish 5432:${PORT} --publish 0.0.0.0:8080:${PORT}`));
    // preflight names the program of a listening socket, so that one must run on the host.
    await host.must("busybox httpd -p 3306 -h /run/test");
  });
  after(() => site?.stop());

  it("gets a list of the connections that will stop", async () => {
    await retry(async () => {
      expect(await probe()).not.to.include(false);
      const { code, stdout } = await site.host.type(`${EXECUTABLE} preflight --json`);
      expect((JSON.parse(stdout) as UpgradeResult[]).flatMap(({ objects }) => objects ?? [])).to.include.members([
        "6379/tcp, used from d-shop",
        "3306/tcp (busybox)",
        "IPv4 from eth1 to eth2, used by 203.0.113.1",
        "8123/tcp, used by 192.168.7.1",
        "5432/tcp moves to 127.0.0.1",
      ]);
      expect(stdout).not.to.include("8080/tcp");
      expect(code).to.equal(1);
    });
  });

  it("is closed by the upgrade, without a reboot or a new container", async () => {
    await site.host.must(`ln -sf ${EXECUTABLE} /run/ours/dcos-net; systemctl restart dcos-net-agent`);
    await retry(async () => expect(await probe()).not.to.include(true));
    for (const [from, address, port] of [
      ["host", "127.0.0.1", 5432],
      ["lan", lan.host[4], 8080],
      ["web", NETWORKS.internet.peer[4], PORT],
      ["web", "198.51.100.1", 53],
    ] as const)
      await until(() => site.connects(from, address, port), `${address}:${port} from ${from}`);
  });

  it("publishes the ports of new containers at Docker's address, where Docker also reports them", async () => {
    site.leave("web");
    await site.host.must("docker rm --force $(docker ps --quiet)");
    // The agent replaces the gateway network of the previous release as soon as no container uses it.
    await retry(async () => {
      const { code, stdout } = await site.host.type("docker network inspect docker_gwbridge");
      expect(code !== 0 || stdout.includes('host_binding_ipv4": "127.0.0.1"')).to.equal(true);
    });
    const options = "--opt com.docker.network.bridge.host_binding_ipv4=0.0.0.0 --opt network=public";
    await site.host.must(`docker network create --driver dcos --ipam-driver null ${options} everywhere`);
    await site.run("public", `--network everywhere --publish 8081:${PORT}`);
    await until(() => site.connects("lan", lan.host[4], 8081), "the network's own option");
    await retry(async () => {
      site.leave("db");
      await site.host.must("docker rm --force db; true");
      await site.run("db", `--name db --network shop --publish ${PORT}`);
      const [, port] =
        /^127\.0\.0\.1:(\d+)$/.exec((await site.host.must(`docker port db ${PORT}`)).trim()) ?? expect.fail();
      await until(() => site.connects("host", "127.0.0.1", Number(port)), "the port that Docker chose");
      expect(await site.connects("lan", lan.host[4], Number(port))).to.equal(false);
    });
  });
});
