import { expect } from "chai";
import {
  buildLinkEntry,
  buildServiceEntry,
  parseMarker,
  withoutEntry,
} from "../../../../firewall/host/firewalld-entry.ts";

const ZONE = `<?xml version="1.0" encoding="utf-8"?>
<zone>
  <short>Public</short>
  <port port="64000" protocol="udp"/>
  <port port="64000" protocol="tcp"/>
  <interface name="m-dcos"/>
  <interface name="m-dcos6"/>
</zone>
`;

describe("a firewalld entry", () => {
  const link = (name: string) => buildLinkEntry("public", name);
  const port = buildServiceEntry("public", { port: 64_000, protocol: "udp" });
  const dns = buildServiceEntry("dcos-net", { address: "fd01:d::c633:6401", port: 53, protocol: "tcp" });
  const pool = buildServiceEntry("dcos-net", { address: "11.0.0.0/8" });

  it("is removed from a zone file without the other interfaces and ports", () => {
    expect(withoutEntry(ZONE, link("m-dcos"))).to.equal(ZONE.replace('  <interface name="m-dcos"/>\n', ""));
    expect(withoutEntry(ZONE, port)).to.equal(ZONE.replace('  <port port="64000" protocol="udp"/>\n', ""));
    expect(withoutEntry(ZONE, link("eth0"))).to.equal(ZONE);
  });

  it("is a rich rule if the service has an address", () => {
    expect([...dns.values, ...pool.values]).to.deep.equal([
      'rule family="ipv6" destination address="fd01:d::c633:6401" port port="53" protocol="tcp" accept',
      'rule family="ipv4" destination address="11.0.0.0/8" accept',
    ]);
  });

  it("is recovered from its marker, which is a valid file name", () => {
    for (const entry of [link("d-*"), port, dns, pool]) {
      expect(entry.marker).not.to.include("/");
      expect(parseMarker(entry.marker)).to.deep.equal(entry);
    }
    expect([link("d-*").marker, port.marker]).to.deep.equal(["link:public:d-+", "port:public:64000:udp"]);
  });
});
