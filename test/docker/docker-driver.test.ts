import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { CLUSTER, DockerNode, IMAGE, lines } from "../support/cnm-driver/docker-node.ts";
import { byLevel, itAtFullLevel, restAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { NODE } from "../support/machine/machine.ts";
import { PROBE_SECONDS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

const SUBNETS = "{{range .IPAM.Config}}{{.Subnet}} {{end}}";
/** The agent's network already holds this pool, so the subnet must be explicit. */
const EXTRA_OPTIONS = ["--subnet", "10.65.0.128/25"];
const OUTSIDE = "198.51.100.77";
const ECHO = fileURLToPath(new URL("../support/machine/peer-echo.ts", import.meta.url));
const RESOLVER = fileURLToPath(new URL("../support/cnm-driver/docker-dns.ts", import.meta.url));

/** The operator's rule against pings to n2. The nftables backend has no DOCKER-USER chain, and sets no policy. */
const OPERATOR_RULE = {
  iptables: { add: "iptables -I DOCKER-USER -i d-dcos -d 9.0.1.1 -j DROP", remove: "iptables -D DOCKER-USER 1" },
  nftables: {
    add: `nft 'table ip operator { chain forward {
      type filter hook forward priority 0; iifname "d-dcos" ip daddr 9.0.1.1 drop; }; }'`,
    remove: "nft delete table ip operator",
  },
};

describeDockers("Docker with the dcos-net driver", ["curl", "ping", "iptables"], (engine) => {
  let node: DockerNode;

  before(async () => {
    node = await DockerNode.start({ engine });
    await node.until("the networks are there", async () => (await node.networks()).includes("closed"));
  });
  after(() => node.stop());
  afterEach(async () => {
    await node.clear();
    expect(await node.leftovers()).to.deep.equal([]);
  });

  it("has a network per overlay on the upper half of the node's subnet, which is recreated if removed", async () => {
    expect(await node.networks()).to.include.members(["dcos", "closed"]);
    const subnets = await node.docker("network", "inspect", "dcos", "--format", SUBNETS);
    expect(subnets.trim()).to.equal("9.0.0.128/25 fd01:b::8000:0:0/81");
    await node.docker("network", "create", "other");
    await node.docker("network", "rm", "dcos");
    await node.until("the network is back", async () => (await node.networks()).includes("dcos"));
    expect(await node.networks()).to.include("other");
    await node.docker("network", "rm", "other");
  });

  itAtFullLevel(
    "gets a network for a new overlay, and loses a removed overlay's network once it is unused",
    async () => {
      const extra = { name: "extra", subnet: "10.65.0.0/16", prefix: 24 };
      await node.changeCluster({ ...CLUSTER, overlays: [...CLUSTER.overlays, extra] });
      await node.until("the new network is there", async () => (await node.networks()).includes("extra"));
      await node.docker("network", "create", "--driver", "dcos", "--ipam-driver", "dcos", ...EXTRA_OPTIONS, "by-hand");
      await node.run("web", "--network", "extra");
      await node.run("other", "--network", "by-hand");
      await node.changeCluster(CLUSTER);
      await node.until("the overlay is gone", async () => {
        return (await node.machine.run(["ip", "link", "show", "m-extra"])).code !== 0;
      });
      await node.until("the agent says why the network stays", async () =>
        (await node.logs()).includes("extra belongs to a deleted overlay"),
      );
      expect(await node.networks()).to.include("extra");
      await node.docker("rm", "--force", "web");
      await node.until("the network is gone", async () => !(await node.networks()).includes("extra"));
      expect(await node.networks(), "what the agent did not make").to.include("by-hand");
      await node.docker("rm", "--force", "other");
      await node.docker("network", "rm", "by-hand");
      expect((await node.machine.run(["ip", "link", "show", "d-extra"])).code, "the bridge").not.to.equal(0);
    },
  );

  it("gives a container one interface with both addresses, the overlay's MTU and its gateway", async () => {
    await node.run("web", "--network", "dcos");
    const links = await node.docker("exec", "web", "busybox", "ip", "-o", "link");
    expect(links)
      .to.match(/eth0.* mtu 1450 /)
      .and.not.to.include("eth1");
    expect(await node.docker("exec", "web", "busybox", "ip", "route")).to.include("default via 9.0.0.129");
    expect(await node.docker("exec", "web", "busybox", "ip", "-6", "route")).to.include("default via fd01:b::8000:0:1");
    expect(await node.address("web")).to.match(/^9\.0\.0\.(1[3-9]\d|2\d\d)$/);
    expect(await node.address("web", "dcos", true)).to.match(/^fd01:b::8000:0:/);
  });

  it("connects Docker and CNI containers across both nodes in both directions", async () => {
    const near = await node.cni(1, "netns-near");
    const far = await node.cni(2, "netns-far");
    await node.run("web", "--network", "dcos");
    await node.run("client", "--network", "dcos");
    const web = await node.address("web");
    for (const from of ["client", "netns-near", "netns-far"]) expect(await node.pings(from, web), from).to.equal(true);
    for (const target of [near, far]) expect(await node.pings("web", target), target).to.equal(true);
    expect(await node.pings("client", await node.address("web", "dcos", true))).to.equal(true);
    expect(await node.pings("client", "fd01:b::1:0:0:1"), "node 2 over IPv6").to.equal(true);
    expect(await node.fetch("client", web)).to.equal("web");
  });

  it("publishes host ports, rejects a port in use and releases it when the container stops", async () => {
    await node.run("web", "--network", "dcos", "-p", "8080:80", "-p", "8081:80");
    const curl = async (url: string, prefix: string[] = []) =>
      (await node.machine.run([...prefix, "curl", "--silent", "--max-time", String(REPLY_SECONDS), url])).stdout.trim();
    expect(await curl("http://127.0.0.1:8080")).to.equal("web");
    expect(await curl(`http://${NODE.v4}:8081`, ["ip", "netns", "exec", "internet"])).to.equal("web");
    expect(await node.refusal("run", "--network", "dcos", "-p", "8080:80", IMAGE, "sleep", "1")).to.include(
      "host port 8080/tcp",
    );
    await node.docker("stop", "--time", "0", "web");
    expect(await curl("http://127.0.0.1:8080")).to.equal("");
    await node.run("next", "--network", "dcos", "-p", "8080:80");
    expect(await curl("http://127.0.0.1:8080")).to.equal("next");
  });

  restAtFullLevel();

  it("assigns requested addresses only once and keeps them for the container", async () => {
    const addressOptions = ["--network", "dcos", "--ip", "9.0.0.200", "--ip6", "fd01:b::8000:0:99"];
    await node.run("web", ...addressOptions);
    expect([await node.address("web"), await node.address("web", "dcos", true)]).to.deep.equal([
      "9.0.0.200",
      "fd01:b::8000:0:99",
    ]);
    expect(await node.refusal("run", "--network", "dcos", "--ip", "9.0.0.200", IMAGE, "sleep", "1")).to.include(
      "already in use",
    );
    await node.docker("restart", "--time", "0", "web");
    expect(await node.address("web")).to.equal("9.0.0.200");
  });

  it("connects a running container to a second overlay and disconnects it", async () => {
    await node.run("web", "--network", "dcos");
    await node.run("inner", "--network", "closed");
    const inner = await node.address("inner", "closed");
    expect(await node.pings("web", inner, PROBE_SECONDS), "a closed overlay from outside").to.equal(false);
    await node.docker("network", "connect", "closed", "web");
    expect(await node.pings("web", inner), "from inside").to.equal(true);
    await node.docker("network", "disconnect", "closed", "web");
    expect(await node.pings("web", inner, PROBE_SECONDS), "from outside again").to.equal(false);
    expect(await node.pings("web", "9.0.1.1"), "the first overlay").to.equal(true);
  });

  it("masquerades traffic that leaves the overlays and refuses an internal network on an open overlay", async () => {
    // An external host beyond the uplink.
    await node.machine.script(`ip -n internet address replace ${OUTSIDE}/24 dev wan0`);
    const server = ["ip", "netns", "exec", "internet", process.execPath, ECHO, "7000", OUTSIDE];
    const echo = await node.machine.start(server);
    const seen = (from: string) =>
      node.docker("exec", from, "sh", "-c", `nc -w ${REPLY_SECONDS} ${OUTSIDE} 7000 </dev/null || true`);
    await node.run("web", "--network", "dcos");
    expect(await seen("web")).to.match(new RegExp(`^${NODE.v4} `));
    const create = ["network", "create", "--driver", "dcos", "--ipam-driver", "dcos", "--internal"];
    const refusal = await node.docker(...create, "--subnet", "9.0.0.128/25", "inside").catch(String);
    expect(refusal).to.include("that overlay is not internal");
    await echo.stop();
  });

  it("lets containers query the node's DNS server through Docker's embedded resolver", async () => {
    const resolver = await node.machine.start([process.execPath, RESOLVER, NODE.v4]);
    await node.machine.write("/etc/resolv.conf", `nameserver ${NODE.v4}\n`);
    await node.run("web", "--network", "dcos");
    await node.run("inner", "--network", "closed");
    for (const from of ["web", "inner"]) {
      const answer = await node.docker(
        "exec",
        from,
        "busybox",
        "nslookup",
        "-type=a",
        "app.marathon.mesos",
        "127.0.0.11",
      );
      expect(answer, from).to.include("203.0.113.7");
    }
    await resolver.stop();
  });

  it("rejects unknown options by name, and suggests the correct subnet for a foreign one", async () => {
    const create = ["network", "create", "--driver", "dcos", "--ipam-driver", "dcos"];
    const same = ["--subnet", "9.0.0.128/25"];
    expect(await node.refusal(...create, ...same, "-o", "speed=high", "x")).to.include('driver option "speed"');
    expect(await node.refusal(...create, "--subnet", "9.0.7.0/25", "x")).to.include("9.0.0.128/25");
    expect(await node.refusal("network", "create", "--driver", "dcos", "--subnet", "9.0.7.0/25", "x")).to.include(
      "--ipam-driver dcos",
    );
    expect(await node.networks()).not.to.include("x");
  });

  it("creates a host-local network with Docker-assigned addresses, as Compose requests", async () => {
    await node.docker("network", "create", "--driver", "dcos", "-o", "com.docker.network.enable_ipv6=false", "plain");
    await node.run("web", "--network", "plain", "-p", "8080:80");
    await node.run("other", "--network", "plain");
    await node.run("far", "--network", "dcos");
    expect(await node.fetch("other", "web"), "by its name").to.equal("web");
    expect(await node.fetch("other", await node.address("far")), "on an overlay").to.equal("far");
    expect(await node.machine.must(["curl", "--silent", "http://127.0.0.1:8080/"])).to.equal("web\n");
    expect(await node.pings("web", "9.0.1.1"), "on another host").to.equal(true);
    await node.clear();
    await node.docker("network", "rm", "plain");
  });

  it("gives a second network the overlay's addresses by default, even after Docker restarts", async () => {
    await node.docker(
      "network",
      "create",
      "--driver",
      "dcos",
      "--ipam-driver",
      "dcos",
      "--ipam-opt",
      "overlay=dcos",
      "two",
    );
    await node.run("web", "--network", "two");
    // Docker 29 sends container names to the IPAM driver, which keeps the top address for an earlier test's container.
    expect(await node.address("web", "two")).to.equal(engine.release < 29 ? "9.0.0.254" : "9.0.0.253");
    await node.stopEngine();
    await node.startEngine();
    await node.docker("start", "web");
    await node.until("it is reached from another host's network", () => node.pings("web", "9.0.1.1", PROBE_SECONDS));
    await node.clear();
    await node.docker("network", "rm", "two");
  });

  it("rejects and reports a host port that a local process listens on", async () => {
    const listener = await node.machine.start(["sh", "-c", "echo; exec busybox nc -l -p 9999"]);
    await node.until("it listens", async () => (await node.machine.must(["ss", "-ltn"])).includes(":9999"));
    const output = await node.refusal("run", "--network", "dcos", "-p", "9999:80", IMAGE, "sleep", "1");
    expect(output).to.include("port 9999").and.to.include("busybox (process ");
    await listener.stop();
  });

  it("isolates a network's containers from each other on request, and reserves auxiliary addresses", async () => {
    const create = ["network", "create", "--driver", "dcos", "--ipam-driver", "dcos", "--subnet", "9.0.0.128/25"];
    await node.docker(...create, "-o", "isolated=true", "--aux-address", "printer=9.0.0.250", "apart");
    await node.run("one", "--network", "apart");
    await node.run("two", "--network", "apart");
    expect(await node.pings("one", await node.address("two", "apart"), PROBE_SECONDS)).to.equal(false);
    expect(await node.pings("one", "9.0.1.1")).to.equal(true);
    expect(await node.refusal("run", "--network", "apart", "--ip", "9.0.0.250", IMAGE, "sleep", "1")).to.include(
      "not available",
    );
    await node.clear();
    await node.docker("network", "rm", "apart");
  });

  it("opens FORWARD only for the overlays, after Docker's and the operator's rules", async () => {
    await node.docker("network", "create", "plain");
    await node.run("web", "--network", "dcos");
    await node.run("inner", "--network", "plain");
    expect(await node.fetch("inner", await node.address("web")), "out of Docker's network").to.equal("web");
    const inner = await node.address("inner", "plain");
    expect(await node.pings("web", inner, PROBE_SECONDS), "into Docker's network").to.equal(false);
    await node.machine.script(OPERATOR_RULE[engine.firewall].add);
    expect(await node.pings("web", "9.0.1.1", PROBE_SECONDS), "what the operator forbids").to.equal(false);
    await node.machine.script(OPERATOR_RULE[engine.firewall].remove);
    expect(await node.pings("web", "9.0.1.1")).to.equal(true);
    expect(lines(await node.machine.must(["iptables", "-S", "FORWARD"])).at(-1)).to.equal(
      engine.firewall === "iptables" ? "-A FORWARD -j DCOS-NET" : "-P FORWARD ACCEPT",
    );
    await node.clear();
    await node.docker("network", "rm", "plain");
  });

  it("restores rules within seconds of a firewall reload and keeps Docker's policy", async () => {
    await node.run("web", "--network", "dcos", "-p", "8080:80");
    await node.machine.script("iptables -F FORWARD; nft delete table ip dcos_host_ports");
    await node.machine.script("ip link set d-dcos down; ip address flush dev d-dcos");
    const curl = [
      "ip",
      "netns",
      "exec",
      "internet",
      "curl",
      "--silent",
      "--max-time",
      String(PROBE_SECONDS),
      `http://${NODE.v4}:8080`,
    ];
    await node.until("the host port works", async () => (await node.machine.run(curl)).stdout.trim() === "web");
    expect(await node.machine.must(["iptables", "-S", "FORWARD"])).to.include(
      `-P FORWARD ${engine.firewall === "iptables" ? "DROP" : "ACCEPT"}`,
    );
    expect(await node.pings("web", "9.0.1.1")).to.equal(true);
  });

  it("restores the masquerading, host ports and hairpin mode of a running container", async () => {
    await node.machine.script(`ip -n internet address replace ${OUTSIDE}/24 dev wan0`);
    await node.run("web", "--network", "dcos", "-p", "8080:80");
    await node.machine.script(
      "nft flush ruleset; for port in $(ls /sys/class/net/d-dcos/brif); do bridge link set dev $port hairpin off; done",
    );
    const ports = () => node.machine.script("bridge -d link show | grep -A1 'master d-dcos'");
    await node.until("hairpin mode is on", async () => !(await ports()).includes("hairpin off"));
    await node.until("masquerading works", () => node.pings("web", OUTSIDE, PROBE_SECONDS));
    const curl = `ip netns exec internet curl --silent --max-time ${PROBE_SECONDS} http://${NODE.v4}:8080 || true`;
    await node.until("the host port works", async () => (await node.machine.script(curl)).trim() === "web");
  });

  it("recovers after a firewall flush, a Docker restart and a policy reset", async () => {
    await node.machine.must(["nft", "flush", "ruleset"]);
    await node.stopEngine();
    await node.startEngine();
    await node.machine.must(["iptables", "-P", "FORWARD", "DROP"]);
    await node.run("web", "--network", "dcos", "-p", "8080:80");
    await node.until("the other node is reached", () => node.pings("web", "9.0.1.1", PROBE_SECONDS));
    await node.until("and over IPv6", () => node.pings("web", "fd01:b::1:0:0:1", PROBE_SECONDS));
    const curl = [
      "ip",
      "netns",
      "exec",
      "internet",
      "curl",
      "--silent",
      "--max-time",
      String(PROBE_SECONDS),
      `http://${NODE.v4}:8080`,
    ];
    await node.until("the host port works", async () => (await node.machine.run(curl)).stdout.trim() === "web");
    expect(await node.machine.must(["iptables", "-S", "FORWARD"])).to.include("-P FORWARD DROP");
  });

  it("withdraws the task of a container that exits while Docker is down", async () => {
    const listTasks = async (): Promise<string[]> => {
      const page = await node.machine.must(["curl", "--silent", "http://127.0.0.1:62080/v1/tasks"]);
      return JSON.parse(page).tasks.map(({ name }: { name: string }) => name);
    };
    await node.stopAgent();
    await node.startAgent("env DCOS_NET_DOCKER_TASKS=on");
    for (const name of ["dies", "stays"]) await node.run(name, "--stop-timeout=0", "--label", `dcos.task=${name}`);
    await node.until("both tasks are listed", async () => (await listTasks()).length === 2);
    const pid = await node.docker("inspect", "--format={{.State.Pid}}", "dies");
    await node.killEngine();
    try {
      await node.machine.must(["kill", "-KILL", pid.trim()]);
      await node.until("one task has ended", async () => (await listTasks()).length < 2);
      expect(await listTasks()).to.deep.equal(["stays"]);

      await node.startEngine();
      await node.run("web", "--network", "dcos", "--stop-timeout=0", "--label", "dcos.task=web");
      await node.until("the new task is listed", async () => (await listTasks()).includes("web"));
      await node.stopEngine();
      await node.until("the tasks have ended with Docker", async () => (await listTasks()).length === 0);
    } finally {
      await node.startEngine();
      await node.stopAgent();
      await node.startAgent();
    }
  });

  it("starts and removes many containers, eight at a time, without leaks", async () => {
    await node.machine.script(
      `seq ${byLevel(16, 40)} | xargs -P 8 -I N docker -H unix:///run/docker.sock run --rm --network dcos ${IMAGE} busybox true`,
      { timeoutMs: TEST_LIMIT_MS },
    );
  });
});
