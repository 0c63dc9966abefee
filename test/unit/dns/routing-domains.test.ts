import { expect } from "chai";
import { buildDomainAliases, LOCAL_ZONES } from "../../../dns/naming.ts";
import { buildReverseZones } from "../../../dns/reverse-zones.ts";
import { listRoutingDomains } from "../../../dns/routing-domains.ts";
import { createDcosZone } from "../../../dns/zone.ts";
import { parsePrefix } from "../../../lib/address.ts";

const FORWARD = ["mesos", "spartan", "zk", "thisdcos.directory", "thisdcos.global", "id.dcos.directory"];

function domainsFor(...ranges: string[]): string[] {
  const reverse = buildReverseZones({ ranges: ranges.map(parsePrefix), addresses: ["10.0.0.1"], forwarded: new Set() });
  return listRoutingDomains([...reverse.values(), ...LOCAL_ZONES.map(createDcosZone)], buildDomainAliases("id"));
}

describe("routing domains", () => {
  it("cover the cluster's zones and ranges, but not localhost or node addresses", () => {
    expect(domainsFor("9.0.0.0/8")).to.have.members([...FORWARD, "9.in-addr.arpa"]);
  });

  it("omit only reverse zones to stay within the limit of systemd-resolved", () => {
    expect(domainsFor("9.0.0.0/9", "11.0.0.0/9")).to.include.members(FORWARD).and.have.length.below(256);
    expect(domainsFor("10.64.0.0/17", "10.65.0.0/17", "10.66.0.0/16")).to.include("66.10.in-addr.arpa");
  });
});
