import { expect } from "chai";
import { createRedactor } from "../../../../cli/report/redact.ts";
import { parsePrefix } from "../../../../lib/address.ts";

describe("report redaction", () => {
  const redact = createRedactor({ names: ["web7", "web7.corp.example"], ranges: [parsePrefix("9.0.0.0/8")] });

  it("removes secrets from files and logs, but keeps the paths of secret files", () => {
    for (const [text, clean] of [
      ['{"principal_secret": "abc"}', '{"principal_secret": "(removed)"}'],
      ["token=abc def", "token=(removed) def"],
      ["Authorization: Bearer abc.def next", "Authorization: (removed) next"],
      ['{"said":"{\\"token\\":\\"a b\\"}"}', '{"said":"{\\"token\\":(removed)}"}'],
      [
        String.raw`{"said":"{\"password\":\"a\\\"b\",\"x\":1}"}`,
        String.raw`{"said":"{\"password\":(removed),\"x\":1}"}`,
      ],
      ["mesos_password: 'a b'", 'mesos_password: "(removed)"'],
      ["zk://admin:pw@10.0.0.1:2181/x", "zk://admin:***@10.0.0.1:2181/x"],
      ["cluster_secret_file  /etc/secret", "cluster_secret_file  /etc/secret"],
      ['"cluster_secret_file": "/etc/secret"', '"cluster_secret_file": "/etc/secret"'],
      ["a\n-----BEGIN PRIVATE KEY-----\nx\n-----END PRIVATE KEY-----\nb", "a\n(removed)\nb"],
    ] as const)
      expect(redact(text)).to.equal(clean);
  });

  it("replaces public addresses and hostnames with consistent placeholders", () => {
    expect(redact("web7.corp.example 8.8.8.8, web7-46c5 8.8.4.4 8.8.8.8:53")).to.equal(
      "node-2 public-address-1, node-1-46c5 public-address-2 public-address-1:53",
    );
    expect(redact("2a00:1450:4001::1 fd01:b::2")).to.equal("public-address-3 fd01:b::2");
  });

  it("keeps hosts distinct in any order, even if names resemble aliases, addresses or each other", () => {
    const pool = ["node-1", "node-2", "node", "1", "8", "2a00", "address", "web", "web-1", "10.0.0.1.corp.example"];
    for (const first of pool) {
      for (const second of pool.filter((name) => name !== first)) {
        const text = `${first} ${second} ${first} 8.8.8.8 2a00::A`;
        expect(createRedactor({ names: [first, second], ranges: [] })(text), text).to.equal(
          "node-1 node-2 node-1 public-address-1 public-address-2",
        );
      }
    }
  });

  it("keeps private addresses, cluster addresses and version numbers", () => {
    const text = "10.0.0.1 192.168.7.11/24 9.0.1.2 198.51.100.1 6.1.0.12-amd64 1.2.3.4.5";
    expect(redact(text)).to.equal(text);
  });
});
