import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { PUBLISHER_UNIT } from "../../dcos/host/publisher.ts";
import type { MigrationPlan } from "../../dcos/migrate/plan.ts";
import { zooKeeperProblem } from "../support/cluster/zookeeper-server.ts";
import {
  containerOf,
  DcosCluster,
  HOST_PORT,
  type Host,
  moduleConfig,
  withDnsProbe,
} from "../support/dcos/dcos-host.ts";
import { eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer, REFERENCE } from "../support/machine/needs.ts";
import { seededRandom } from "../support/random.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { SEED } from "../support/seed.ts";
import { HANG_MS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const NEEDS = {
  programs: ["dnsmasq", "iptables", "curl", "busybox", "getent", "dig", "pgrep"],
  files: [`${REFERENCE}/bridge`],
  unavailable: zooKeeperProblem(),
};
const CNI_DIR = "/opt/mesosphere/etc/dcos/network/cni";
const PLUGINS = "/opt/mesosphere/active/cni";
const SETTINGS = "/etc/dcos-net/config.json";
/** The units besides the agent's that run on a migrated host. */
const RUNNING_UNITS = [
  "dcos-net.service",
  "dcos-net-publisher.service",
  "dcos-net-watchdog.service",
  "dcos-gen-resolvconf.timer",
];
/** Number of times that a migration or undo is killed at a random point and rerun. */
const KILLS = Number(process.env["MIGRATE_KILLS"] ?? 10);
/** Maximum delay before the kill, in seconds. Most migrations finish sooner. */
const KILLED_WITHIN = 7;

/** The manual page that lists the commands under test. */
const PAGE = readFileSync(new URL("../../docs/mesos/migration.md", import.meta.url), "utf8");
const COMMANDS = [...PAGE.matchAll(/^```sh\n(.*?)^```$/gms)].flatMap(([, block = ""]) => block.trim().split("\n"));

describePeer("migrating a live DC/OS cluster", NEEDS, function () {
  this.timeout(TEST_LIMIT_MS + KILLS * HANG_MS);
  let cluster: DcosCluster;
  let addresses: readonly string[];

  let originalFiles: readonly string[];
  let originalTunnels: readonly string[];

  const tried = new Set<string>();

  before(async () => {
    cluster = await DcosCluster.start();
    addresses = await onAllHosts(addressesOf);
    originalTunnels = await onAllHosts(describeTunnel);
    await cluster.startTraffic();
  });
  after(() => cluster?.stop());

  const onAllHosts = <T>(action: (host: Host) => Promise<T>) => Promise.all(cluster.hosts.map(action));
  const run = (host: Host, script: string) => cluster.machine(host).script(script);
  /** Runs a command exactly as the manual shows it. The host must not reject DNS queries in the meantime. */
  const manual = (host: Host, command: string) => {
    expect(COMMANDS).to.include(command);
    tried.add(command);
    return run(host, command.startsWith("dcos-net migrate") ? withDnsProbe(host, command) : command);
  };
  const [isAgent, isMaster] = (["agent", "master"] as const).map((role) => (host: Host) => host.role === role);

  /** Returns the IPv4 and MAC addresses of the tunnel and bridges, which containers and peers depend on. */
  async function addressesOf(host: Host): Promise<string> {
    const links = await run(host, "ip -json address show");
    type Shown = { ifname: string; address: string; addr_info: { family: string; local: string; prefixlen: number }[] };
    return (JSON.parse(links) as Shown[])
      .filter(({ ifname }) => /^(vtep1024|[md]-dcos)$/.test(ifname) && !(isMaster?.(host) && ifname === "m-dcos"))
      .map(({ ifname, address, addr_info }) => {
        const own = addr_info
          .filter(({ family }) => family === "inet")
          .map((info) => `${info.local}/${info.prefixlen}`);
        return `${ifname} ${address} ${own.join()}`;
      })
      .sort()
      .join("; ");
  }

  /** Returns the tunnel's MTU and reverse path filter, and the routing rules. */
  function describeTunnel(host: Host): Promise<string> {
    const rules = "(ip -4 rule; ip -6 rule) | sed 's/ proto kernel//'";
    return run(host, `ip link show vtep1024 | grep -o 'mtu [0-9]*'; sysctl net.ipv4.conf.vtep1024.rp_filter; ${rules}`);
  }

  /** Lists the files that a migration may touch, with their modes, owners, link targets and checksums. */
  function listFiles(host: Host): Promise<string> {
    // The hosts also see the test machine's own programs in /opt, which can have gigabytes.
    const foreign = readdirSync("/opt").filter((name) => !/cni|dcos|mesosphere/.test(name));
    const roots = "/etc/dcos-net /etc/systemd/system /etc/modules-load.d /opt /run/test/units/*.enabled";
    const find = `find ${roots} ${foreign.map((name) => `-path '/opt/${name}' -prune -o`).join(" ")}`;
    return run(host, `(${find} -printf '%p %y %m %U:%G %l\\n' -type f -exec cksum {} + 2>/dev/null || true) | sort`);
  }

  /** Asserts that every target responds again and that no request has failed. */
  async function expectTraffic(mayMissNames = false): Promise<void> {
    const start = await cluster.traffic();
    const isOn = (now: typeof start) =>
      Object.keys(start).length === 8 &&
      Object.entries(now).every(([target, { answered }]) => answered > (start[target]?.answered ?? 0) + 5);
    const now = await eventually(HANG_MS, () => cluster.traffic(), isOn);
    const failures = Object.entries(now).flatMap(([target, stats]) =>
      stats.failures.filter((text) => !mayMissNames || !text.includes("not found")).map((text) => `${target}: ${text}`),
    );
    expect(failures).to.deep.equal([]);
  }

  it("starts with a plan that changes nothing and lists missing prerequisites", async () => {
    const [host] = cluster.hosts.filter((each) => isAgent?.(each));
    if (host === undefined) throw new Error("there are agents");
    const { code, stdout } = await cluster.machine(host).run(["dcos-net", "migrate", "plan", "--json"]);
    const plan: MigrationPlan = JSON.parse(stdout);
    expect(code).to.equal(1);
    expect(plan.keeps).to.include.members([
      `subnet 9.0.${host.subnet}.0/24 of overlay dcos`,
      "1 container on network dcos, with address and ports",
    ]);
    expect(plan.obstacles.map(({ what }) => what)).to.deep.equal([
      "no migrated master is running",
      "/etc/dcos-net/secret does not exist",
    ]);
    // Follow the suggested fix, except for how the secret is copied.
    const [, command] = /`(.*)`/.exec(plan.obstacles[1]?.remedy ?? "") ?? [];
    await manual(host, command ?? "");
    const secret = await run(host, "cat /etc/dcos-net/secret");
    await onAllHosts((each) => run(each, `mkdir -p /etc/dcos-net; umask 077; echo '${secret}' >/etc/dcos-net/secret`));
    const [master] = cluster.hosts;
    if (master !== undefined) {
      const readable = "chmod 644 /etc/dcos-net/secret; dcos-net migrate plan || chmod 600 /etc/dcos-net/secret";
      expect(await run(master, readable))
        .to.include("the agent would not start")
        .and.include("not ready");
      expect(await manual(master, "dcos-net migrate plan")).to.include("ready: dcos-net migrate apply");
    }
    expect(await run(host, "ls /etc/dcos-net /var/lib/dcos-net 2>/dev/null || true"))
      .to.include("secret")
      .and.not.include("json");
    await expectTraffic();
  });

  async function migrate(host: Host): Promise<void> {
    expect(await manual(host, "dcos-net migrate apply")).to.include("network state verified");
    await run(host, `for unit in ${RUNNING_UNITS.join(" ")}; do systemctl is-active $unit; done`);
    expect(await onAllHosts(addressesOf)).to.deep.equal(addresses);
    await expectTraffic();
  }

  it("migrates the first master without losing requests or changing addresses", async () => {
    originalFiles = await onAllHosts(listFiles);
    await migrate(cluster.hosts[0] as Host);
  });

  restAtFullLevel();

  it("proceeds host by host without losing requests or changing addresses", async () => {
    for (const host of cluster.hosts.slice(1)) await migrate(host);
    expect(await run(cluster.hosts[4] as Host, "dcos-net node ls")).to.match(/(\balive\b[\s\S]*){5}/);
    expect(await manual(cluster.hosts[4] as Host, "dcos-net status")).to.match(/^healthy/);
    expect(await run(cluster.hosts[0] as Host, "dcos-net vip ls")).to.include("2/2");
    const proxied = "curl -so /dev/null -w '%{http_code} ' -H 'Host: dcos.example.com' -H 'X-Real-IP: 10.0.0.9'";
    const requests = ["nodes", "facts"].map((path) => `${proxied} 127.0.0.1:62080/v1/${path}`);
    expect(await run(cluster.hosts[0] as Host, requests.join("; "))).to.equal("200 403 ");
    await cluster.forgetFormerVips();
    await expectTraffic();
  });

  it("loses no request while all agents are cut off from gossip", async () => {
    const listNodes = (host: Host) => run(host, "dcos-net node ls");
    const drop = "meta l4proto { tcp, udp } th dport $(dcos-net config get gossip_port) drop";
    const table = `table ip cut { chain in { type filter hook input priority 0; ${drop}; }; }`;
    await onAllHosts((host) => run(host, `nft "${table}"`));
    try {
      await onAllHosts((host) => retry(async () => expect(await listNodes(host)).to.match(/(host serving[\s\S]*){4}/)));
      await expectTraffic();
    } finally {
      await onAllHosts((host) => run(host, "nft delete table ip cut"));
    }
    await onAllHosts((host) => retry(async () => expect(await listNodes(host)).to.match(/(\balive\b[\s\S]*){5}/)));
    await expectTraffic();
  });

  it("stops the publishers on all hosts when it finishes, and can start them again", async () => {
    const host = cluster.hosts[4] as Host;
    const publishers = () =>
      onAllHosts((each) => run(each, `systemctl is-active ${PUBLISHER_UNIT} >/dev/null && echo on || echo off`));
    const expectPublishers = async (state: string) =>
      expect((await publishers()).map((text) => text.trim())).to.deep.equal(cluster.hosts.map(() => state));
    expect(await retry(() => manual(host, "dcos-net migrate status"))).to.include("Migrated: 5 of 5 hosts");
    await expectPublishers("on");
    await manual(host, "dcos-net migrate finish");
    await expectPublishers("off");
    await expectTraffic();
    await run(host, "dcos-net migrate finish --undo");
    await expectPublishers("on");
  });

  it("keeps working with the Mesos overlay module and with old and new containers", async () => {
    const host = cluster.hosts[3] as Host;
    const machine = cluster.machine(host);
    await machine.write(`${CNI_DIR}/dcos.conf`, JSON.stringify(moduleConfig(host)));
    const config = await eventually(
      HANG_MS,
      () => run(host, `cat ${CNI_DIR}/dcos.conf`),
      (text) => text.includes('"managed": true'),
    );
    const call = (verb: string, id: string, type: string, stdin: string) => {
      const env = { CNI_COMMAND: verb, CNI_CONTAINERID: id, CNI_NETNS: `/run/netns/${id}`, CNI_IFNAME: "eth0" };
      const path = { CNI_PATH: PLUGINS, PATH: "/usr/sbin:/usr/bin:/sbin:/bin" };
      return machine.must([`${PLUGINS}/${type}`], { env: { ...env, ...path }, stdin });
    };
    await run(host, "ip netns add new");
    const { ip4 } = JSON.parse(await call("ADD", "new", "dcos", config));
    expect(ip4.ip)
      .to.match(new RegExp(`^9\\.0\\.${host.subnet}\\.`))
      .and.not.equal(`${containerOf(host)}/25`);
    await run(host, `ip netns exec new ping -c 1 -W ${REPLY_SECONDS} 9.0.5.2`);
    await call("DEL", "new", "dcos", config);
    // Deleting a container from before the migration must remove its rule and keep other containers' rules.
    const rule = `iptables -t nat -A M-DCOS -p tcp --dport 31005 -j DNAT --to-destination 9.0.7.9:80 \
      -m comment --comment "container_id: old"`;
    await run(host, rule);
    await call("DEL", "old", "mesos-cni-port-mapper", JSON.stringify(moduleConfig(host)));
    expect(await run(host, "iptables -t nat -S M-DCOS"))
      .to.include(String(HOST_PORT))
      .and.not.include("31005");
    await expectTraffic();
  });

  it("forwards traffic for the other DC/OS bridge after a boot in which Docker closed the host firewall", async () => {
    const [host, other] = cluster.hosts.slice(3) as [Host, Host];
    const machine = cluster.machine(host);
    const network = {
      name: "mesos-bridge",
      type: "mesos-cni-port-mapper",
      excludeDevices: ["ucr-br0"],
      chain: "UCR-DEFAULT-BRIDGE",
      delegate: {
        type: "bridge",
        bridge: "ucr-br0",
        isDefaultGateway: true,
        ipMasq: true,
        hairpinMode: true,
        ipam: { type: "host-local", dataDir: "/var/run/dcos/cni/networks", subnet: "172.31.254.0/24" },
      },
    };
    await machine.write(`${CNI_DIR}/ucr-default-bridge.conf`, JSON.stringify(network));
    await run(host, "iptables -w -D FORWARD -j ACCEPT; iptables -w -P FORWARD DROP; ip netns add ucr");
    const port_mappings = [{ host_port: 31_080, container_port: 80, protocol: "tcp" }];
    const info = { "org.apache.mesos": { network_info: { name: "mesos-bridge", port_mappings } } };
    const path = { CNI_PATH: `${PLUGINS}:${REFERENCE}`, PATH: "/usr/sbin:/usr/bin:/sbin:/bin" };
    const env = { CNI_CONTAINERID: "ucr", CNI_NETNS: "/run/netns/ucr", CNI_IFNAME: "eth0", ...path };
    const stdin = JSON.stringify({ ...network, args: info });
    const call = (verb: string) =>
      machine.must([`${PLUGINS}/mesos-cni-port-mapper`], { env: { CNI_COMMAND: verb, ...env }, stdin });
    await call("ADD");
    await run(host, "ip netns exec ucr busybox httpd -p 80 -h /etc");
    const request = () =>
      cluster.machine(other).run(["busybox", "wget", "-qO-", `http://${host.address}:31080/hostname`]);
    await eventually(HANG_MS, request, ({ code }) => code === 0);
    await run(host, `ip netns exec ucr ping -c 1 -W ${REPLY_SECONDS} ${other.address}`);
    await expectTraffic();
    await call("DEL");
    await run(host, "ip netns pids ucr | xargs kill; ip netns delete ucr; ip link delete ucr-br0");
    await run(
      host,
      `rm ${CNI_DIR}/ucr-default-bridge.conf; iptables -w -P FORWARD ACCEPT; iptables -w -A FORWARD -j ACCEPT`,
    );
  });

  /**
   * Runs a command, and runs it again while the first run waits for `systemctl daemon-reload`. Starting both at once is
   * not enough: the second waits for the lock, and gets it if the machine is fast.
   */
  async function runOverlapping(host: Host, command: string) {
    const machine = cluster.machine(host);
    const directory = (await run(host, "mktemp -d -p /run/test")).trim();
    await machine.write(
      `${directory}/systemctl`,
      `#!/bin/sh
      PATH=\${PATH#*:}
      if [ "$1" = daemon-reload ] && [ ! -e ${directory}/stderr ]; then ${command} 2>${directory}/stderr; fi
      exec systemctl "$@"`,
    );
    await run(host, `chmod +x ${directory}/systemctl`);
    const first = await machine.run(["sh", "-c", `PATH=${directory}:$PATH ${command}`]);
    return { first, second: await machine.read(`${directory}/stderr`) };
  }

  it("runs the agent in the DC/OS unit, follows DC/OS changes and restores the host exactly", async () => {
    // The test kernel may lack IPVS. This master runs no client that needs virtual IPs.
    const host = cluster.hosts[1] as Host;
    // The other hosts stay migrated, because a master without peers waits 15 s for them at each start.
    await run(host, withDnsProbe(host, "dcos-net migrate undo"));
    const pidOf = (unit: string) => run(host, `systemctl is-active ${unit} && cat /run/test/units/${unit}.pid`);
    await run(host, `echo '{ "l4lb":"off" }' >${SETTINGS}; chmod 640 ${SETTINGS}; mv /etc/resolv.conf /run`);
    const before = await listFiles(host);
    const { first, second } = await runOverlapping(host, "dcos-net migrate apply --mode dcos");
    expect(first).to.include({ code: 0, stderr: "" });
    expect(second).to.include("another `dcos-net migrate` command is running");
    expect(await run(host, "readlink /proc/$(cat /run/dcos-net/agent.pid)/exe")).to.equal(
      "/opt/dcos-net/bin/dcos-net\n",
    );
    expect(await run(host, "cat /run/dcos-net/agent.pid")).to.equal(await pidOf("dcos-net.service"));
    expect(await run(host, "systemctl start dcos-net-agent.service 2>&1 || true")).to.include("Assertion failed");
    expect(await run(host, "dcos-net migrate apply --mode full 2>&1 || true")).to.include("migrate undo` first");
    const publisher = await pidOf("dcos-net-publisher.service");
    await run(
      host,
      "sed -i s/192.0.2.53/192.0.2.55/ /opt/mesosphere/etc/dcos-dns.json; systemctl restart dcos-net.service",
    );
    const isRefreshed = (text: string) => text.includes("192.0.2.55");
    await eventually(HANG_MS, () => run(host, "cat /run/dcos-net/status.json"), isRefreshed);
    expect(await pidOf("dcos-net-publisher.service")).to.equal(publisher);
    await run(host, "sed -i s/192.0.2.55/192.0.2.53/ /opt/mesosphere/etc/dcos-dns.json");
    // DNS continues after a crash, and after a stop that follows the replacement of the executable.
    const replace = "cd /opt/dcos-net/bin; cp dcos-net new; mv new dcos-net; systemctl stop dcos-net.service";
    const isCurrent = "/opt/dcos-net/bin/dcos-net status | grep 'records are current'";
    const check = () => cluster.machine(host).run(["sh", "-c", isCurrent]);
    const waitForTakeover = () => eventually(HANG_MS, check, ({ code }) => code === 0);
    await waitForTakeover();
    // Another executable makes `apply` upgrade the agent.
    const upgrade = withDnsProbe(host, "/run/test/newer/dcos-net migrate apply");
    const copy = "mkdir /run/test/newer; cd /run/test/newer; cp /opt/dcos-net/bin/dcos-net .; echo >>dcos-net";
    expect(await run(host, `${copy}; ${upgrade}; rm -r /run/test/newer`)).to.include("agent started");
    await waitForTakeover();
    for (const end of ["kill -KILL $(cat /run/dcos-net/agent.pid)", replace]) {
      const lookUp = `dig +short +tries=1 +timeout=${REPLY_SECONDS} @198.51.100.1 ready.spartan`;
      expect(await run(host, `${end}; ${lookUp} | tail -n 1`), end).to.equal("127.0.0.1\n");
      await run(host, "systemctl restart dcos-net.service");
      await waitForTakeover();
    }
    const undo = withDnsProbe(host, "/opt/dcos-net/bin/dcos-net migrate undo");
    await run(host, `systemctl stop dcos-mesos-master.service; ${undo}`);
    expect(await listFiles(host)).to.equal(before);
    expect(await run(host, "ls /run/dcos-net")).to.not.match(/^dns/m);
    await run(host, `mv /run/resolv.conf /etc; rm ${SETTINGS}; getent ahostsv4 ready.spartan`);
    await run(host, "systemctl start dcos-mesos-master.service");
    await expectTraffic();
  });

  it(`can be killed at any point and rerun, in both directions (seed ${SEED})`, async () => {
    const next = seededRandom(SEED);
    for (let kill = 0; kill < KILLS; kill++) {
      const host = cluster.hosts[Math.floor(next() * cluster.hosts.length)] as Host;
      const verb = (await run(host, "test -e /var/lib/dcos-net/migration.json && echo undo || echo apply")).trim();
      const moment = (next() * KILLED_WITHIN).toFixed(2);
      await cluster.machine(host).run(["timeout", "-s", "KILL", moment, "dcos-net", "migrate", verb]);
      // `timeout` kills itself too, so it can return before the command has exited and released its lock.
      await run(host, `flock --timeout ${REPLY_SECONDS} /run/dcos-net-migrate.lock true`);
      const { code, stderr } = await cluster.machine(host).run(["dcos-net", "migrate", verb]);
      // Two errors are expected: the undo finished before the kill, or an agent is waiting for a master.
      const refusals = /this host has not been migrated|no migrated master is running/;
      if (code !== 0) expect(stderr, `${verb} on ${host.address} after ${moment} s`).to.match(refusals);
      expect(await onAllHosts(addressesOf), `${verb} on ${host.address} after ${moment} s`).to.deep.equal(addresses);
      await expectTraffic(true);
    }
  });

  it("can be undone on every host", async () => {
    for (const host of cluster.hosts) {
      const undo = withDnsProbe(host, "dcos-net migrate undo");
      const { code, stderr } = await cluster.machine(host).run(["sh", "-c", undo]);
      if (code !== 0) expect(stderr).to.include("this host has not been migrated");
      expect(
        await run(
          host,
          "systemctl is-active dcos-net.service && systemctl is-active dcos-net-watchdog.service; ls /etc/dcos-net",
        ),
      ).to.equal("secret\n");
      if (isAgent?.(host))
        expect(JSON.parse(await run(host, `cat ${CNI_DIR}/dcos.conf`))).to.deep.equal(moduleConfig(host));
      expect((await run(host, "ls /var/lib/dcos-net")).split("\n")).not.to.include("facts.snapshot");
    }
    expect(await onAllHosts(addressesOf)).to.deep.equal(addresses);
    expect(await onAllHosts(describeTunnel)).to.deep.equal(originalTunnels);
    const left = await onAllHosts((host) =>
      run(host, `ip link show | grep -E 'alias|m-dcos6' || ls -A ${PLUGINS} || true`),
    );
    expect(left.join(""), "marks, links and plugins of ours").to.equal("");
    expect(await onAllHosts(listFiles)).to.deep.equal(originalFiles);
    tried.add("dcos-net migrate undo");
    expect([...tried], "commands of the manual").to.have.members(COMMANDS);
  });

  it("finds the file systems on which a step would fail", async () => {
    const host = cluster.hosts[1] as Host;
    for (const [options, problem] of [
      ["ro", "cannot write to /opt/dcos-net/bin"],
      ["noexec", "is mounted with noexec"],
      ["size=4m", "/opt/dcos-net/bin is full"],
    ]) {
      const mount = `mkdir /opt/dcos-net; mount -t tmpfs -o ${options} none /opt/dcos-net`;
      const plan = "dcos-net migrate plan --mode dcos || true";
      expect(await run(host, `${mount}; ${plan}; umount /opt/dcos-net; rmdir /opt/dcos-net`)).to.include(problem);
    }
  });

  it("refuses the full mode without libnftables", async () => {
    const hide = "for library in /usr/lib/*/libnftables.so.1; do mount --bind /dev/null $library; done";
    const plan = `unshare --mount sh -c '${hide}; dcos-net migrate plan --mode full' || true`;
    expect(await run(cluster.hosts[1] as Host, plan)).to.match(/blockers:\n.*: libnftables .*\nnot ready/);
  });

  for (const isUpgraded of [true, false]) {
    it(`undoes a migration by release a5a9f4e exactly, ${isUpgraded ? "after" : "without"} an upgrade`, async function () {
      requireRelease(this, "a5a9f4e");
      const host = cluster.hosts[2] as Host;
      const watchers = "systemctl is-active dcos-net-watchdog.service; systemctl is-active dcos-gen-resolvconf.timer";
      // The release did not record whether it created the CNI directory, and reads only its own allocation format.
      await run(host, `mkdir -p ${CNI_DIR}; rm -rf /var/lib/dcos-net; echo '{"overlay_store": "file"}' >${SETTINGS}`);
      const before = await listFiles(host);
      await run(host, `${await releasedExecutable("a5a9f4e")} migrate apply`);
      if (isUpgraded) {
        const status = () => run(host, "dcos-net status --json || true");
        await eventually(HANG_MS, status, (text) => text.includes("migration-outdated"));
        expect(await run(host, "dcos-net migrate apply")).to.include("network state verified");
        await run(host, `${watchers}; systemctl is-active dcos-net.service`);
        expect(await status()).to.not.include("migration-outdated");
      }
      await run(host, `dcos-net migrate undo; ${watchers}; getent ahostsv4 ready.spartan`);
      expect(await listFiles(host)).to.equal(before);
      expect(await describeTunnel(host)).to.equal(originalTunnels[2]);
    });
  }
});
