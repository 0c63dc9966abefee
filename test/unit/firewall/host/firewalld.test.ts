import { expect } from "chai";
import { withoutEntry } from "../../../../firewall/host/firewalld.ts";

const ZONE = `<?xml version="1.0" encoding="utf-8"?>
<zone>
  <short>Public</short>
  <port port="64000" protocol="udp"/>
  <port port="64000" protocol="tcp"/>
  <interface name="m-dcos"/>
  <interface name="m-dcos6"/>
</zone>
`;

describe("editing a firewalld zone file", () => {
  it("removes only the specified interface or port", () => {
    expect(withoutEntry(ZONE, "m-dcos")).to.equal(ZONE.replace('  <interface name="m-dcos"/>\n', ""));
    const port = { port: 64_000, protocol: "udp" } as const;
    expect(withoutEntry(ZONE, port)).to.equal(ZONE.replace('  <port port="64000" protocol="udp"/>\n', ""));
    expect(withoutEntry(ZONE, "eth0")).to.equal(ZONE);
  });
});
