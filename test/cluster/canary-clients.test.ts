import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import { useClusterLab } from "../support/cluster-lab.ts";
import {
  OUTSIDE,
  repeatScript,
  runScript,
  startClientCluster,
  startServers,
  stopLoops,
  sumMetric,
} from "../support/diagnosis/canary-clients.ts";
import { expectVerified, readCheck } from "../support/diagnosis/canary-lab.ts";
import { describeLab } from "../support/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";
import { ATTACH_XDP } from "../support/xdp.ts";

interface ClientFault {
  readonly name: string;
  /** The client's request. See `startClientCluster` for the variables and functions. */
  readonly request: string;
  /** Set if the path is broken before the client's first request. */
  readonly neverWorked?: boolean;
  readonly on: number;
  readonly breaks: string;
  /** The node that reports the finding. Defaults to n1. */
  readonly reporter?: number;
  readonly expected: Partial<Finding>;
  readonly cause: RegExp;
  /** If omitted, the test runs the command in the finding. */
  readonly fix?: string;
}

const FAILING = { kind: "client-fails", severity: "failing", area: "network" } as const;
const DEGRADED = { ...FAILING, severity: "degraded" } as const;
const UDP_ECHO = "query -p 5300 +nocookie";

const FAULTS: readonly ClientFault[] = [
  {
    name: "a rule on the server's node drops one client's connections to a virtual IP",
    request: "get $(vip)",
    on: 2,
    breaks: "rule 'filter hook forward priority 0' \"ip saddr $CLIENT drop\"",
    expected: FAILING,
    cause: /can no longer reach .*\(web\.lab:80\): .*inet site.* n2/,
  },
  {
    name: "a rule drops a client's packets before they are counted",
    request: "get [$WEB6]:81",
    on: 1,
    breaks: "rule 'filter hook prerouting priority -300' 'tcp dport 81 drop'",
    expected: FAILING,
    cause: /inet site.* n1/,
  },
  {
    name: "a rule redirects one port to a closed port of the host",
    request: "get $WEB:82",
    on: 1,
    breaks: "rule 'nat hook prerouting priority -100' 'tcp dport 82 redirect to 15006'",
    expected: FAILING,
    cause: /inet site.*redirects/,
  },
  {
    name: "the underlay loses the packets of one port",
    // The rule matches the TCP port inside VXLAN.
    request: "get 10.77.0.2:8083",
    on: 1,
    breaks: "$WIRE nft 'table bridge site { chain c { type filter hook forward priority 0; @th,416,16 8083 drop; }; }'",
    expected: FAILING,
    cause: /last seen on node n1, leaving through eth0.*not seen on node n2/,
    fix: "$WIRE nft delete table bridge site",
  },
  {
    name: "a rule drops UDP",
    request: `${UDP_ECHO} @$WEB`,
    on: 2,
    breaks: "rule 'filter hook forward priority 0' 'udp dport 5300 drop'",
    expected: FAILING,
    cause: /over UDP: .*inet site/,
  },
  {
    name: "a UDP flow keeps its translation to a container that is gone",
    request: `${UDP_ECHO} -b 0.0.0.0#40000 @10.77.0.2`,
    on: 2,
    breaks: `rule 'nat hook prerouting priority -150' "udp dport 5300 dnat ip to \${WEB%.*}.99"
      conntrack -D -p udp --dport 5300; until conntrack -L -p udp --dport 5300 | grep -q '[.]99 '; do sleep 0.1; done
      nft delete table inet site`,
    reporter: 2,
    expected: DEGRADED,
    cause: /old connection tracking entry .*\.99:5300/,
  },
  {
    name: "a container's own rule drops its DNS queries",
    request: "query @198.51.100.1 ready.spartan",
    on: 1,
    breaks: "$IN_CLIENT nft 'table inet site { chain c { type filter hook output priority 0; udp dport 53 drop; }; }'",
    expected: { ...FAILING, area: "application" },
    cause: /inet site\) in container/,
  },
  {
    name: "the host loses its IPv6 default route",
    request: `get [${OUTSIDE.v6}]`,
    on: 1,
    breaks: "ip -6 route delete default",
    expected: DEGRADED,
    cause: /route/,
    fix: `ip -6 route add default via ${OUTSIDE.gateway6}`,
  },
  {
    name: "a rule blocks an outside address, without failing the node",
    request: `get ${OUTSIDE.v4}:84`,
    on: 1,
    breaks: "rule 'filter hook forward priority 0' 'tcp dport 84 reject'",
    expected: DEGRADED,
    cause: /inet site/,
  },
  {
    name: "a rule blocks a path that never worked, as a notice",
    request: "get $WEB:85",
    neverWorked: true,
    on: 2,
    breaks: "rule 'filter hook forward priority 0' 'tcp dport 85 drop'",
    expected: { ...FAILING, severity: "notice" },
    cause: /cannot reach .*inet site/,
  },
  {
    name: "the host's firewall rejects the DNS server's queries",
    request: "query @198.51.100.1 r$RANDOM.site.test",
    on: 1,
    breaks: "rule 'filter hook output priority 0' 'oif lo accept; udp dport 53 reject'",
    expected: { kind: "upstreams-dead" },
    cause: /this node's queries .*inet site/,
  },
  {
    name: "a backend no longer answers over IPv6",
    request: "true",
    on: 2,
    breaks: "ip -6 neighbor replace $WEB6 dev m-dcos lladdr 02:00:00:00:00:99 nud permanent",
    expected: { kind: "traffic-fails" },
    cause: /cannot reach \[.*\]:80 \(task web\).*MAC/,
  },
  {
    name: "a container loses its default route",
    request: "get $WEB",
    on: 1,
    breaks: "$IN_CLIENT ip route delete default",
    expected: { kind: "container-disconnected", area: "application" },
    cause: /no longer has a usable IPv4 default route/,
    fix: "$IN_CLIENT ip route add default via $GATEWAY",
  },
  {
    name: "a container's port on the host is down",
    request: "get $WEB",
    on: 1,
    breaks: "ip link set $(ip -o link show master m-dcos | grep -o 'veth[0-9a-f]*' | head -n 1) down",
    expected: { kind: "container-disconnected", severity: "failing", area: "network" },
    cause: /on the host is down/,
  },
];

restAtFullLevel();

describeLab("failures of real clients", () => {
  const lab = useClusterLab();
  const listFindings = () => [1, 2].flatMap((host) => lab.findings(host));
  const countCaptures = (result: string) =>
    sumMetric(lab, 1, `dcos_net_canary_client_captures_total{result="${result}"}`);
  const works = (request: string) => retry(() => runScript(lab, 1, request));

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await startClientCluster(lab);
    await startServers(lab, "published", "--publish", "8083:83");
    await expectVerified(lab, 1, ["peer", "backend"]);
  });
  afterEach(async () => {
    stopLoops(lab);
    for (const host of [1, 2]) await lab.shell(host, "nft delete table inet site || true");
  });

  for (const { name, request, neverWorked, on, breaks, reporter = 1, expected, cause, fix } of FAULTS) {
    it(`reports that ${name}`, async () => {
      if (!neverWorked) {
        await works(request);
        repeatScript(lab, request);
      }
      await runScript(lab, on, breaks);
      if (neverWorked) repeatScript(lab, request);
      const brokenAt = performance.now();
      const finding = await retry(() => {
        const found = lab.findings(reporter).find((each) => cause.test(each.cause));
        if (found === undefined) throw new Error(JSON.stringify(listFindings()));
        return found;
      });
      console.log(`      after ${((performance.now() - brokenAt) / 1000).toFixed(1)} s: ${finding.cause}`);
      expect(finding).to.include(expected);
      if (request.includes("vip")) expect(readCheck(lab, 1, "vip")).to.include({ state: "contradicted" });
      await runScript(lab, on, fix ?? /`([^`]+)`/.exec(finding.remedy)?.[1] ?? "false");
      await works(request);
      await retry(() => expect(listFindings()).to.deep.equal([]));
    });
  }

  for (const [name, address, breaks, cause] of [
    [
      "a default route through a container's port",
      "203.0.113.10",
      "ip route add default dev $PORT",
      /`default dev veth.* port of bridge/,
    ],
    [
      "a new bridge that overlaps an outside network",
      "203.0.113.11",
      "ip link add br-new up type bridge; ip address add 203.0.113.1/24 dev br-new",
      /through br-new instead of eth0, through which the destination answered before/,
    ],
  ] as const) {
    it(`reports ${name}`, async () => {
      const request = `get ${address}`;
      await runScript(
        lab,
        1,
        `$WIRE ip address add ${address} dev lo; ip route add default via ${OUTSIDE.v4} metric 9`,
      );
      try {
        await works(request);
        repeatScript(lab, request);
        // The agent notes the working route when it reads the counters.
        await retry(async () => expect((await lab.tryRun(1, "traffic --json")).stdout).to.include(address));
        await runScript(
          lab,
          1,
          `PORT=$(ip -o link show master m-dcos | grep -o 'veth[0-9a-f]*' | head -n 1); ${breaks}`,
        );
        await retry(() => expect(lab.findings(1)[0]?.cause).to.match(cause));
        const [finding] = lab.findings(1);
        expect(finding).to.include(DEGRADED);
        await runScript(lab, 1, /`([^`]+)`/.exec(finding?.remedy ?? "")?.[1] ?? "false");
        await works(request);
        await retry(() => expect(listFindings()).to.deep.equal([]));
      } finally {
        stopLoops(lab);
        await runScript(lab, 1, "ip route flush exact 0/0; ip link delete br-new || true");
      }
    });
  }

  /** Breaks a path that worked, and waits until the agent has examined it. */
  async function expectSilence(request: string, change: () => Promise<unknown>): Promise<void> {
    await works(request);
    const [harmless, faults] = [await countCaptures("harmless"), await countCaptures("fault")];
    await change();
    repeatScript(lab, request);
    await retry(async () => expect(await countCaptures("harmless")).to.be.above(harmless));
    expect(await countCaptures("fault")).to.equal(faults);
    expect(listFindings()).to.deep.equal([]);
  }

  it("ignores a port that has been closed", async () => {
    await startServers(lab, "closing");
    const address = await lab.addressOf("closing");
    const netns = await lab.netnsOf("closing");
    await expectSilence(`get ${address}:86`, () => lab.shell(2, `nsenter --net=${netns} ss -Ktl sport = :86`));
  });

  it("ignores a container that has stopped", async () => {
    await startServers(lab, "ending");
    await expectSilence(`get ${await lab.addressOf("ending")}`, () => lab.labs.ok("lab", "stop", "--name", "ending"));
  });

  it("ignores an outside host that has died", async () => {
    await runScript(lab, 1, "$WIRE ip address add 10.77.0.253/24 dev underlay");
    await expectSilence("get 10.77.0.253", () =>
      runScript(lab, 1, "$WIRE ip address delete 10.77.0.253/24 dev underlay"),
    );
  });

  it("does not capture one-way UDP or a port scan", async () => {
    const countAll = () => sumMetric(lab, 1, "dcos_net_canary_client_captures_total");
    const send = '$IN_CLIENT bash -c "echo x >/dev/udp/$WEB/8125; : </dev/tcp/$WEB/$((1000 + ++n))"';
    const [faults, before] = [await countCaptures("fault"), await countAll()];
    repeatScript(lab, send);
    for (let round = 0; round < 3; round++) await expectVerified(lab, 1, ["peer"]);
    // The previous test's path can still be due once.
    expect(await countAll()).to.be.at.most(before + 1);
    expect([await countCaptures("fault"), listFindings()]).to.deep.equal([faults, []]);
  });

  // Bun's HTTP server uses TCP_DEFER_ACCEPT.
  it("does not take deferred connections for a full accept queue", async () => {
    repeatScript(lab, "for i in 1 2 3; do get $WEB:88; done");
    for (let round = 0; round < 4; round++) await expectVerified(lab, 2, ["peer"]);
    expect(listFindings()).to.deep.equal([]);
  });

  it("ignores a new network policy", async () => {
    const path = lab.path(1, "deny.json");
    writeFileSync(path, JSON.stringify({ name: "deny", tasks: {}, ingress: [] }));
    await expectSilence("get $WEB:87", () => lab.command(1, "policy", "apply", path));
  });

  for (const [kind, breaks] of [
    ["local-rule-missing", "ip rule add pref 9 lookup 9; ip rule delete pref 0"],
    ["uplink-xdp", ATTACH_XDP],
  ] as const) {
    it(`reports ${kind} on a node that its own kernel cuts off`, async () => {
      await expectVerified(lab, 2, ["peer"]);
      await lab.shell(2, breaks);
      await retry(() => expect(lab.findings(1).map((each) => each.kind)).to.include("node-missing"));
      const finding = await retry(() => {
        const found = lab.findings(2).filter(({ area }) => area === "network");
        expect(found.map((each) => `${each.kind} ${each.severity}`)).to.deep.equal([`${kind} failing`]);
        return found[0];
      });
      await lab.shell(2, /`([^`]+)`/.exec(finding?.remedy ?? "")?.[1] ?? "false");
      await retry(() => expect(listFindings()).to.deep.equal([]));
    });
  }
});
