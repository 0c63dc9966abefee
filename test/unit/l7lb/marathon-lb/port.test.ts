import { expect } from "chai";
import { type LabelProblem, readPort } from "../../../../l7lb/marathon-lb/port.ts";

function read(labels: Record<string, string>) {
  const problems: LabelProblem[] = [];
  const output = readPort(labels, 0, (problem) => problems.push(problem));
  return { reason: output, problems };
}

describe("readPort", () => {
  it("parses values as marathon-lb does", () => {
    const { reason: output, problems } = read({
      HAPROXY_GROUP: "external, internal",
      HAPROXY_0_VHOST: "Shop.Example.com, www.example.com  *.example.org",
      HAPROXY_0_PATH: "-i /Cart /checkout",
      HAPROXY_0_STICKY: "Yes",
      HAPROXY_0_USE_HSTS: "No",
      HAPROXY_0_MODE: "HTTP",
      HAPROXY_0_BALANCE: "url_param  user",
      HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "10.0.0.0/8 192.168.1.7",
    });
    expect(problems).to.deep.equal([]);
    expect(output).to.deep.include({
      groups: ["external", "internal"],
      hosts: ["shop.example.com", "www.example.com", "*.example.org"],
      paths: ["/cart", "/checkout"],
      ignoreCase: true,
      weight: 1,
      sticky: true,
      hsts: false,
      mode: "http",
      balance: "url_param user",
      allowed: ["10.0.0.0/8", "192.168.1.7"],
    });
  });

  const BAD: readonly (readonly [label: string, value: string, closes: boolean])[] = [
    ["VHOST", "shop example/", false],
    ["VHOST", "a'b.example", false],
    ["PORT", "http", false],
    ["PORT", "70000", false],
    ["BALANCE", "Best Effort", false],
    ["BACKEND_WEIGHT", "1.5", false],
    ["MODE", "udp", false],
    ["PATH", "cart", true],
    ["AUTH", "realm:user", true],
    ["AUTH", "realm:user:plain text", true],
    ["BACKEND_NETWORK_ALLOWED_ACL", "10.0.0.0/33", true],
    ["BIND_OPTIONS", "process 1", true],
    ["SSL_CERT", "/etc/ssl/ ..", true],
    ["BIND_ADDR", "eth0", true],
    ["REDIRECT_TO_HTTPS", "1", true],
    ["TIMEOUT", "0", false],
    ["TIMEOUT", "25h", false],
    ["TIMEOUT", "5 minutes", false],
    ["ENABLED", "on", true],
    ["ENABLED", "", true],
    ["CLIENT_CERTIFICATE", "true ", true],
    ["CLIENT_CERTIFICATE", "on", true],
    ["CLIENT_CERTIFICATE", "", true],
    ["AUTH", "", true],
    ["BACKEND_NETWORK_ALLOWED_ACL", ",", true],
    ["PATH", "-i", true],
    ["SSL_CERT", ",", true],
  ];
  for (const [name, value, closes] of BAD) {
    it(`reports ${name}=${value} and still parses the other labels`, () => {
      const { reason: output, problems } = read({
        HAPROXY_GROUP: "external",
        HAPROXY_0_STICKY: "true",
        [`HAPROXY_0_${name}`]: value,
      });
      expect(problems.map((problem) => [problem.label, problem.closes])).to.deep.equal([[`HAPROXY_0_${name}`, closes]]);
      expect(problems[0]?.remedy).not.to.equal("");
      expect(output.sticky).to.equal(true);
    });
  }

  it("keeps passwords out of errors", () => {
    const { problems } = read({ HAPROXY_0_AUTH: "realm:user:open-sesame" });
    expect(JSON.stringify(problems)).not.to.contain("sesame");
  });
});
