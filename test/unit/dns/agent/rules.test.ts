import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import { DNS_RULES, type ObservedDns, type ObservedUpstream } from "../../../../dns/agent/rules.ts";

const DOWN: ObservedUpstream = { upstream: "192.0.2.1:53", health: "down" };
const GOOD: ObservedUpstream = { upstream: "192.0.2.2:53", health: "good" };

function findRemedy(kind: string, zone: string, upstreams: readonly ObservedUpstream[]): string | undefined {
  const dns: ObservedDns = { unboundAddresses: [], problems: [], hasDefaultRoute: true, zones: [{ zone, upstreams }] };
  return diagnose({ dns }, () => 0, DNS_RULES).find((finding) => finding.kind === kind)?.remedy;
}

describe("the suggested fix for a DNS upstream", () => {
  for (const [kind, upstreams] of [
    ["upstreams-none", []],
    ["upstreams-dead", [DOWN]],
    ["upstream", [DOWN, GOOD]],
  ] as const) {
    it(`applies dns_upstreams without a restart (${kind})`, () => {
      expect(findRemedy(kind, "", upstreams))
        .to.include("`dcos-net config set --local dns_upstreams ADDRESS`")
        .and.include("`dcos-net config set dns_upstreams ADDRESS`")
        .and.not.include("restart");
    });
  }

  it("names dns_forward_zones for a zone that does not use dns_upstreams", () => {
    expect(findRemedy("upstreams-dead", "corp.example", [DOWN]))
      .to.include("dns_forward_zones")
      .and.not.include("dns_upstreams");
  });

  it("names Mesos-DNS for the zone mesos, unless the zone goes to another resolver", () => {
    const master = { ...DOWN, upstream: "192.0.2.1:61053" };
    const remedy = "repair Mesos-DNS on the masters, and allow TCP and UDP port 61053 to them";
    expect(findRemedy("upstreams-dead", "mesos", [master])).to.equal(remedy);
    expect(findRemedy("upstream", "mesos", [master, GOOD])).to.equal(remedy);
    expect(findRemedy("upstreams-dead", "mesos", [DOWN])).to.include("dns_forward_zones");
  });
});
