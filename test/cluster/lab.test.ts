import { closeSync, existsSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { findMajorityNetns, identifyProcess, isAlive, listProcessesIn } from "../../agent/host/process.ts";
import { LAB_HOST_LINKS, LOCK_DIRECTORY } from "../../firewall/lock-directory.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import type { LabStatus } from "../../lab/status.ts";
import type { PeerView } from "../../overlay/cli/overlay-view.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import {
  describeLab,
  EXECUTABLE,
  eventually,
  eventuallyEquals,
  Labs,
  mountsWith,
  sweepLabs,
} from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** Prints a host's overlay state with standard tools, omitting numbers that the kernel reassigns. */
const SNAPSHOT = `
exec 2>&1
for dev in vtep1024 m-dcos; do ip -o -d link show dev $dev; ip -o address show dev $dev scope global; done |
  sed -e 's/^[0-9]*: //' -e 's/valid_lft.*//' -e 's/ state [A-Z]*//' -e 's/,*\\(NO-CARRIER\\|LOWER_UP\\),*//' \\
      -e 's/bridge forward_delay.*//'
ip route show table all proto 171; ip -6 route show table all proto 171
ip rule; ip -6 rule
ip neigh show dev vtep1024 nud permanent | sort; ip -6 neigh show dev vtep1024 nud permanent | sort
bridge fdb show dev vtep1024 | sort
cat /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding /proc/sys/net/ipv4/conf/vtep1024/rp_filter \\
  /proc/sys/net/ipv6/conf/m-dcos/accept_dad
cat $1/dcos.conf $1/dcos-net.conflist || true`;

describeLab("a static lab of three hosts", function () {
  this.timeout(TEST_LIMIT_MS);
  let labs: Labs;

  before(async () => {
    await sweepLabs();
    labs = new Labs();
    await labs.ok("lab", "up", "--static", "--nodes", "3");
    const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
    await labs.ok("lab", "run", "--node", "1", "--name", "web", "--publish", "8080:80", "--vip", "web:80", ...serve);
    await labs.ok("lab", "run", "--node", "2", "--name", "client", "--", "sleep", "1h");
    await labs.ok("lab", "run", "--node", "3", "--name", "third", "--", "sleep", "1h");
  });
  printsLogsOfFailures(() => labs.logs());
  after(() => labs.clear());

  /** Tolerates an unhealthy lab, because recovery from tunnel damage takes some time. */
  const status = async () => JSON.parse((await labs.run("lab", "status", "--json")).stdout) as LabStatus;
  const inClient = (...command: string[]) => labs.ok("lab", "exec", "--name", "client", "--", ...command);
  const onHost = (node: number, ...command: string[]) =>
    labs.ok("lab", "exec", "--node", String(node), "--", ...command);
  const fetchFrom = (name: string, url: string) =>
    labs.ok("lab", "exec", "--name", name, "--", "dcos-net", "lab", "fetch", "--wait", String(REPLY_SECONDS), url);
  const cniDir = (node: number) => join(labs.root, "lab", `n${node}`, "cni");
  const snapshot = (node: number) => onHost(node, "sh", "-c", SNAPSHOT, "sh", cniDir(node));
  const nodesFile = () => join(labs.root, "lab", "nodes.json");

  it("reports the location and state of each host and container", async () => {
    const { nodes, containers, healthy } = await status();
    expect(healthy).to.equal(true);
    expect(nodes.map(({ name, peers }) => [name, peers])).to.deep.equal([
      ["n1", 2],
      ["n2", 2],
      ["n3", 2],
    ]);
    expect(containers.map(({ name, node, addresses, state }) => ({ name, node, addresses, state }))).to.deep.equal([
      { name: "web", node: "n1", addresses: ["9.0.0.2", "fd01:b::2"], state: "running" },
      { name: "client", node: "n2", addresses: ["9.0.1.2", "fd01:b::1:0:0:2"], state: "running" },
      { name: "third", node: "n3", addresses: ["9.0.2.2", "fd01:b::2:0:0:2"], state: "running" },
    ]);
    expect(containers[0]?.vips).to.deep.equal(["web:80"]);
  });

  for (const [family, address] of [
    ["IPv4", "9.0.0.2"],
    ["IPv6", "fd01:b::2"],
  ] as const) {
    it(`lets containers on different hosts ping each other over ${family}`, async () => {
      expect(await inClient("ping", "-c", "2", "-i", "0.2", "-W", String(REPLY_SECONDS), address)).to.include(
        " 0% packet loss",
      );
    });
  }

  it("carries HTTP between hosts over IPv4 and IPv6, preserving container addresses", async () => {
    expect(await fetchFrom("client", "http://9.0.0.2/")).to.match(/^200 .*\nweb\n[\s\S]*client 9\.0\.1\.2\n$/);
    expect(await fetchFrom("third", "http://[fd01:b::2]/")).to.match(/^200 .*\nweb\n[\s\S]*client fd01:b::2:0:0:2\n$/);
  });

  it("carries 10 MB through the tunnel in full-sized packets", async () => {
    const before = await status();
    expect(await fetchFrom("client", "http://9.0.0.2/bytes/10000000")).to.match(/^200 {2}10000000 bytes/);
    const received = (of: LabStatus) => of.nodes[1]?.tunnel?.receivedBytes ?? 0;
    // The flow cache reports its share every two seconds.
    await retry(async () => expect(received(await status()) - received(before)).to.be.greaterThan(10_000_000));
  });

  it("forwards a host port to its container from other hosts, the local host and containers", async () => {
    for (const url of ["http://10.77.0.1:8080/", "http://[fd77::1]:8080/"]) {
      expect(await onHost(3, "dcos-net", "lab", "fetch", url)).to.match(/^200 .*\nweb\n/);
      expect(await fetchFrom("client", url)).to.match(/^200 .*\nweb\n/);
      expect(await fetchFrom("web", url)).to.match(/^200 .*\nweb\n/);
    }
    expect(await onHost(1, "dcos-net", "lab", "fetch", "http://127.0.0.1:8080/")).to.match(/^200 .*\nweb\n/);
  });

  it("keeps each host's locks and firewall records out of the machine's run directory", () => {
    const list = (host: string, path: string) => readdirSync(join(labs.root, "lab", host, "locks", path));
    const hasRecordOfWeb = (host: string) => list(host, "firewall").some((name) => name.endsWith(",web,eth0"));
    expect(list("n1", ".")).to.include.members([
      "attachments",
      "attachments.lock",
      "firewall.lock",
      "firewall",
      "forwarding.lock",
    ]);
    expect(["n1", "n2"].map(hasRecordOfWeb)).to.deep.equal([true, false]);
    expect(readdirSync(LOCK_DIRECTORY).filter((name) => /^firewall|\.lock$/.test(name))).to.deep.equal([]);
  });

  it("serves a host's web UI on this machine, for reading only", async () => {
    const server = labs.spawn("lab", "ui", "--node", "2");
    try {
      const address = Buffer.from((await server.stdout.getReader().read()).value ?? []).toString();
      expect(await (await fetch(address)).text()).to.match(/^<!doctype html/i);
      const nodes = (await (await fetch(new URL("/v1/nodes", address))).json()) as { id: string; self: boolean }[];
      expect(nodes.find(({ self }) => self)?.id).to.equal("n2");
      expect((await fetch(address, { method: "POST" })).status).to.equal(405);
    } finally {
      server.kill();
    }
    expect(await server.exited).to.equal(0);
  });

  it("rejects a duplicate host port, names its owner and rolls back the second container", async () => {
    const ports = () => onHost(1, "ip", "-o", "link", "show", "master", "m-dcos");
    const before = await ports();
    const publish = ["--publish", "8080:80", "--", "sleep", "9"];
    const second = await labs.run("lab", "run", "--node", "1", "--name", "rival", ...publish);
    expect(second.status).to.equal(1);
    expect(second.stderr).to.include("web");
    expect((await status()).containers.map(({ name }) => name)).to.not.include("rival");
    expect(await ports()).to.equal(before);
  });

  it("releases a stopped container's addresses and port", async () => {
    const run = ["lab", "run", "--node", "3", "--name", "brief", "--publish", "9090:80", "--", "sleep", "1h"];
    await labs.ok(...run);
    await labs.ok("lab", "stop", "--name", "brief");
    const leases = readdirSync(join(labs.root, "lab", "n3", "leases", "dcos"));
    expect(leases.filter((name) => readLease(labs.root, name).startsWith("brief"))).to.deep.equal([]);
    expect(await onHost(3, "nft", "list", "ruleset")).to.not.include("9090");
    await labs.ok(...run);
    await labs.ok("lab", "stop", "--name", "brief");
  });

  it("lists its nodes and each host's local tasks, which have DNS names and virtual IPs on that host", async () => {
    const request = async (...command: string[]) => JSON.parse(await onHost(1, "dcos-net", ...command, "--json"));
    const nodes = (await request("node", "ls")) as { id: string; status: string; subnets: object }[];
    expect(nodes.map(({ id, status: how, subnets }) => [id, how, subnets])).to.deep.equal([
      ["n1", "alive", { dcos: ["9.0.0.0/24", "fd01:b::/80"] }],
      ["n2", "unknown", { dcos: ["9.0.1.0/24", "fd01:b:0:0:1::/80"] }],
      ["n3", "unknown", { dcos: ["9.0.2.0/24", "fd01:b:0:0:2::/80"] }],
    ]);
    const tasks = (await request("task", "ls")) as { name: string }[];
    expect(tasks.map(({ name }) => name)).to.deep.equal(["web"]);
    const created = await eventually(
      HANG_MS,
      () => labs.run("lab", "exec", "--node", "1", "--", "dcos-net", "ping", "web.lab", "--count", "2"),
      (answer) => answer.status === 0,
    );
    expect(created.stdout).to.include("4 of 4 connections succeeded");
    const health = JSON.parse(await onHost(1, "curl", "-s", "http://127.0.0.1:62080/health")) as { healthy: boolean };
    expect(health.healthy).to.equal(true);
  });

  it("lets a command of `lab exec` receive signals and set the exit status", async () => {
    const script = 'trap "exit 7" TERM; grep SigIgn /proc/$$/status; while :; do sleep 0.1; done';
    const child = labs.spawn("lab", "exec", "--node", "1", "--", "sh", "-c", script);
    const { value } = await child.stdout.getReader().read();
    child.kill("SIGTERM");
    // This process may itself have inherited ignored signals.
    const inherited = Bun.spawnSync(["grep", "SigIgn", "/proc/self/status"]).stdout.toString();
    expect([Buffer.from(value ?? []).toString(), await child.exited]).to.deep.equal([inherited, 7]);
  });

  restAtFullLevel();

  describe("repairs external changes to", () => {
    const damages: readonly (readonly [string, string])[] = [
      ["the tunnel device", "ip link delete vtep1024"],
      ["the tunnel device's state", "ip link set vtep1024 down"],
      ["the tunnel device's MTU", "ip link set vtep1024 mtu 1300"],
      ["the tunnel's IPv4 address", "ip address delete 44.128.0.3/20 dev vtep1024"],
      ["the tunnel's IPv6 address", "ip address delete fd01:a::3/64 dev vtep1024"],
      ["the bridge's IPv4 address", "ip address delete 9.0.2.1/25 dev m-dcos"],
      ["the bridge's IPv6 address", "ip address delete fd01:b::2:0:0:1/81 dev m-dcos"],
      ["the bridge's state", "ip link set m-dcos down"],
      ["an IPv4 neighbour", "ip neigh delete 44.128.0.1 dev vtep1024"],
      ["an IPv6 neighbour", "ip neigh delete fd01:a::1 dev vtep1024"],
      ["a forwarding entry", "bridge fdb delete 70:b3:d5:80:00:01 dev vtep1024 dst 10.77.0.1"],
      ["an IPv4 route", "ip route delete 9.0.0.0/24"],
      ["an IPv6 route", "ip -6 route delete fd01:b::/80"],
      ["an IPv4 route to a host", "ip route delete 10.77.0.1 table 42"],
      ["an IPv6 route to a host", "ip -6 route delete fd77::1 table 42"],
      ["the IPv4 rule", "ip rule delete from 9.0.0.0/8 lookup 42"],
      ["the IPv6 rule", "ip -6 rule delete from fd01:b::/64 lookup 42"],
      ["IPv4 forwarding", "echo 0 >/proc/sys/net/ipv4/ip_forward"],
      ["the CNI configuration of Mesos", "rm $1/dcos.conf"],
      ["the CNI configuration of others", "rm $1/dcos-net.conflist"],
    ];

    for (const [object, damage] of damages) {
      it(object, async () => {
        const whole = await snapshot(3);
        const repairs = async () => (await status()).nodes[2]?.repairs ?? 0;
        const before = await repairs();
        await onHost(3, "sh", "-ec", damage, "sh", cniDir(3));
        await eventuallyEquals(HANG_MS, () => snapshot(3), whole);
        await eventually(HANG_MS, repairs, (now) => now > before);
      });
    }

    it("the bridge, and reattaches running containers", async () => {
      const ports = () => onHost(3, "sh", "-c", "bridge -d -o link show | sed /dcos-net-canary/d");
      expect(await ports()).to.match(/veth[\s\S]*master m-dcos state forwarding[\s\S]*hairpin on/);
      const all = async () => [await snapshot(3), await ports()].join("\n");
      const whole = await all();
      await onHost(3, "ip", "link", "delete", "m-dcos");
      await eventuallyEquals(HANG_MS, all, whole);
      for (const url of ["http://9.0.0.2/", "http://[fd01:b::2]/"]) {
        expect(await fetchFrom("third", url)).to.match(/^200 /);
      }
    });
  });

  it("removes a departed host from its peers, keeps its local state and lets it rejoin", async () => {
    const text = readFileSync(nodesFile(), "utf8");
    const whole = await snapshot(1);
    const file = JSON.parse(text) as { nodes: { name: string }[] };
    const without = { ...file, nodes: file.nodes.filter(({ name }) => name !== "n3") };
    const departed = await snapshot(3);
    writeFileSync(nodesFile(), JSON.stringify(without));
    for (const node of [1, 2]) {
      await eventually(
        HANG_MS,
        () => snapshot(node),
        (now) =>
          !/44\.128\.0\.3|fd01:a::3|10\.77\.0\.3|fd77::3|(?<!unreachable )9\.0\.2\.0|70:b3:d5:80:00:03/.test(now),
      );
      expect(await snapshot(node)).to.include("unreachable 9.0.2.0/24");
    }
    await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      ({ stdout }) => /^n3: .*find node "n3"/m.test(stdout),
    );
    expect(await snapshot(3)).to.equal(departed);
    expect(await fetchFrom("client", "http://9.0.0.2/")).to.match(/^200 /);
    writeFileSync(nodesFile(), text);
    await eventuallyEquals(HANG_MS, () => snapshot(1), whole);
    await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      (answer) => answer.status === 0,
    );
  });

  it("reports an invalid nodes file and keeps its current state", async () => {
    const text = readFileSync(nodesFile(), "utf8");
    const whole = await snapshot(1);
    writeFileSync(nodesFile(), text.replace('"address": "10.77.0.2"', '"address": "10.77.0.2000"'));
    const answer = await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      ({ stdout }) => /^n1: .*nodes\[1\]\.address/m.test(stdout),
    );
    expect(answer.status).to.equal(1);
    expect(await snapshot(1)).to.equal(whole);
    writeFileSync(nodesFile(), text);
    await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      ({ status: code }) => code === 0,
    );
  });

  it("keeps working when an agent is killed, and the restarted agent changes nothing", async () => {
    const killed = (await status()).nodes[1]?.agent.pid ?? 0;
    const whole = await snapshot(2);
    // The canary's link ends with the agent.
    const listLinks = () => onHost(2, "sh", "-c", "ip -o -br link | sed /dcos-net-canary/d");
    const links = await listLinks();
    process.kill(killed, "SIGKILL");
    const down = await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      ({ stdout }) => stdout.includes(`process ${killed}`),
    );
    expect(down.status).to.equal(1);
    expect(await snapshot(2)).to.equal(whole);
    expect(await inClient("ping", "-c", "2", "-i", "0.2", "-W", String(REPLY_SECONDS), "9.0.0.2")).to.include(
      " 0% packet loss",
    );
    const config = join(labs.root, "lab", "n2", "config.json");
    labs.spawn("lab", "exec", "--node", "2", "--", "dcos-net", "--config", config, "agent");
    await eventually(
      HANG_MS,
      () => labs.run("lab", "status"),
      (answer) => answer.status === 0,
    );
    expect(await snapshot(2)).to.equal(whole);
    expect(await listLinks()).to.equal(links);
    const { counts } = JSON.parse(await labs.ok("--config", config, "status", "--json")).agent;
    expect(counts.changes).to.equal(0);
  });

  it("rejects a second agent on a host and names the first, which keeps running", async () => {
    const config = join(labs.root, "lab", "n1", "config.json");
    const pid = (await status()).nodes[0]?.agent.pid;
    const second = await labs.run("lab", "exec", "--node", "1", "--", "dcos-net", "--config", config, "agent");
    expect(second.status).to.equal(1);
    expect(second.stderr).to.include(`an agent is already running as process ${pid}`);
    expect((await status()).nodes[0]?.agent.healthy).to.equal(true);
  });

  it("lists the missing kernel objects for each peer, with incomplete peers first", async () => {
    const config = join(labs.root, "lab", "n1", "config.json");
    const peers = ["lab", "exec", "--node", "1", "--", "dcos-net", "--config", config, "overlay", "peers"];
    const whole = await labs.run(...peers, "--json");
    expect(whole.status).to.equal(0);
    expect(JSON.parse(whole.stdout).map(({ node, missing }: PeerView) => [node, missing])).to.deep.equal([
      ["n2", []],
      ["n3", []],
    ]);
    const agent = (await status()).nodes[0]?.agent.pid ?? 0;
    process.kill(agent, "SIGSTOP");
    try {
      await onHost(1, "bridge", "fdb", "delete", "70:b3:d5:80:00:03", "dev", "vtep1024", "dst", "10.77.0.3");
      await onHost(1, "ip", "route", "delete", "9.0.2.0/24");
      const broken = await labs.run(...peers, "--json");
      expect(broken.status).to.equal(1);
      const [first] = JSON.parse(broken.stdout) as PeerView[];
      expect(first?.node).to.equal("n3");
      expect(first?.missing).to.have.members([
        "fdb 70:b3:d5:80:00:03 dst 10.77.0.3",
        "route 9.0.2.0/24 via 44.128.0.3",
      ]);
      const shown = await labs.run(...peers.slice(0, -1), "show");
      expect(shown.status).to.equal(1);
      expect(shown.stdout).to.include("pending kernel change: add route 9.0.2.0/24 via 44.128.0.3");
    } finally {
      process.kill(agent, "SIGCONT");
    }
    await eventually(
      HANG_MS,
      () => labs.run(...peers),
      (answer) => answer.status === 0,
    );
  });

  it("lists the kernel objects on the path to an address and names the first missing one", async () => {
    const config = join(labs.root, "lab", "n1", "config.json");
    const explain = [
      "lab",
      "exec",
      "--node",
      "1",
      "--",
      "dcos-net",
      "--config",
      config,
      "overlay",
      "explain",
      "9.0.1.2",
    ];
    expect(await labs.ok(...explain)).to.match(/overlay dcos on node n2\n[\s\S]*route 9\.0\.1\.0\/24/);
    const agent = (await status()).nodes[0]?.agent.pid ?? 0;
    process.kill(agent, "SIGSTOP");
    try {
      await onHost(1, "ip", "neigh", "delete", "44.128.0.2", "dev", "vtep1024");
      const broken = await labs.run(...explain);
      expect(broken.status).to.equal(1);
      expect(broken.stdout).to.match(/first missing: neighbor 44\.128\.0\.2/);
    } finally {
      process.kill(agent, "SIGCONT");
    }
    await eventually(
      HANG_MS,
      () => labs.run(...explain),
      (answer) => answer.status === 0,
    );
  });
});

restAtFullLevel();

describeLab("labs", function () {
  this.timeout(TEST_LIMIT_MS);
  let labs: Labs;

  before(async () => {
    await sweepLabs();
    labs = new Labs();
  });
  printsLogsOfFailures(() => labs.logs());
  after(() => labs.clear());

  it("can run side by side with the same addresses, and confine containers to their isolated overlay", async () => {
    const overlays = ["--overlay", "open=9.1.0.0/16,fd01:c::/64", "--overlay", "dark=9.2.0.0/16,fd01:e::/64,isolated"];
    await labs.ok("lab", "up", "--static", "--lab", "one", "--nodes", "2", ...overlays);
    await labs.ok("lab", "up", "--static", "--lab", "two", "--nodes", "2", ...overlays);
    for (const lab of ["one", "two"]) {
      for (const [name, node, overlay] of [
        ["dark1", "1", "dark"],
        ["dark2", "2", "dark"],
        ["open1", "1", "open"],
        ["open2", "2", "open"],
      ] as const) {
        const placementArguments = ["--lab", lab, "--node", node, "--name", name, "--overlay", overlay];
        await labs.ok(
          "lab",
          "run",
          ...placementArguments,
          "--",
          "dcos-net",
          "lab",
          "serve",
          "--text",
          `${lab} ${name}`,
        );
      }
      const request = (from: string, url: string, ...timeoutOptions: string[]) =>
        labs.run("lab", "exec", "--lab", lab, "--name", from, "--", "dcos-net", "lab", "fetch", url, ...timeoutOptions);
      const answered = (from: string, url: string) => request(from, url, "--wait", String(REPLY_SECONDS));
      const refused = async (from: string, url: string) => {
        const { status, stderr } = await request(from, url, "--timeout", String(PROBE_SECONDS));
        expect(status, `${from} to ${url}`).to.equal(1);
        expect(stderr).to.include("cannot fetch");
      };
      const unreachableUrls = ["http://9.2.1.2/", "http://[fd01:e::1:0:0:2]/"];
      const open = ["http://9.1.1.2/", "http://[fd01:c::1:0:0:2]/", "http://9.1.0.2/"];
      for (const url of unreachableUrls) expect((await answered("dark1", url)).stdout).to.include(`${lab} dark2\n`);
      for (const url of open) expect((await answered("open2", url)).stdout).to.include(`${lab} open`);
      await Promise.all([
        ...unreachableUrls.map((url) => refused("open1", url)),
        ...open.map((url) => refused("dark1", url)),
      ]);
    }
    await labs.ok("lab", "down", "--lab", "one");
    const left = [
      "lab",
      "exec",
      "--lab",
      "two",
      "--name",
      "open1",
      "--",
      "dcos-net",
      "lab",
      "fetch",
      "http://9.1.1.2/",
    ];
    expect(await labs.ok(...left)).to.include("two open2");
    await labs.ok("lab", "down", "--lab", "two");
  });

  it("leave nothing behind on teardown, regardless of running processes", async () => {
    const earlierFiles = linuxFiles.list(LOCK_DIRECTORY);
    await labs.ok("lab", "up", "--lab", "gone", "--nodes", "2");
    // Keeps forking during the grace period of `lab down`.
    const ignoresSigterm = ["sh", "-c", "trap '' TERM; while :; do sleep 600 & sleep 0.5; done"];
    await labs.ok("lab", "run", "--lab", "gone", "--node", "1", "--name", "stubborn", "--", ...ignoresSigterm);
    const { nodes, containers } = await labs.json<LabStatus>("lab", "status", "--lab", "gone");
    const pids = [...nodes.map(({ agent }) => agent.pid), ...containers.map(({ pid }) => pid)];
    const namespaces = new Set(pids.flatMap((pid = 0) => findMajorityNetns(pid) ?? []));
    expect(namespaces.size).to.equal(3);
    const processes = [...pids.flatMap((pid = 0) => identifyProcess(pid) ?? []), ...listProcessesIn(namespaces)];
    expect(mountsWith(labs.root)).to.have.lengthOf(4);
    expect(linuxFiles.list(LAB_HOST_LINKS)).to.have.lengthOf(2);
    // Open descriptors keep the kernel from reusing these inode numbers for another test's namespaces.
    const pinned = mountsWith(labs.root).map((path) => openSync(path, "r"));
    try {
      expect(await labs.ok("lab", "down", "--lab", "gone")).to.include("4 namespaces removed");
      expect(listProcessesIn(namespaces)).to.deep.equal([]);
    } finally {
      for (const descriptor of pinned) closeSync(descriptor);
    }
    expect(mountsWith(labs.root)).to.deep.equal([]);
    expect(existsSync(join(labs.root, "gone"))).to.equal(false);
    expect(linuxFiles.list(LOCK_DIRECTORY)).to.have.members(earlierFiles);
    expect(processes.filter(isAlive)).to.deep.equal([]);
    expect((await labs.run("lab", "down", "--lab", "gone")).status).to.equal(1);
  });

  it("leave /run as they found it, and keep the files of an installation", async () => {
    const script = `
      mount --no-mtab -t tmpfs run /run
      cycle() { "$0" lab up --nodes 1; "$0" lab run --node 1 --name web -- sleep 1h; "$0" lab down; } >&2
      cycle; find /run -mindepth 1
      mkdir /run/dcos-net; touch /run/dcos-net/firewall.lock
      cycle; find /run -mindepth 2`;
    const { stdout } = await Bun.$`unshare --mount sh -ec ${script} ${EXECUTABLE}`.quiet();
    expect(stdout.toString()).to.equal("/run/dcos-net/firewall.lock\n");
  });

  it("are not reported as down from a mount namespace that cannot see them", async () => {
    await labs.ok("lab", "up", "--lab", "hidden", "--nodes", "2");
    const { nodes }: LabStatus = JSON.parse((await labs.run("lab", "status", "--lab", "hidden", "--json")).stdout);
    process.kill(Number(nodes[0]?.agent.pid), "SIGKILL");
    const script = `umount ${mountsWith(`${labs.root}/hidden/`).join(" ")}; ${EXECUTABLE} lab down --lab hidden`;
    const env = { ...process.env, DCOS_NET_LAB_DIR: labs.root };
    const { exitCode, stderr } = await Bun.$`unshare --mount sh -c ${script}`.env(env).quiet().nothrow();
    expect(exitCode).to.equal(1);
    expect(stderr.toString()).to.include("it runs in another mount namespace");
    await labs.ok("lab", "down", "--lab", "hidden");
  });

  it("reject a duplicate name without affecting the existing lab", async () => {
    await labs.ok("lab", "up", "--lab", "taken", "--nodes", "1");
    const second = await labs.run("lab", "up", "--lab", "taken", "--nodes", "1");
    expect(second.status).to.equal(1);
    expect(second.stderr).to.include("lab down --lab taken");
    expect((await labs.run("lab", "status", "--lab", "taken")).status).to.equal(0);
    await labs.ok("lab", "down", "--lab", "taken");
  });

  it("can be torn down after `lab up` is killed at any point", async () => {
    for (let kill = 0; kill < 12; kill++) {
      const up = labs.spawn("lab", "up", "--lab", "half", "--nodes", "4");
      await Bun.sleep(kill * 9);
      up.kill("SIGKILL");
      await up.exited;
      if (!existsSync(join(labs.root, "half"))) continue;
      expect((await labs.run("lab", "up", "--lab", "half", "--nodes", "1")).stderr).to.include("exists");
      await labs.ok("lab", "down", "--lab", "half");
      expect(mountsWith(labs.root)).to.deep.equal([]);
      expect(existsSync(labs.root)).to.equal(false);
    }
  });

  it("are torn down automatically if `lab up` is interrupted", async () => {
    const up = labs.spawn("lab", "up", "--lab", "cut", "--nodes", "16");
    await eventually(
      HANG_MS,
      async () => mountsWith(join(labs.root, "cut")).length,
      (count) => count > 0,
    );
    up.kill("SIGINT");
    expect(await up.exited).to.equal(1);
    expect(await up.stderr.text()).to.include("stopped by SIGINT");
    expect(mountsWith(labs.root)).to.deep.equal([]);
    expect(existsSync(labs.root)).to.equal(false);
  });
});

function readLease(root: string, name: string): string {
  return readFileSync(join(root, "lab", "n3", "leases", "dcos", name), "utf8");
}
