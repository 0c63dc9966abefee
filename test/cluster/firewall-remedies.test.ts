import { join } from "node:path";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { TraceOutput } from "../../diagnosis/trace/output.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const NAME = "web.lab.l4lb.thisdcos.directory";
/** How long a state must last. The agent needs about 10 seconds to measure a path with pings and then with TCP. */
const WATCH_MS = 20_000;
const ESTABLISHED = "ct state established,related accept";

restAtFullLevel();

describeLab("firewalls of other programs", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  const shell = (host: number, script: string) => lab.onHost(host, "bash", "-c", script);
  const filter = (host: number, hook: string, ...rules: string[]) =>
    shell(
      host,
      `nft 'table inet site { chain ${hook} { type filter hook ${hook} priority 0; ${rules.join("; ")}; }; }'`,
    );
  const findings = async (host: number): Promise<Finding[]> =>
    JSON.parse((await lab.tryCommand(host, "status", "--json")).stdout).findings;
  const allFindings = async () => (await Promise.all([1, 2].map(findings))).flat();
  const succeeds = async (container: string, ...command: string[]) =>
    (await lab.labs.exec({ name: container }, ...command)).status === 0;
  const dig = (...options: string[]) => [
    "dig",
    `+time=${PROBE_SECONDS}`,
    "+tries=1",
    "@198.51.100.1",
    NAME,
    ...options,
  ];
  const fetches = async (url: string, from = "client") => succeeds(from, "curl", "-fsSo", "/dev/null", "-m", "5", url);
  const pingsOutside = (from: string) => succeeds(from, "ping", "-c1", `-W${PROBE_SECONDS}`, "10.77.0.254");
  const works = async () =>
    (await succeeds("client", ...dig())) &&
    (await succeeds("client", ...dig("+tcp"))) &&
    fetches(`http://${await lab.addressOf("web")}/bytes/100000`);
  const awaitHealthy = async () => {
    await eventually(HANG_MS, allFindings, (found) => found.length === 0);
    await eventually(HANG_MS, works, Boolean);
  };
  const awaitFinding = async (host: number, cause: RegExp) => {
    const find = async () => (await findings(host)).find((each) => cause.test(each.cause));
    return (await eventually(HANG_MS, find, Boolean)) as Finding;
  };
  const apply = (host: number, { remedy }: Pick<Finding, "remedy">) =>
    shell(host, /`([^`]+)`/.exec(remedy)?.[1] ?? "false");
  const watch = async (check: () => Promise<unknown>) => {
    for (const end = performance.now() + WATCH_MS; performance.now() < end; await Bun.sleep(500)) await check();
  };
  const lockedRoutes = async () =>
    (await Promise.all([1, 2].map((n) => shell(n, "ip route")))).join().match(/mtu lock/g);

  before(async () => {
    await lab.up("--nodes", "2");
    const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
    await lab.labs.ok(
      "lab",
      "run",
      "--node",
      "2",
      "--name",
      "web",
      "--vip",
      "/web:80",
      "--publish",
      "8080:80",
      ...serve,
    );
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1d");
    const outside = ["nsenter", `--net=${join(lab.labs.root, "lab", "underlay")}`];
    await lab.onHost(2, ...outside, "ip", "address", "add", "10.77.0.254/24", "dev", "underlay");
  });
  beforeEach(awaitHealthy);
  afterEach(() => Promise.all([1, 2].map((host) => shell(host, "nft 'add table inet site; delete table inet site'"))));

  it("leaves containers with DNS and a tunnel after the fixes for a default-deny input chain", async () => {
    await filter(1, "input", "policy drop", ESTABLISHED, "iif lo accept", "meta l4proto ipv6-icmp accept");
    expect(await works()).to.equal(false);
    for (const cause of [/drops incoming tunnel/, /drops gossip/]) await apply(1, await awaitFinding(1, cause));
    await awaitFinding(1, /drops DNS queries/);
    await Remedies.inLab(lab, 1).apply("dns-dropped", "nft");
    await awaitHealthy();
    expect(await succeeds("client", "ping", "-c1", `-W${PROBE_SECONDS}`, "10.77.0.1"), "a ping to the host").to.equal(
      false,
    );
  });

  it("names dns_notrack if a stateful output chain drops the responses", async () => {
    await filter(1, "output", "policy drop", "ct state new,established,related accept", "icmpv6 type 133-136 accept");
    expect(await succeeds("client", ...dig())).to.equal(false);
    await apply(1, await awaitFinding(1, /drops DNS responses to local containers, because dns_notrack/));
    await apply(1, await awaitFinding(1, /drops DNS queries from this host .*, because dns_notrack/));
    await apply(1, await awaitFinding(1, /drops DNS responses to this host .*, because dns_notrack/));
    await awaitHealthy();
    await lab.onHost(1, ...dig());
  });

  it("does not report a failure for a rule that existing gossip traffic passes", async () => {
    await filter(1, "input", ESTABLISHED, "udp dport 62501 drop");
    const found = await awaitFinding(1, /drops gossip/);
    expect(found).to.include({ kind: "drop-predicted", severity: "degraded" });
    await Remedies.inLab(lab, 1).apply("drop-predicted", "nft insert");
    await awaitHealthy();
  });

  it("does not report rules that block one address while the canary's traffic passes", async () => {
    const address = await lab.addressOf("client");
    for (const hook of ["input", "forward"]) await filter(1, hook, `ip saddr ${address} drop`);
    // The evaluator simulates the first address of the bridge, which this container has.
    expect(address).to.match(/\.2$/);
    await watch(async () => expect(await allFindings()).to.deep.equal([]));
  });

  it("restores container traffic with the fix for a default-deny forward chain", async () => {
    await eventually(HANG_MS, () => pingsOutside("client"), Boolean);
    await filter(1, "forward", "policy drop");
    expect(await works()).to.equal(false);
    await apply(1, await awaitFinding(1, /drops container traffic/));
    await awaitHealthy();
    expect(await pingsOutside("client"), "a container's ping through the uplink").to.equal(false);
  });

  it("raises no alarm for an allow list or an egress firewall", async () => {
    const [web, client] = [await lab.addressOf("web"), await lab.addressOf("client")];
    const links = "{ m-dcos, vtep1024 }";
    const allowList = `ip daddr ${web} tcp dport 80 ip saddr != ${client} drop`;
    await filter(2, "forward", "policy drop", ESTABLISHED, allowList, `iifname ${links} oifname ${links} accept`);
    await watch(async () =>
      expect((await allFindings()).filter(({ severity }) => severity !== "notice")).to.deep.equal([]),
    );
    expect(await works()).to.equal(true);
  });

  it("reports a loss of 30% until the exception that the suggested trace prints is added", async () => {
    await filter(2, "input", "udp dport 64000 numgen random mod 100 < 30 drop");
    const cause = /\d+ of the last \d+ probes were lost/;
    expect((await awaitFinding(2, cause)).remedy).to.include("dcos-net trace");
    await watch(async () => {
      expect((await findings(2)).map((each) => each.cause).join("\n")).to.match(cause);
      expect(await lockedRoutes()).to.equal(null);
    });
    const remedy = await retry(async () => {
      const { stdout } = await lab.tryCommand(1, "trace", `${await lab.addressOf("web")}:80`, "--json");
      const { broken }: TraceOutput = JSON.parse(stdout);
      expect(broken?.text).to.match(/rule `.*numgen random/);
      return broken?.remedy ?? "";
    });
    await apply(2, { remedy });
    await awaitHealthy();
  });

  for (const rule of [
    "icmp type echo-request limit rate over 1/second burst 1 packets drop",
    "icmp type echo-request meta length > 1000 drop",
    "icmp type echo-request drop",
  ]) {
    it(`reports nothing and keeps the route MTU with \`${rule}\``, async () => {
      await filter(2, "input", rule);
      await watch(async () => {
        expect(await allFindings()).to.deep.equal([]);
        expect(await lockedRoutes()).to.equal(null);
      });
      expect(await works()).to.equal(true);
    });
  }

  it("restores masquerading, host ports and hairpin mode", async () => {
    const isIntact = async () =>
      (await pingsOutside("web")) &&
      (await fetches("http://10.77.0.2:8080/")) &&
      (await fetches("http://10.77.0.2:8080/", "web")) &&
      !(await shell(2, "bridge -d link show | grep -A1 'master m-dcos'")).includes("hairpin off");
    await eventually(HANG_MS, isIntact, Boolean);
    const ports = "ip -o link show master m-dcos | grep -o 'veth[0-9a-f]*'";
    await shell(2, `nft flush ruleset; for port in $(${ports}); do bridge link set dev $port hairpin off; done`);
    await eventually(HANG_MS, isIntact, Boolean);
  });
});
