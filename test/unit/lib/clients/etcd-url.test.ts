import { expect } from "chai";
import { redactPasswords } from "../../../../lib/clients/ensemble-url.ts";
import { parseEtcdUrl } from "../../../../lib/clients/etcd-url.ts";

describe("an etcd URL", () => {
  it("has hostnames or addresses of both families, with a default port", () => {
    expect(parseEtcdUrl("etcd://a.example,10.0.0.2:1,[fd00::3],[fd00::4]:2/x/y/\r\n")).to.deep.equal({
      servers: ["a.example:2379", "10.0.0.2:1", "[fd00::3]:2379", "[fd00::4]:2"],
      path: "/x/y",
      credentials: undefined,
      tls: undefined,
    });
  });

  it("has TLS files beside a password with delimiters, which is redacted without them", () => {
    const url = "etcd://net:a?b&c@d@h/x?ca=/ca.pem&cert=/c.pem&key=/k.pem";
    const tls = { caFile: "/ca.pem", certFile: "/c.pem", keyFile: "/k.pem" };
    expect(parseEtcdUrl(url)).to.deep.include({ credentials: "net:a?b&c@d", tls });
    expect(redactPasswords(url)).to.equal("etcd://net:***@h/x?ca=/ca.pem&cert=/c.pem&key=/k.pem");
    expect(parseEtcdUrl("etcd://net:a%2Fb%25@h/x").credentials).to.equal("net:a/b%");
    expect(parseEtcdUrl("etcd://h/x?ca=system").tls).to.deep.equal({});
  });

  it("is rejected if any part would have no effect, without revealing the password", () => {
    const cases = {
      "h/x?tls=on": "the only parameters",
      "h/x?": "the only parameters",
      "h/x?ca=ca.pem": "absolute path",
      "h/x?ca=/a&ca=/b": "repeated",
      "h/x?cert=/c&key=/k": "needs the parameter ca",
      "h/x?ca=/a&cert=/c": "go together",
      "h?ca=/a": "path is missing",
      "a/b@h/x": "%2F",
      "%@h/x": "%25",
      h: "path is missing",
      "[1]/x": "address is invalid",
      "https://h/x": "",
    };
    for (const [rest, reason] of Object.entries(cases)) {
      const parse = () => parseEtcdUrl(`etcd://net:hunter2@${rest}`);
      expect(parse, rest).to.throw(reason).with.property("message").that.does.not.include("hunter");
    }
  });
});
