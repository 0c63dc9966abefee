import { expect } from "chai";
import type { ShortNameEntry } from "../../dns/api/short-names.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { prepareHost } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

const AGENT = "$(cat /run/dcos-net/agent.pid)";
const DNS_PROCESS = "$(dcos-net status --verbose | sed -n 's/^DNS *process \\([0-9]*\\).*/\\1/p')";
const DNS_BROKER = `$(cut -d " " -f 4 /proc/${DNS_PROCESS}/stat)`;
const FIRST_QUERIES = 10;

atFullLevel(() => {
  describeDockers("short names while an agent fails", ["podman", "dig"], function (engine) {
    this.bail(true);
    let hosts: BareHosts;
    let a: BareHost;
    let b: BareHost;
    const addresses = new Map<string, string>();

    async function run(host: BareHost, name: string, alias: string): Promise<void> {
      await host.must(`docker run -d --name ${name} --network shop --network-alias ${alias} busybox sleep 9999`);
      const address = await host.must(`docker inspect -f '{{.NetworkSettings.Networks.shop.IPAddress}}' ${name}`);
      addresses.set(name, address.trim());
    }

    /** Queries from inside container `app` on host b. Fails if no response arrives. */
    async function resolve(name: string, flags = ""): Promise<string[]> {
      const enter = "nsenter --net=$(docker inspect -f '{{.NetworkSettings.SandboxKey}}' app)";
      const output = await b.must(`${enter} dig +short +tries=1 +time=${PROBE_SECONDS} ${flags} @127.0.0.11 ${name}`);
      return output.split("\n").filter(Boolean).sort();
    }

    const expectName = (name: string, containers: readonly string[], flags = "") =>
      retry(async () =>
        expect(await resolve(name, flags), name).to.deep.equal(containers.map((each) => addresses.get(each)).sort()),
      );
    const expectListing = (listing: readonly string[]) =>
      retry(async () => {
        const entries: ShortNameEntry[] = JSON.parse(await b.must("dcos-net dns names --json"));
        expect(entries.map(({ container, stale }) => (stale ? `${container}?` : container))).to.deep.equal(listing);
      });
    const waitFor = (host: BareHost, condition: string) => retry(() => host.must(condition));
    const waitForAgent = () => waitFor(b, "dcos-net status --verbose | grep 'records are current'");

    before(async () => {
      hosts = await bareHosts(engine.directories);
      ({ a, b } = hosts);
      await Promise.all([a, b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await b.must("dcos-net init"))?.[0];
      await a.must(`dcos-net join ${b.address} --token ${token}`);
      await b.must("dcos-net network create shop");
      for (const host of [a, b]) await waitFor(host, "docker network inspect shop");
      await run(a, "db", "sql");
      await run(a, "web-a", "web");
      await run(b, "web-b", "web");
      await run(b, "app", "client");
      await expectName("web", ["web-a", "web-b"]);
    });
    after(() => hosts?.stop());

    it("lets trace tell a silent upstream server from a failure of Docker's resolver", async () => {
      await a.must(
        "nft 'table inet mute { chain in { type filter hook input priority -9; udp dport 53 iifname != lo drop; }; }'",
      );
      await b.must(`docker run -d --name lost --network shop --dns ${a.address} busybox sleep 9999`);
      await retry(async () => {
        const output = await b.must("dcos-net trace --from lost www.example.test:80 || true");
        // Docker 20 stays silent, and newer engines return SERVFAIL.
        const verb = output.includes("returned SERVFAIL") ? "gets no answer from" : "waits for";
        expect(output).to.match(RegExp(`^first broken hop: .*Docker's resolver ${verb} the container's --dns`, "m"));
        expect(output).not.to.include("retry succeeded");
      });
      await b.must("docker rm -f lost");
      await a.must("nft delete table inet mute");
    });

    it("answers while the local agent hangs, and learns new names when it recovers", async () => {
      for (const name of ["first", "second"]) {
        await b.must(`kill -STOP ${AGENT}`);
        await expectName("db", ["db"]);
        await expectName("db", ["db"], "+tcp");
        await expectName("client", ["app"]);
        await b.must(`kill -CONT ${AGENT}`);
        await run(a, name, name);
        await expectName(name, [name]);
        await a.must(`docker rm -f ${name}`);
      }
    });

    it("answers after the local agent is killed, and after the DNS process is killed too", async () => {
      await b.must(`kill -KILL ${AGENT}`);
      expect(await resolve("db")).to.deep.equal([addresses.get("db")]);
      await waitFor(b, "dcos-net status --verbose | grep 'records last updated'");
      await b.must(`kill -KILL ${DNS_PROCESS}`);
      await expectName("db", ["db"]);
      await b.must("systemctl start dcos-net-agent");
      await waitForAgent();
      await expectName("db", ["db"]);
    });

    // Docker 20.10 does not call the driver once the namespace exists, so a container cannot wait for the agent.
    if (engine.release >= 28) {
      it("answers a container's first query even if the agent is slow", async () => {
        const script = `
          agent=${AGENT}
          while [ ! -e /run/done ]; do kill -STOP $agent; sleep 0.3; kill -CONT $agent; sleep 0.03; done &
          for i in $(seq ${FIRST_QUERIES}); do docker run --rm --network shop busybox busybox nslookup -type=a db.; done
          touch /run/done; wait`;
        const output = await b.must(script);
        expect(output.split(`Address: ${addresses.get("db")}\n`)).to.have.length(FIRST_QUERIES + 1);
      });
    }

    it("keeps all replicas of a node whose agent is down", async () => {
      await a.must("systemctl stop dcos-net-agent");
      await waitFor(b, "dcos-net node ls | grep 'node-a.*unreachable.*host serving'");
      await expectListing(["app", "db", "web-a", "web-b"]);
      await expectName("web", ["web-a", "web-b"]);
    });

    it("keeps the names of a host that is down, but prefers live replicas", async () => {
      await a.must("ip link set eth0 down");
      await expectListing(["app", "db?", "web-a?", "web-b"]);
      await expectName("db", ["db"]);
      await expectName("web", ["web-b"]);
      expect(await b.must("dcos-net dns names db")).to.include("node-a (unreachable)");
    });

    it("still has these names after a restart of the local agent", async () => {
      await b.must("systemctl restart dcos-net-agent");
      await waitForAgent();
      await expectListing(["app", "db?", "web-a?", "web-b"]);
      await expectName("db", ["db"]);
    });

    it("notices a container that exits, and corrects the names when the agent returns", async () => {
      await a.must("ip link set eth0 up");
      await expectListing(["app", "db", "web-a", "web-b"]);
      await a.must("kill -KILL $(docker inspect -f '{{.State.Pid}}' db)");
      await expectListing(["app", "db?", "web-a", "web-b"]);
      await a.must("systemctl start dcos-net-agent");
      await expectListing(["app", "web-a", "web-b"]);
      await expectName("web", ["web-a", "web-b"]);
    });

    it("removes the names of a node that leaves, also across a restart", async () => {
      await a.must("dcos-net leave --force");
      await expectListing(["app", "web-b"]);
      await b.must("systemctl restart dcos-net-agent");
      await expectListing(["app", "web-b"]);
    });

    it("releases the namespaces of removed containers", async () => {
      const count = async (pid: string, pattern: string) =>
        Number(await b.must(`readlink /proc/${pid}/fd/* | grep -cE "${pattern}" || true`));
      const countHeld = (pid: string) => count(pid, "/netns/|^net:|^/$");
      const [before, sockets] = [await countHeld(DNS_BROKER), await count(DNS_PROCESS, "^socket:")];
      expect(await countHeld(DNS_PROCESS)).to.equal(0);
      await b.must("docker rm -f app web-b");
      await retry(async () => expect(await countHeld(DNS_BROKER)).to.equal(before - 2));
      await retry(async () => expect(await count(DNS_PROCESS, "^socket:")).to.be.at.most(sockets - 4));
    });
  });
});
