import { readFileSync } from "node:fs";
import { expect } from "chai";
import { parse } from "yaml";
import { firing, RULES, withScrapeTime } from "../../../support/agent/alert-rules.ts";

/** Scrape time, Unix time in seconds. */
const NOW = 1_800_000_000;

/** A healthy and an alerting value of one series for each alert. Undefined means that the agent is down. */
const CASES: Readonly<Record<string, readonly [series: string, well: number, fault: number | undefined]>> = {
  DcosNetAgentDown: ["dcos_net_overlay_peers", 2, undefined],
  DcosNetClientsSuffer: ['dcos_net_findings{severity="failing"}', 0, 1],
  DcosNetApplicationFailing: ['dcos_net_application_findings{severity="failing"}', 0, 1],
  DcosNetOverlayFailing: ["dcos_net_overlay_failures_in_a_row", 0, 3],
  DcosNetOverlayStale: ["dcos_net_overlay_last_success_timestamp_seconds", NOW, NOW - 90],
  DcosNetForeignChanges: ["dcos_net_overlay_repairs_total", 4, 5],
  DcosNetNodeUnreachable: ['dcos_net_gossip_members{status="unreachable"}', 0, 1],
  DcosNetNodeAlone: ["dcos_net_gossip_settled", 1, 0],
  DcosNetForeignPackets: ['dcos_net_gossip_dropped_packets_total{reason="foreign"}', 0, 7],
  DcosNetNodeSlow: ["dcos_net_gossip_slowness", 1, 3],
  DcosNetAgentBlocked: ['dcos_net_event_loop_delay_seconds_bucket{le="+Inf"}', 1000, 1010],
  DcosNetNoLeader: ["dcos_net_overlay_leader", 1, 0],
  DcosNetPoolNearlyFull: ['dcos_net_overlay_pool_used{pool="a"}', 80, 95],
  DcosNetNodeRefused: ["dcos_net_overlay_refused_nodes", 0, 1],
  DcosNetSourceDown: ['dcos_net_source_up{source="file"}', 1, 0],
  DcosNetVipsFailing: ["dcos_net_l4lb_up", 1, 0],
  DcosNetVipWithoutBackend: ["dcos_net_l4lb_idle_vips", 0, 1],
  DcosNetVipUnreachable: ["dcos_net_l4lb_unreachable_vips", 0, 1],
  DcosNetVipsSlow: ["dcos_net_l4lb_last_delay_seconds", 0.02, 1.5],
  DcosNetCertificateEnds: [
    'dcos_net_l7_certificate_end_timestamp_seconds{file="a.pem"}',
    NOW + 30 * 86_400,
    NOW + 86_400,
  ],
  DcosNetDnsAddressMissing: ["dcos_net_dns_waiting", 0, 1],
  DcosNetUpstreamDown: ['dcos_net_dns_worker_up{upstream_address="10.0.0.53:53"}', 1, 0],
  DcosNetNamesFailing: ['dcos_net_dns_forwarder_failures_total{zone="."}', 2, 3],
};
/** Baseline series: a pool of size 100, and 1,000 event loop samples without delay. */
const ALWAYS = `dcos_net_overlay_pool_size{pool="a"} 100
dcos_net_event_loop_delay_seconds_bucket{le="0.5"} 1000
dcos_net_l7_certificate_lifetime_seconds{file="a.pem"} 7776000
`;

interface RuleFile {
  readonly groups: readonly { readonly rules: readonly { readonly alert: string }[] }[];
}

const title = "the alerts for Prometheus";
if (Bun.which("promtool") === null) {
  describe(title, () => {
    it("fire under their conditions (skipped: promtool is not installed)");
  });
} else {
  describe(title, () => {
    const { groups } = parse(readFileSync(RULES, "utf8")) as RuleFile;
    const alerts = groups.flatMap(({ rules }) => rules.map(({ alert }) => alert));

    it("each have a test case", () => {
      expect(alerts.toSorted()).to.deep.equal(Object.keys(CASES).sort());
    });

    it("fire only under their conditions", async () => {
      const plays = Object.entries(CASES).map(([alert, [series, healthy, fault]]) => {
        const page = (value: number) => ({ n1: withScrapeTime(`${ALWAYS}${series} ${value}\n`, NOW) });
        return { alert, healthy: page(healthy), fault: fault === undefined ? { n1: undefined } : page(fault) };
      });
      expect(await firing(plays.map((play) => ({ ...play, fault: play.healthy })))).to.deep.equal([]);
      expect(await firing(plays)).to.deep.equal(Object.keys(CASES));
    });

    it("scale the certificate expiry warning with the lifetime", async () => {
      const alert = "DcosNetCertificateEnds";
      const play = (lifetimeDays: number, remainingDays: number) => {
        const series = `dcos_net_l7_certificate_lifetime_seconds{file="a.pem"} ${lifetimeDays * 86_400}
dcos_net_l7_certificate_end_timestamp_seconds{file="a.pem"} ${NOW + remainingDays * 86_400}\n`;
        const page = { n1: withScrapeTime(series, NOW) };
        return { alert, healthy: page, fault: page };
      };
      expect(await firing([play(6, 6), play(6, 1.2), play(1, 0.2), play(90, 8), play(365, 8)])).to.deep.equal([]);
      expect(await firing([play(6, 0.9), play(1, 0.1), play(90, 6), play(6, -1)])).to.have.length(4);
    });

    it("report missing virtual IPs only if the layer 4 load balancer is enabled", async () => {
      const alert = "DcosNetVipsFailing";
      const play = (enabled: number) => {
        const page = { n1: withScrapeTime(`dcos_net_l4lb_up 0\ndcos_net_l4lb_enabled ${enabled}\n`, NOW) };
        return { alert, healthy: page, fault: page };
      };
      expect(await firing([play(0)])).to.deep.equal([]);
      expect(await firing([play(1)])).to.deep.equal([alert]);
    });
  });
}
