import { expect } from "chai";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { prepareHost, startDocker, WORK_DIR } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

// At the default level, docs/start/getting-started.md covers one load balancer; see test/cluster/manual.test.ts.

const service = (name: string, more: object) => ({
  image: "busybox",
  command: nameServer(name),
  stop_signal: "SIGKILL",
  labels: { HAPROXY_0_VHOST: `${name}.example` },
  ...more,
});
const PROJECT = JSON.stringify({
  services: {
    closed: service("closed", { expose: [80] }),
    internal: service("internal", { expose: [80], networks: ["back"] }),
    published: service("published", { ports: ["8080:80"], networks: ["default", "back"] }),
    portless: service("portless", {}),
  },
  networks: { back: { internal: true } },
});
const SERVED = ["closed", "internal", "published"];

atFullLevel(() => {
  describeDockers("operating a Compose project", ["docker-compose", "podman", "curl", "haproxy"], function (engine) {
    this.bail(true);
    let hosts: BareHosts;
    const inProject = (command: string): string => `cd ${WORK_DIR}/shop && ${command}`;
    const compose = (host: BareHost, words: string) => host.must(inProject(`docker-compose ${words}`));

    /** Waits until the load balancers of both hosts return the expected response for each service. */
    async function expectResponses(expected: (name: string) => string): Promise<void> {
      for (const { address } of [hosts.a, hosts.b]) {
        for (const name of SERVED) {
          const curl = `curl --silent --max-time ${PROBE_SECONDS} --write-out '%{http_code}'`;
          const request = `${curl} --header 'Host: ${name}.example' http://${address}/`;
          await retry(async () => expect(await hosts.a.must(request), request).to.include(expected(name)));
        }
      }
    }
    const expectServed = () => expectResponses((name) => `${name}\n200`);

    before(async () => {
      hosts = await bareHosts(engine.directories);
      const { a, b } = hosts;
      await Promise.all([a, b].map(prepareHost));
      for (const { machine } of [a, b]) {
        await machine.write("/etc/dcos-net/config.json", '{ "l7": "on" }');
        await machine.write(`${WORK_DIR}/shop/compose.yaml`, PROJECT);
      }
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
      for (const host of [a, b]) await host.must(inProject("dcos-net compose prepare"));
    });
    after(() => hosts?.stop());

    it("routes from both hosts to closed and internal networks, with only a hostname label", async () => {
      await compose(hosts.b, "up --detach");
      await expectServed();
    });

    it("reports a labeled service that has no port", async () => {
      await retry(async () => expect(await hosts.a.must("dcos-net l7 ls")).to.match(/has 0 ports.*`expose`/));
    });

    it("follows a restart, and a move to the other host", async () => {
      await compose(hosts.b, "restart");
      await expectServed();
      await compose(hosts.b, "down");
      await compose(hosts.a, "up --detach");
      await expectServed();
    });

    it("removes the routes after `down`", async () => {
      await compose(hosts.a, "down");
      await expectResponses(() => "503");
      for (const host of [hosts.a, hosts.b]) {
        await retry(async () => expect(await host.must("dcos-net l7 ls")).not.to.include(".example"));
      }
    });

    it("names a leader that is alive in gossip but accepts no connection", async () => {
      const rule = "type filter hook input priority -10; tcp dport 62501 tcp flags syn reject with tcp reset;";
      await hosts.a.must(`nft 'add table inet refuse; add chain inet refuse input { ${rule} }'`);
      const refusal = await hosts.b.refused(inProject("dcos-net compose prepare --project-name other"));
      await hosts.a.must("nft delete table inet refuse");
      expect(refusal).to.include("the overlay leader, node-a, did not respond; start or reconnect a master");
    });

    it("names the leader if the master has just died", async () => {
      // The requests race with failure detection, and the error must be helpful in either order.
      await hosts.a.must("kill -KILL $(cat /run/dcos-net/agent.pid)");
      for (const command of ["network create other", "compose prepare --project-name other"]) {
        expect(await hosts.b.refused(inProject(`dcos-net ${command}`))).to.match(
          /overlay leader.*start or reconnect a master/,
        );
      }
    });

    it("leaves the cluster after a Docker crash has ended the containers", async () => {
      const { b } = hosts;
      await b.must("docker run --detach --network dcos --publish 8080:80 httpd");
      await b.must("engine=$(cat /run/docker.pid); kill -KILL $engine; while [ -e /proc/$engine ]; do sleep 0.1; done");
      expect(await b.refused("dcos-net leave")).to.include("start Docker");
      await startDocker(b.machine);
      expect(await b.must("docker ps --quiet")).to.equal("");
      await b.must("dcos-net leave");
      expect(await b.must("nft list tables; ip link; docker network ls")).not.to.include("dcos");
    });

    it("suggests --keep-networks after the host has left", async () => {
      expect(await hosts.b.refused(inProject("dcos-net compose remove"))).to.include("add --keep-networks");
      await hosts.b.must(inProject("dcos-net compose remove --keep-networks"));
      expect(await hosts.b.must(inProject("ls -A"))).to.equal("compose.yaml\n");
    });
  });
});
