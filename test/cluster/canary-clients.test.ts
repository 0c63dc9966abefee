import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import {
  OUTSIDE,
  repeatScript,
  runScript,
  startClientCluster,
  startServers,
  stopLoops,
} from "../support/diagnosis/canary-clients.ts";
import { expectVerified } from "../support/diagnosis/canary-lab.ts";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { ATTACH_XDP } from "../support/kernel/xdp.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

interface ClientFault {
  readonly name: string;
  /** The client's request. See `startClientCluster` for the variables and functions. */
  readonly request: string;
  readonly on: number;
  readonly breaks: string;
  /** The node that reports the notice. Defaults to n1. */
  readonly reporter?: number;
  /** Matches `OBJECT: CAUSE`. */
  readonly notice: RegExp;
  /** Matches the broken hop of the trace that the notice prints. */
  readonly traced: RegExp;
}

const UDP_ECHO = "query -p 5300 +nocookie";
const rule = (type: string, text: string) => `rule '${type}' "${text}"`;

/** The faults of a group run at the same time, because a notice takes two readings of the counters. */
const GROUPS: readonly (readonly ClientFault[])[] = [
  [
    {
      name: "a rule drops one client's connections to a virtual IP",
      request: "get $(vip)",
      on: 2,
      breaks: rule("filter hook forward priority 0", "ip saddr $CLIENT tcp dport 80 drop"),
      notice: /^traffic from .*9\.0.* \(web\.lab:80\): (\d+) of \1 connections that led to 9\.\S+ got no answer$/,
      traced: /inet site.* n2/,
    },
    {
      name: "a rule drops packets before they are counted",
      request: "get [$WEB6]:81",
      on: 1,
      breaks: rule("filter hook prerouting priority -300", "tcp dport 81 drop"),
      notice: /\]:81.*kernel keeps dropping/,
      traced: /inet site.* n1/,
    },
    {
      name: "a rule drops the replies after they are counted",
      request: "get $WEB:85",
      on: 1,
      breaks: rule("filter hook forward priority 0", "tcp sport 85 drop"),
      notice: /:85.*kernel keeps dropping/,
      traced: /inet site.* n1 drops the reply/,
    },
    {
      name: "a rule redirects one port to a closed port of the host",
      request: "get $WEB:82",
      on: 1,
      breaks: rule("nat hook prerouting priority -100", "tcp dport 82 redirect to 15006"),
      notice: /:82.*: (\d+) of \1 connections .*refused/,
      traced: /inet site.*redirects/,
    },
    {
      name: "a stale rule takes a published port from visitors",
      request: `$WIRE curl --noproxy '*' -fs -m ${PROBE_SECONDS} -o /dev/null 10.77.0.2:8083`,
      on: 2,
      breaks: rule("nat hook prerouting priority -150", "tcp dport 8083 dnat ip to $WEB_NET.99:80"),
      reporter: 2,
      notice: /^traffic from outside visitors to 10\.77\.0\.2:8083.*: (\d+) of \1 connections that led to \S+\.99 /,
      traced: /inet site.*redirects/,
    },
  ],
  [
    {
      name: "a rule drops UDP on the server's node",
      request: `${UDP_ECHO} @$WEB`,
      on: 2,
      breaks: rule("filter hook forward priority 0", "udp dport 5300 drop"),
      reporter: 2,
      notice: /:5300\/udp.*kernel keeps dropping/,
      traced: /inet site.* n2/,
    },
    {
      name: "a container's own rule drops its queries to the node's DNS server",
      request: "query @198.51.100.1 ready.spartan",
      on: 1,
      breaks:
        "$IN_CLIENT nft 'table inet site { chain c { type filter hook output priority 0; ip daddr 198.51.100.1 drop; }; }'",
      notice: /198\.51\.100\.1:53\/udp.*kernel keeps dropping packets of the DNS queries/,
      traced: /inet site\) in container/,
    },
    {
      name: "an outside resolver is blocked",
      request: `query @${OUTSIDE.v4} a.test`,
      on: 1,
      breaks: rule("filter hook forward priority 0", "udp dport 53 drop"),
      notice: /10\.77\.0\.254:53\/udp: (\d+) of \1 DNS queries got no answer$/,
      traced: /inet site.* n1/,
    },
    {
      name: "an outside host has died",
      request: "get 10.77.0.253",
      on: 1,
      breaks: "$WIRE ip address delete 10.77.0.253/24 dev underlay",
      notice: /10\.77\.0\.253:80: (\d+) of \1 connections got no answer$/,
      traced: /10\.77\.0\.253/,
    },
  ],
];

restAtFullLevel();

describeLab("failures of real clients", () => {
  const lab = useClusterLab();
  const listFindings = () => [1, 2].flatMap((host) => lab.findings(host));
  const works = (request: string) => retry(() => runScript(lab, 1, request));
  const awaitFinding = (host: number, text: RegExp): Promise<Finding> =>
    retry(
      () =>
        lab.findings(host).find(({ object, cause }) => text.test(`${object}: ${cause}`)) ??
        expect.fail(`${text} is not in ${JSON.stringify(listFindings())}`),
    );

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await startClientCluster(lab);
    await startServers(lab, "published", "--publish", "8083:83");
    await runScript(lab, 1, "$WIRE ip address add 10.77.0.253/24 dev underlay");
    await expectVerified(lab, 1, ["peer", "backend"]);
  });
  afterEach(async () => {
    stopLoops(lab);
    await runScript(lab, 1, "$IN_CLIENT nft flush ruleset");
    for (const host of [1, 2]) await lab.shell(host, "nft delete table inet site || true");
    await retry(() => expect(listFindings()).to.deep.equal([]));
  });

  it("ignores one-way UDP, a port scan and deferred accepts", async () => {
    repeatScript(lab, '$IN_CLIENT bash -c "echo x >/dev/udp/$WEB/8125; : </dev/tcp/$WEB/$((1000 + ++n))"');
    // Bun's HTTP server uses TCP_DEFER_ACCEPT.
    repeatScript(lab, "for i in 1 2 3; do get $WEB:88; done");
    for (let round = 0; round < 4; round++) await expectVerified(lab, 1, ["peer"]);
    expect(listFindings()).to.deep.equal([]);
  });

  for (const faults of GROUPS) {
    it(`shows a notice and a working trace if ${faults.map(({ name }) => name).join(", or if ")}`, async () => {
      for (const { request } of faults) await works(request);
      for (const { on, breaks } of faults) await runScript(lab, on, breaks);
      for (const { request } of faults) repeatScript(lab, request);
      for (const { reporter = 1, notice, traced } of faults) {
        const finding = await awaitFinding(reporter, notice);
        expect(finding).to.include({ kind: "client-fails", severity: "notice", area: "application" });
        const host = finding.remedy.includes("on the client's node") ? 1 : reporter;
        const output = await lab.shell(host, `${listCommands(finding.remedy)[0]} --json || true`);
        expect(JSON.parse(output).broken?.text ?? "", finding.remedy).to.match(traced);
      }
      expect(listFindings().filter(({ kind }) => kind !== "client-fails")).to.deep.equal([]);
    });
  }

  it("ends the notice after the fix that its trace prints", async () => {
    await runScript(lab, 1, rule("filter hook forward priority 0", "tcp dport 84 drop"));
    repeatScript(lab, "get $WEB:84");
    await Remedies.inLab(lab, 1).follow("client-fails", /`dcos-net trace .*:84`/, async ({ remedy }) => {
      const { broken } = JSON.parse(await lab.shell(1, `${listCommands(remedy)[0]} --json || true`));
      const [, handle, chain] =
        /correct the rule with handle (\d+) in chain (\w+) on node n1/.exec(broken.remedy) ?? [];
      await lab.shell(1, `nft replace rule inet site ${chain} handle ${handle} tcp dport 84 accept`);
      await works("get $WEB:84");
    });
  });

  for (const [name, breaks, expected, cause, fix] of [
    [
      "a container loses its default route",
      "$IN_CLIENT ip route delete default",
      { area: "application" },
      /no longer has a usable IPv4 default route/,
      "$IN_CLIENT ip route add default via $GATEWAY",
    ],
    [
      "a container's port on the host is down",
      "ip link set $(ip -o link show master m-dcos | grep -o 'veth[0-9a-f]*' | head -n 1) down",
      { severity: "failing", area: "network" },
      /on the host is down/,
      undefined,
    ],
  ] as const) {
    it(`reports that ${name}`, async () => {
      await runScript(lab, 1, breaks);
      const finding = await awaitFinding(1, cause);
      expect(finding).to.include({ kind: "container-disconnected", ...expected });
      await Remedies.inLab(lab, 1).follow("container-disconnected", /undo it|`/, ({ remedy }) =>
        runScript(lab, 1, fix ?? listCommands(remedy)[0] ?? "false"),
      );
      await works("get $WEB");
    });
  }

  const onSecond = Remedies.inLab(lab, 2);
  const detachXdp = () => lab.shell(2, "ip link set dev eth0 xdpgeneric off");
  for (const [kind, breaks, fix] of [
    [
      "local-rule-missing",
      "ip rule add pref 9 lookup 9; ip rule delete pref 0",
      () => onSecond.apply("local-rule-missing", "ip rule add"),
    ],
    ["uplink-xdp", ATTACH_XDP, () => onSecond.follow("uplink-xdp", /detach it \(mode xdpgeneric\)/, detachXdp)],
  ] as const) {
    it(`reports ${kind} on a node that its own kernel cuts off`, async () => {
      await expectVerified(lab, 2, ["peer"]);
      await lab.shell(2, breaks);
      await retry(() => expect(lab.findings(1).map((each) => each.kind)).to.include("node-missing"));
      const trace = await retry(
        () =>
          listCommands(lab.findings(1).find((each) => each.kind === "node-missing")?.remedy ?? "").find((each) =>
            each.startsWith("dcos-net trace"),
          ) ?? expect.fail("no trace"),
      );
      expect(await lab.shell(1, `${trace} || true`)).to.include("first broken hop");
      await retry(() => {
        const found = lab.findings(2).filter(({ area }) => area === "network");
        expect(found.map((each) => `${each.kind} ${each.severity}`)).to.deep.equal([`${kind} failing`]);
      });
      await fix();
      await retry(() => expect(listFindings()).to.deep.equal([]));
    });
  }
});
