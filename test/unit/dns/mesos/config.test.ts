import { expect } from "chai";
import { getListenEndpoints, readMesosDnsConfig } from "../../../../dns/mesos/config.ts";
import { formatIp } from "../../../../lib/address.ts";

const MASTERS = { masters: ["10.0.0.5:5050"] };
const read = (settings: object) => readMesosDnsConfig(JSON.stringify({ ...MASTERS, ...settings }), "config.json", 1);
const refused = (content: string | Uint8Array) => {
  try {
    readMesosDnsConfig(content, "config.json", 1);
  } catch (error) {
    return String(error);
  }
  throw new Error("it was accepted");
};

describe("a Mesos-DNS configuration file", () => {
  it("may contain invalid resolvers if forwarding is disabled", () => {
    const unused = {
      externalOn: false,
      resolvers: ["", "dns.example", ""],
      zoneResolvers: { "a.b": [], mesos: ["x"] },
    };
    expect(read(unused).ExternalOn).to.equal(false);
    expect(() => read({ ...unused, externalOn: true })).to.throw('resolver "dns.example" is not an IP address');
  });

  for (const [listener, wanted] of [
    ["::", ["0.0.0.0", "::"]],
    ["", ["0.0.0.0", "::"]],
    ["0.0.0.0", ["0.0.0.0"]],
    ["fd00::1", ["fd00::1"]],
  ] as const) {
    it(`binds ${wanted.join(" and ")} for listener ${JSON.stringify(listener)}`, () => {
      const endpoints = getListenEndpoints(read({ listener, port: 5353 }));
      expect(endpoints.map(({ ip, port }) => [formatIp(ip), port])).to.deep.equal(wanted.map((ip) => [ip, 5353]));
    });
  }

  it("is rejected with the location of each error, regardless of key case", () => {
    const output = refused('{\n "MASTERS": ["10.0.0.5:5050"],\n "Port": "53",\n "ttl": -1\n}');
    expect(output)
      .to.include('line 3, column 2: Port has the invalid value "53"')
      .and.include("line 4, column 2: TTL has the invalid value -1");
    expect(refused('{\n "masters": ["10.0.0.5:5050"], // ours\n}')).to.include(
      "line 2, column 32: JSON does not allow comments",
    );
  });

  it("may use Windows text encoding", () => {
    const text = `\uFEFF${JSON.stringify(MASTERS)}`;
    const bytes = new Uint8Array(Uint16Array.from([...text].map((unit) => unit.charCodeAt(0))).buffer);
    expect(readMesosDnsConfig(bytes, "config.json", 1).Masters).to.deep.equal(MASTERS.masters);
  });
});
