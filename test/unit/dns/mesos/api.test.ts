import { expect } from "chai";
import { MesosDnsApi } from "../../../../dns/mesos/api.ts";
import { readMesosDnsConfig } from "../../../../dns/mesos/config.ts";
import type { MesosRecord } from "../../../../dns/mesos/records.ts";

const RECORDS: readonly MesosRecord[] = [
  { name: "nginx.marathon.mesos.", rtype: "A", host: "10.3.0.3" },
  { name: "nginx.marathon.mesos.", rtype: "AAAA", host: "fd01::3" },
  { name: "_nginx._tcp.marathon.mesos.", rtype: "SRV", host: "nginx.marathon.mesos.:31364" },
];

function request(path: string, { method = "GET", accept = "", config = "" } = {}) {
  const text = `{"masters":["10.0.0.1:5050"],"mesosCredentials":{"principal":"p","secret":"hidden"}${config}}`;
  const tasks = [{ framework: "marathon", name: "nginx", id: "nginx.1", records: RECORDS.slice(0, 1) }];
  const generated = { records: RECORDS, tasks };
  const state = { config: readMesosDnsConfig(text, "config.json", 7), generated, serial: 7, version: "1" };
  const { status, body } = new MesosDnsApi(() => state).answer({ method, path, accept });
  return { status, value: status === 200 ? (JSON.parse(body) as unknown) : body };
}

describe("the Mesos-DNS HTTP API", () => {
  it("returns host addresses, ignoring case, trailing dots and wildcards", () => {
    const expected = ["10.3.0.3", "fd01::3"].map((ip) => ({ host: "nginx.marathon.mesos.", ip }));
    for (const name of ["nginx.marathon.mesos", "NGINX.marathon.mesos.", "nginx.*.marathon.mesos"])
      expect(request(`/v1/hosts/${name}`).value).to.deep.equal(expected);
  });

  it("returns service endpoints with string ports and the name as requested", () => {
    const service = "_Nginx._tcp.marathon.mesos.";
    expect(request(`/v1/services/${service}`).value).to.deep.equal(
      ["10.3.0.3", "fd01::3"].map((ip) => ({ service, host: "nginx.marathon.mesos.", ip, port: "31364" })),
    );
  });

  it("returns one blank element for an unknown name", () => {
    expect(request("/v1/hosts/no.mesos")).to.deep.equal({ status: 200, value: [{ host: "", ip: "" }] });
    expect(request("/v1/services/no.mesos").value).to.deep.equal([{ service: "", host: "", ip: "", port: "" }]);
  });

  it("shows its configuration without the secret", () => {
    const { value } = request("/v1/config");
    expect(value).to.deep.include({ Domain: "mesos", MesosCredentials: { Principal: "p", Secret: "" } });
    expect(Object.keys(value as object).length).to.equal(38);
  });

  it("enumerates by framework", () => {
    expect(request("/v1/enumerate").value).to.deep.equal({
      frameworks: [{ tasks: [{ name: "nginx", id: "nginx.1", records: RECORDS.slice(0, 1) }], name: "marathon" }],
    });
    expect(request("/v1/enumerate", { config: ',"EnumerationOn":false' }).status).to.equal(404);
  });

  it("rejects the same requests as the original implementation", () => {
    expect(request("/v1/nothing").status).to.equal(404);
    expect(request("/v1/version", { method: "POST" }).status).to.equal(405);
    expect(request("/v1/version", { accept: "text/html" }).status).to.equal(406);
    expect(request("/v1/hosts/a.mesos/ports").status).to.equal(501);
  });
});

describe("Mesos-DNS configuration parsing", () => {
  const problemsOf = (text: string): string => {
    try {
      readMesosDnsConfig(text, "config.json", 1);
      return "";
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  };

  it("ignores key case and unknown keys", () => {
    const config = readMesosDnsConfig('{"MASTERS":["a:1"],"ttl":9,"email":"x","soarname":"root@x"}', "c", 5);
    expect(config).to.deep.include({ TTL: 9, SOARname: "root.x.", SOASerial: 5, Domain: "mesos" });
  });

  for (const [text, problem] of [
    ["{}", "neither Zk nor Masters"],
    ['{"masters":["a:0"]}', "the entry a:0 in Masters is not <host>:<port>"],
    ['{"masters":["10.0.0.1:1","10.0.0.1:1"]}', "Masters contains a duplicate"],
    ['{"masters":["a:1"],"refreshSeconds":0}', "RefreshSeconds has the invalid value 0"],
    ['{"masters":["a:1"],"IPSources":["x"]}', "IPSources contains the unknown source x"],
    ['{"masters":["a:1"],"domain":"a..b"}', "Domain a..b is invalid"],
    ["[]", "not a JSON object"],
  ] as const) {
    it(`reports the error: ${problem}`, () => {
      expect(problemsOf(text)).to.include(problem);
    });
  }
});
