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

describe("a Mesos-DNS that cannot read the masters", () => {
  const FAILURE = "192.0.2.1:5050: ECONNREFUSED";
  function listKinds(upstreams: readonly ObservedUpstream[], hasLoaded = false): string[] {
    const zones = [{ zone: "mesos", upstreams }];
    const dns = { unboundAddresses: [], problems: [FAILURE], hasDefaultRoute: true, zones };
    const observed: ObservedDns = hasLoaded ? dns : { ...dns, mesosLoadFailure: FAILURE };
    return diagnose({ dns: observed }, () => 0, DNS_RULES).map(({ kind, severity }) => `${kind} ${severity}`);
  }

  it("is an outage if it has no records, and no other master answers", () => {
    expect(listKinds([])).to.deep.equal(["mesos-dns-empty failing"]);
    const refusing = { ...GOOD, health: "unknown", lastFailure: "ECONNREFUSED" } as const;
    expect(listKinds([refusing])).to.deep.equal(["mesos-dns-empty failing"]);
  });

  it("only degrades the node while its records or another master may answer", () => {
    expect(listKinds([], true)).to.deep.equal(["dns-problem degraded"]);
    expect(listKinds([GOOD])).to.deep.equal(["dns-problem degraded"]);
    expect(listKinds([{ ...GOOD, health: "unknown" }])).to.deep.equal(["dns-problem degraded"]);
  });
});
