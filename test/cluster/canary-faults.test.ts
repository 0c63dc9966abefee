import { expect } from "chai";
import type { CheckKind } from "../../diagnosis/canary/report.ts";
import { CLUSTER_CHECKS, expectVerified, readCheck } from "../support/diagnosis/canary-lab.ts";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

interface PathFault {
  readonly name: string;
  readonly on: number;
  /** A script. `$WEB` is the backend on n2, `$NET` its first three bytes, and `$IN_WEB` runs a command in its namespace. */
  readonly breaks: string;
  /** The check that fails on n1. */
  readonly check: CheckKind;
  readonly cause: RegExp;
  /** Defaults to `failing`. */
  readonly severity?: string;
  /** If omitted, the test runs the command in the finding, or removes the table `site` if there is none. */
  readonly fix?: string;
}

const buildTable = (hook: string, rule: string) => `nft 'table inet site { chain c { type ${hook}; ${rule}; }; }'`;

const FAULTS: readonly PathFault[] = [
  {
    name: "a raw PREROUTING rule drops the packets for one backend",
    on: 2,
    breaks: "iptables -t raw -A PREROUTING -d $WEB ! -i m-dcos -j DROP",
    check: "backend",
    cause: /PREROUTING/,
    severity: "notice",
    fix: "iptables -t raw -F",
  },
  {
    name: "an iptables-legacy rule drops forwarded TCP",
    on: 2,
    breaks: "iptables-legacy -t mangle -A FORWARD -p tcp -i vtep1024 -j DROP",
    check: "peer",
    cause: /n2/,
    fix: "iptables-legacy -t mangle -F",
  },
  {
    name: "the tunnel passes only ICMP",
    on: 2,
    breaks: buildTable("filter hook prerouting priority -200", "iifname vtep1024 meta l4proto { tcp, udp } drop"),
    check: "peer",
    cause: /inet site/,
  },
  {
    name: "only full-size TCP packets are dropped",
    on: 2,
    breaks: buildTable(
      "filter hook prerouting priority -200",
      "iifname vtep1024 meta l4proto tcp meta length gt 1400 drop",
    ),
    check: "peer",
    cause: /connected, but no response.*inet site/,
  },
  {
    name: "a rule drops the tunnel packets that carry TCP",
    on: 2,
    breaks: buildTable("filter hook input priority 0", "udp dport 64000 @th,312,8 6 drop"),
    check: "peer",
    cause: /inet site.*VXLAN/,
  },
  {
    name: "a rule drops DNS before the input hook",
    on: 1,
    breaks: buildTable(
      "filter hook prerouting priority -200",
      "iifname m-dcos udp dport 53 ip daddr 198.51.100.1 drop",
    ),
    check: "dns",
    cause: /over UDP.*inet site/,
  },
  {
    name: "a stateful firewall drops the untracked DNS responses",
    on: 1,
    breaks: buildTable("filter hook output priority 0", "oifname m-dcos ct state untracked udp sport 53 drop"),
    check: "dns",
    cause: /inet site/,
  },
  {
    name: "a second bridge has the same subnet",
    on: 2,
    breaks: "ip link add other up type bridge; ip route prepend $NET.0/25 dev other",
    check: "peer",
    cause: /other/,
    fix: "ip link delete other",
  },
  {
    name: "a neighbor entry is stale",
    on: 2,
    breaks: "ip neighbor replace $WEB dev m-dcos lladdr 02:00:00:00:00:99 nud permanent",
    check: "backend",
    cause: /MAC|neighbor/,
    severity: "degraded",
  },
  {
    name: "a backend lost its default route",
    on: 2,
    breaks: "$IN_WEB ip route delete default",
    check: "backend",
    cause: /route/,
    fix: "$IN_WEB ip route add default via $NET.1",
  },
  {
    name: "a stale DNAT rule takes the host ports",
    on: 1,
    breaks: buildTable(
      "nat hook prerouting priority -150",
      "ip daddr 44.128.0.0/20 meta l4proto tcp dnat ip to 9.0.0.99",
    ),
    check: "host-port",
    cause: /inet site/,
  },
  {
    name: "a rule exempts containers from masquerading",
    on: 1,
    breaks: buildTable("nat hook postrouting priority 50", "oifname vtep1024 iifname m-dcos snat ip to ip saddr"),
    check: "masquerade",
    cause: /not masqueraded/,
    fix: "nft delete table inet site",
  },
];

restAtFullLevel();

describeLab("faults that only the canary's traffic shows", () => {
  const lab = useClusterLab();
  let variables = "";

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await lab.up("--nodes", "2");
    await lab.labs.ok(
      "lab",
      "run",
      "--node",
      "2",
      "--name",
      "web",
      "--vip",
      "/web:80",
      "--",
      "dcos-net",
      "lab",
      "serve",
    );
    variables = `WEB=${await lab.addressOf("web")}; NET=\${WEB%.*}; IN_WEB="nsenter --net=${await lab.netnsOf("web")}"`;
    await expectVerified(lab, 1, [...CLUSTER_CHECKS, "backend"]);
  });

  it("prints an exception that restores the traffic while the rule stays", async () => {
    await lab.shell(1, buildTable("filter hook input priority 0", "udp dport 64000 @th,312,8 6 drop"));
    await Remedies.inLab(lab, 1).apply("traffic-fails", "nft insert rule");
    await expectVerified(lab, 1, [...CLUSTER_CHECKS, "backend"]);
    await lab.shell(1, "nft delete table inet site");
  });

  for (const { name, on, breaks, check, cause, severity = "failing", fix } of FAULTS) {
    it(`reports that ${name}`, async () => {
      await lab.shell(on, `${variables}; ${breaks}`);
      const brokenAt = performance.now();
      const finding = await retry(() => {
        expect(readCheck(lab, 1, check)).to.include({ state: "failing" });
        const found = lab.findings(1).find((each) => cause.test(each.cause) && each.severity === severity);
        if (found === undefined) throw new Error(JSON.stringify(lab.findings(1)));
        return found;
      });
      console.log(`      after ${((performance.now() - brokenAt) / 1000).toFixed(1)} s: ${finding.cause}`);
      const printed = listCommands(finding.remedy)[0] ?? "nft delete table inet site";
      await lab.shell(on, `${variables}; ${fix ?? printed}`);
      await expectVerified(lab, 1, [...CLUSTER_CHECKS, "backend"]);
      await Remedies.inLab(lab, 1).awaitResolved(finding.kind);
      await lab.shell(on, "nft delete table inet site || true");
    });
  }
});
