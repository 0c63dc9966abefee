import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import type { Publication } from "../../cli/publish/format.ts";
import type { LabStatus } from "../../lab/status.ts";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { EXECUTABLE, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { firewallsMissing, installFirewalls } from "../support/machine/firewalls.ts";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** Two hosts with containers, so that a firewall on the first host can block the traffic between them. */
const SETUP = `dcos-net lab up --nodes 2
dcos-net lab run --node 1 --name one --publish 8080:80 -- dcos-net lab serve --port 80
dcos-net lab run --node 2 --name two -- dcos-net lab serve --port 80
# The external network is behind the second host.
dcos-net lab exec --node 2 -- ip address add 203.0.113.1/32 dev lo
dcos-net lab exec --node 1 -- ip route add 203.0.113.1 via 10.77.0.2
for node in 1 2; do
  dcos-net lab exec --node $node -- dcos-net lab serve --port 9090 >/dev/null 2>&1 &
done
`;
const HOST = "/run/dcos-net/lab/lab/n1";
const OPEN = "host, other host, its containers, from there, outside, host port, names";
/** A firewall that denies by default keeps containers from the host's own services. */
const GUARDED = OPEN.replace("host, ", "");
const CONFIGURED = ["dcos-net", "--config", `${HOST}/config.json`];
/** Identifies the host's agent by its command line. */
const AGENT = `--config ${HOST}/config.json agent`;
/** The paths that the suggested rules open. Containers reach another host through the tunnel. */
const REQUIRED = "other host, its containers, from there, names";
/** A typical restrictive /etc/nftables.conf. */
const SITE_RULES = `table inet site {
  chain incoming {
    type filter hook input priority filter; policy drop;
    ct state established,related accept
    iifname "lo" accept
    meta l4proto { icmp, ipv6-icmp } accept
    tcp dport 22 accept
  }
  chain passing {
    type filter hook forward priority filter;
    ct state established,related accept
    counter reject with icmpx admin-prohibited
  }
}
`;

/** Admits the published port, but not the second host's direct connections through the tunnel. */
const POLICY = `name: one
tasks: { name: one }
ingress:
  - from: [{ addresses: 10.77.0.0/24 }]
`;

/** The agent has evaluated the firewall and written the result after this time. */
const FIRST_DIAGNOSIS_MS = 3500;

const NEEDS = { programs: ["dbus-daemon", "iptables", "dig", "python3", "haproxy"], unavailable: firewallsMissing() };

restAtFullLevel();

describePeer("a host firewall", NEEDS, function () {
  this.timeout(TEST_LIMIT_MS);
  let machine: Machine;
  let addresses: { one: string; two: string };

  before(async () => {
    machine = await Machine.start(PLUGINS, [EXECUTABLE.replace(/\/[^/]*$/, "")], false);
    await installFirewalls(machine);
    await machine.script(SETUP, { timeoutMs: TEST_LIMIT_MS });
    const { containers } = JSON.parse(await machine.must(["dcos-net", "lab", "status", "--json"])) as LabStatus;
    const addressOf = (name: string) => containers.find((container) => container.name === name)?.addresses[0] ?? "";
    addresses = { one: addressOf("one"), two: addressOf("two") };
  });

  after(async () => {
    await machine.run(["dcos-net", "lab", "down"]);
    await machine.stop();
  });

  const onHost = (host: number, ...command: string[]) => [
    ...["dcos-net", "lab", "exec", "--node", String(host), "--"],
    ...command,
  ];
  const inOne = (...command: string[]) => ["dcos-net", "lab", "exec", "--name", "one", "--", ...command];

  /** Lists the open paths between container `one` and others. Paths named in `expected` get the full reply timeout. */
  async function open(expected = ""): Promise<string> {
    const get = (url: string) => ["curl", "--silent", "--fail", "--output", "/dev/null", url];
    const ways: Readonly<Record<string, readonly string[]>> = {
      host: inOne(...get("http://10.77.0.1:9090/")),
      "other host": inOne(...get("http://10.77.0.2:9090/")),
      "its containers": inOne(...get(`http://${addresses.two}/`)),
      "from there": onHost(2, ...get(`http://${addresses.one}/`)),
      outside: inOne(...get("http://203.0.113.1:9090/")),
      "host port": onHost(2, ...get("http://10.77.0.1:8080/")),
      names: inOne("dig", "+tries=1", "@198.51.100.1", "ready.spartan"),
    };
    const tried = await Promise.all(
      Object.entries(ways).map(async ([name, way]) => {
        const seconds = expected.split(", ").includes(name) ? REPLY_SECONDS : PROBE_SECONDS;
        const limit = way.includes("dig") ? [`+time=${seconds}`] : ["--max-time", String(seconds)];
        return (await machine.run([...way, ...limit])).code === 0 ? [name] : [];
      }),
    );
    return tried.flat().join(", ");
  }

  async function isAgentRunning(): Promise<boolean> {
    return (await machine.run(["pgrep", "--full", "--", AGENT])).code === 0;
  }

  /** Waits for the agent's status. */
  async function startAgent(environment = ""): Promise<void> {
    const readStart = async () =>
      (JSON.parse(await machine.must(["cat", `${HOST}/run/status.json`])) as AgentStatus).startedAt;
    const previous = await readStart();
    await machine.script(
      `setsid ${onHost(1, "env", environment, ...CONFIGURED).join(" ")} agent >>${HOST}/agent.log 2>&1 </dev/null &`,
    );
    await eventually(HANG_MS, readStart, (start) => start !== previous);
  }

  async function stopAgent(): Promise<void> {
    await machine.must(["pkill", "--full", "--", AGENT]);
    await eventually(HANG_MS, isAgentRunning, (isRunning) => !isRunning);
  }

  async function startFirewalld(): Promise<void> {
    const argv = ["/usr/bin/python3", "/usr/sbin/firewalld", "--nofork", "--nopid", "--log-target", "console"];
    await machine.script(`setsid ${onHost(1, ...argv).join(" ")} >/run/firewalld.log 2>&1 </dev/null &`);
    await eventuallyEquals(HANG_MS, async () => (await machine.run(["firewall-cmd", "--state"])).stdout, "running\n");
  }

  async function stopFirewalld(): Promise<void> {
    const daemon = ["--full", "^/usr/bin/python3 /usr/sbin/firewalld"];
    await machine.must(["pkill", ...daemon]);
    const isRunning = async () => (await machine.run(["pgrep", ...daemon])).code === 0;
    await eventually(HANG_MS, isRunning, (running) => !running);
  }

  /** Returns whether the agent reports dropped DNS traffic, or undefined if it is too new to have checked. */
  async function reportsDroppedDns(): Promise<boolean | undefined> {
    const { stdout } = await machine.run(onHost(1, ...CONFIGURED, "status", "--json"));
    const { agent, findings } = JSON.parse(stdout) as { agent: AgentStatus; findings: Finding[] };
    if (Date.parse(agent.writtenAt) - Date.parse(agent.startedAt) < FIRST_DIAGNOSIS_MS) return undefined;
    return findings.some(({ kind }) => kind === "dns-dropped");
  }

  const ufw = (...words: string[]) => machine.must(onHost(1, "ufw", ...words));

  it("blocks nothing before it is configured", async () => {
    await eventuallyEquals(HANG_MS, open, OPEN);
  });

  it("is checked by preflight, which reports dropped traffic and suggests rules to allow it", async () => {
    const preflight = async () => {
      const { stdout } = await machine.run(onHost(1, "dcos-net", "preflight", "--json"));
      const checks = JSON.parse(stdout) as { name: string; works: boolean; problem?: string; remedy: string }[];
      return checks.find(({ name }) => name === "this host's firewall");
    };
    expect(await preflight()).to.include({ works: true });
    await machine.must(onHost(1, "nft", "-f", "-"), { stdin: SITE_RULES });
    expect(await open()).to.equal("");
    const closed = await preflight();
    expect(closed).to.include({ works: false });
    expect(closed?.problem).to.contain("chain incoming of table inet site").and.contain("chain passing of");
    const commands = closed?.remedy.split("\n").filter((line) => line.trim().startsWith("nft ")) ?? [];
    await machine.must(onHost(1, "sh", "-e"), { stdin: commands.join("\n") });
    await eventuallyEquals(HANG_MS, () => open(REQUIRED), REQUIRED);
    expect(await preflight()).to.include({ works: true });
    await machine.must(onHost(1, "nft", "delete table inet site"));
  });

  it("is opened in ufw by the agent, whose rules keep their position when ufw restarts", async () => {
    await stopAgent();
    await ufw("--force", "enable");
    expect(await open(), "before").to.equal("");
    await startAgent();
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await ufw("default", "reject", "routed");
    await ufw("--force", "disable");
    await ufw("--force", "enable");
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await eventually(HANG_MS, reportsDroppedDns, (isReported) => isReported === false);
    await ufw("--force", "disable");
  });

  /** Runs the command that `trace` suggests for the host's web server, and returns it. */
  async function admitWithTrace(): Promise<string> {
    const command = await retry(async () => {
      const { stdout } = await machine.run(
        onHost(1, ...CONFIGURED, "trace", "--from", addresses.one, "10.77.0.1:9090"),
      );
      return /should reach port 9090 of the host[^`]*`([^`]+)`/.exec(stdout)?.[1] ?? expect.fail(stdout);
    });
    await machine.must(onHost(1, "sh", "-c", command));
    await eventuallyEquals(HANG_MS, open, OPEN);
    return command;
  }

  /** The host's web server is reachable from the containers of both nodes only while it has a virtual IP. */
  async function expectHostBackendAdmitted(): Promise<void> {
    const file = `${HOST}/tasks/on-host.json`;
    const task = { name: "on-host", ports: [{ host: 9090, vips: ["11.9.0.1:80"] }] };
    await machine.write(file, JSON.stringify({ tasks: [task] }));
    for (const name of ["one", "two"]) {
      const curl = ["curl", "--silent", "--fail", "--max-time", String(PROBE_SECONDS), "11.9.0.1"];
      await retry(() => machine.must(["dcos-net", "lab", "exec", "--name", name, "--", ...curl]));
    }
    await machine.must(["rm", file]);
    await eventuallyEquals(HANG_MS, open, GUARDED);
  }

  it("keeps containers from a host service under ufw, until the operator or a virtual IP admits them", async () => {
    await ufw("--force", "enable");
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await expectHostBackendAdmitted();
    const command = await admitWithTrace();
    expect(command).to.equal("ufw allow in on m-dcos to any port 9090 proto tcp");
    await ufw("delete", ...command.split(" ").slice(1));
  });

  /** Expects `publish` to name the closed ports of the load balancer, and opens them with the printed commands. */
  async function openPublishedPorts(expected: readonly string[]): Promise<void> {
    const listRemedies = async () => {
      const publish = [...CONFIGURED, "publish", "--no-acme", "--dry-run", "--json"];
      // The suite's web server has the default port of the statistics.
      const output = await machine.must(onHost(1, "env", "DCOS_NET_L7_STATISTICS=127.0.0.1:9099", ...publish));
      return (JSON.parse(output) as Publication).problems.flatMap(({ remedy }) => listCommands(remedy));
    };
    const get = async () =>
      (await machine.run(onHost(2, "curl", "--silent", "--max-time", String(PROBE_SECONDS), "10.77.0.1"))).code;
    expect(await retry(listRemedies)).to.deep.equal(expected);
    const serve = ["dcos-net", "lab", "serve", "--port", "80"];
    const server = await machine.start(["nsenter", `--net=${HOST}/netns`, ...serve]);
    try {
      await retry(() => machine.must(onHost(1, "curl", "--silent", "127.0.0.1")));
      expect(await get()).not.to.equal(0);
      for (const command of expected) await machine.must(onHost(1, "sh", "-c", command));
      await eventually(HANG_MS, get, (code) => code === 0);
    } finally {
      await server.stop();
    }
    expect(await retry(listRemedies)).to.deep.equal([]);
  }

  it("is named by publish if ufw closes the load balancer's ports", async () => {
    await ufw("--force", "enable");
    await openPublishedPorts(["ufw allow 80/tcp", "ufw allow 443/tcp"]);
  });

  it("is named by status if ufw closes a port of the running load balancer", async () => {
    const remedies = new Remedies((script) => machine.must(onHost(1, "sh", "-c", script)));
    const get = () => machine.run(onHost(2, "curl", "--silent", "--max-time", String(PROBE_SECONDS), "10.77.0.1"));
    const configure = (...settings: string[]) => machine.must(onHost(1, ...CONFIGURED, "config", "set", ...settings));
    await configure("l7", "on", "l7_statistics", "127.0.0.1:9099");
    await eventually(HANG_MS, get, ({ code }) => code === 0);
    await ufw("delete", "allow", "80/tcp");
    await retry(() => machine.must(inOne("curl", "--silent", "--max-time", String(PROBE_SECONDS), "10.77.0.1")));
    expect((await get()).code).not.to.equal(0);
    await remedies.apply("l7-port-closed", "ufw allow");
    await eventually(HANG_MS, get, ({ code }) => code === 0);
    await configure("l7", "off");
  });

  it("is named by status if ufw drops the tunnel, and opened with the printed command", async () => {
    const remedies = new Remedies((script) => machine.must(onHost(1, "sh", "-c", script)));
    await stopAgent();
    await startAgent("DCOS_NET_HOST_FIREWALL=off");
    await remedies.run("dropped", "ufw allow 64000/udp");
    await retry(async () => {
      expect((await remedies.findings()).map(({ cause }) => cause).join()).not.to.include("tunnel traffic");
    });
    await ufw("--force", "disable");
  });

  it("is opened in firewalld and stays open across a reload and restart without the agent", async () => {
    await stopAgent();
    await startFirewalld();
    expect(await open("host port"), "before").to.equal("host port");
    // The previous release trusted its bridges, and the operator has changes that a reload would drop or apply.
    await machine.script(`firewall-cmd --zone=trusted --add-interface=m-dcos
      firewall-cmd --permanent --zone=trusted --add-interface=m-dcos
      mkdir -p ${HOST}/state/firewalld; touch ${HOST}/state/firewalld/link:trusted:m-dcos
      firewall-cmd --add-port=2222/tcp; firewall-cmd --permanent --add-port=9999/tcp`);
    await startAgent();
    await eventuallyEquals(HANG_MS, open, GUARDED);
    expect(await machine.must(["firewall-cmd", "--list-ports"]), "after the zone was loaded")
      .to.include("2222/tcp")
      .and.not.include("9999/tcp");
    expect(await machine.must(["firewall-cmd", "--zone=trusted", "--list-interfaces"])).not.to.include("m-dcos");
    expect(await admitWithTrace()).to.include("firewall-cmd --permanent --zone=dcos-net --add-port=9090/tcp");
    await machine.script(
      "for option in '' --permanent; do firewall-cmd $option --zone=dcos-net --remove-port=9090/tcp; done",
    );
    await expectHostBackendAdmitted();
    await stopAgent();
    // A stopped agent keeps DNS up only briefly, and restarting firewalld can take longer.
    await machine.must(["mkdir", "/run/no-tasks"]);
    const serve = ["dcos-net", "dns", "serve", "--listen", "198.51.100.1:53", "--tasks", "/run/no-tasks"];
    const dns = await machine.start(["nsenter", `--net=${HOST}/netns`, ...serve, "--upstream", "127.0.0.1:9"]);
    try {
      await machine.must(["firewall-cmd", "--reload"]);
      expect(await open(GUARDED), "after a reload").to.equal(GUARDED);
      await stopFirewalld();
      await startFirewalld();
      expect(await open(GUARDED), "after a restart").to.equal(GUARDED);
    } finally {
      await dns.stop();
    }
  });

  it("is named by publish if firewalld closes the load balancer's ports", async () => {
    const open = (port: number) =>
      `firewall-cmd --zone=dmz --add-port=${port}/tcp && firewall-cmd --permanent --zone=dmz --add-port=${port}/tcp`;
    const inZone = (option: string) => machine.script(`firewall-cmd --zone=dmz ${option}`);
    await inZone("--change-interface=eth0");
    await startAgent();
    await inZone("--add-port=2222/tcp");
    await inZone("--permanent --add-port=9999/tcp");
    await openPublishedPorts([open(80), open(443)]);
    const saved = (await inZone("--permanent --list-ports")).split(/\s+/);
    expect(saved).to.include.members(["80/tcp", "443/tcp", "9999/tcp"]).and.not.include("2222/tcp");
    await stopAgent();
    await inZone("--remove-interface=eth0");
  });

  it("is closed again when host_firewall is disabled, and reopened when it is enabled", async () => {
    const zones = () => machine.must(["firewall-cmd", "--permanent", "--list-all-zones"]);
    await startAgent("DCOS_NET_HOST_FIREWALL=off");
    await eventually(HANG_MS, zones, (listed) => !/vtep1024|m-dcos|64000|62501/.test(listed));
    expect(await machine.must(onHost(1, "iptables-save"))).not.to.contain("DCOS-NET");
    await eventually(HANG_MS, reportsDroppedDns, (isReported) => isReported === true);
    const status = async () => (await machine.run(onHost(1, ...CONFIGURED, "status", "--verbose"))).stdout;
    await eventually(HANG_MS, status, (text) => /table inet firewalld\) drops incoming tunnel/.test(text));
    await stopAgent();
    await startAgent();
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await eventually(HANG_MS, reportsDroppedDns, (isReported) => isReported === false);
    await stopAgent();
  });

  it("opens only the tunnel's port with the printed firewall-cmd command, which survives a reload", async () => {
    const remedies = new Remedies((script) => machine.must(onHost(1, "sh", "-c", script)));
    const zones = "/etc/firewalld/zones";
    await startAgent("DCOS_NET_HOST_FIREWALL=off");
    await remedies.run("dropped", "firewall-cmd --zone=public --add-port=64000");
    await machine.must(["firewall-cmd", "--reload"]);
    expect(await machine.must(["firewall-cmd", "--list-ports"])).to.include("64000/udp");
    // A zone would open more than dcos-net needs.
    await retry(async () => {
      const found = await remedies.findings();
      expect(found.map(({ cause }) => cause).join()).not.to.include("tunnel traffic");
      expect(found.find(({ kind }) => kind === "dns-dropped")?.remedy)
        .to.include("host_firewall")
        .and.not.include("`");
    });
    expect(await machine.must(["firewall-cmd", "--get-active-zones"])).not.to.include("m-dcos");
    await stopAgent();
    await machine.script(`rm -f ${zones}/*; firewall-cmd --reload`);
  });

  it("keeps encryption, isolation and policies in force across a reload and restart of firewalld", async () => {
    const command = (line: string) => machine.must(onHost(1, ...CONFIGURED, ...line.split(" ")));
    const tables = async () => (await machine.must(onHost(1, "nft", "list", "tables"))).match(/dcos_\w+/g)?.sort();
    const zones = () => machine.must(["firewall-cmd", "--list-all-zones"]);
    const allowed = GUARDED.replace("from there, ", "");
    await startAgent();
    // After a refused request, the canary of either node would start a capture, which adds temporary tables to both.
    await retry(() => command("config set canary off"));
    await retry(() => command("network create red --isolated"));
    await machine.must("dcos-net lab run --node 1 --name red --overlay red -- sleep 1d".split(" "));
    await command("encryption set required");
    await machine.write("/run/policy.yaml", POLICY);
    await command("policy apply /run/policy.yaml");
    await eventuallyEquals(HANG_MS, () => open(allowed), allowed);
    const before = await eventually(HANG_MS, tables, (names) => !String(names).includes("dcos_trace"));
    expect(before).to.include.members(["dcos_overlay", "dcos_tunnel", "dcos_bind", "dcos_encryption", "dcos_policy"]);
    const changes = {
      reload: () => machine.must(["firewall-cmd", "--reload"]),
      "complete reload": () => machine.must(["firewall-cmd", "--complete-reload"]),
      restart: () => stopFirewalld().then(startFirewalld),
    };
    for (const [name, change] of Object.entries(changes)) {
      await change();
      expect(await tables(), name).to.deep.equal(before);
      expect(await open(allowed), name).to.equal(allowed);
    }
    expect(await zones())
      .to.contain("dcos-wg")
      .and.contain("64001/udp");
    expect(await command("status --verbose")).not.to.match(/dcos_|firewall/);
    await command("policy rm one");
    await command("encryption set off");
    await command("config unset canary");
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await eventually(HANG_MS, zones, (listed) => !/dcos-wg|64001/.test(listed));
    await stopAgent();
  });

  it("allows many bridges with one pattern in firewalld and iptables", async () => {
    await machine.must(onHost(1, "iptables", "--policy", "FORWARD", "DROP"));
    await startAgent();
    for (let number = 0; number < 16; number++)
      await retry(() => machine.must(onHost(1, ...CONFIGURED, "network", "create", `net${number}`)));
    const trusted = async () => {
      const listed = await machine.must(["firewall-cmd", "--zone=dcos-net", "--list-interfaces"]);
      return listed.split(/\s+/).filter((name) => name.startsWith("m-"));
    };
    await eventually(HANG_MS, trusted, (names) => names.join() === "m-+");
    expect(await machine.must(onHost(1, "iptables-save")))
      .to.contain("-A DCOS-NET -o m-+ -j ACCEPT")
      .and.not.contain("m-net");
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await stopAgent();
  });

  it("trusts the bridges again for the previous release, and gets its own zone back", async () => {
    const findZone = async () =>
      (await machine.run(["firewall-cmd", "--get-zone-of-interface=vtep1024"])).stdout.trim();
    await machine.must(onHost(1, ...CONFIGURED, "rollback", "0.5.0", "--force"));
    expect(await findZone()).to.equal("trusted");
    expect(await machine.must(["firewall-cmd", "--permanent", "--get-zones"])).not.to.include("dcos-net");
    await startAgent();
    await eventuallyEquals(HANG_MS, findZone, "dcos-net");
    await eventuallyEquals(HANG_MS, open, GUARDED);
    await stopAgent();
  });

  it("contains no dcos-net rules after a cleanup", async () => {
    const zones = () => machine.must(["firewall-cmd", "--permanent", "--list-all-zones"]);
    const chains = () => machine.must(onHost(1, "iptables-save"));
    expect(await zones())
      .to.contain("vtep1024")
      .and.contain("64000/udp");
    await machine.must(onHost(1, "iptables", "--policy", "FORWARD", "DROP"));
    await startAgent();
    await eventually(HANG_MS, chains, (saved) => saved.includes("-A FORWARD -j DCOS-NET"));
    await stopAgent();
    await machine.must(onHost(1, ...CONFIGURED, "cleanup", "--force"));
    expect(await zones()).not.to.match(/dcos-net|vtep1024|m-dcos|m-\+|64000|62501/);
    expect(await machine.must(["firewall-cmd", "--list-all-zones"])).not.to.match(/vtep1024|m-dcos|m-\+|64000|62501/);
    expect(await chains()).not.to.contain("DCOS-NET");
  });
});
