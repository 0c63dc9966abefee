import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { EXAMPLE_POLICY } from "../../../../policy/cli/example.ts";
import { readPolicyFiles } from "../../../../policy/cli/files.ts";
import { formatPolicy, toDocument } from "../../../../policy/format.ts";
import type { Policy } from "../../../../policy/model.ts";
import { loadPolicyCases } from "../../../support/policy/policy-cases.ts";

const HEAD = "name: db\ntasks: {}\n";
const SAMPLE = `name: db
description: "Says: \\"no\\" # é"
tasks:
  labels:
    version: 1.10
    on: on
    zip: 007
    stable: true
    empty: ""
    __proto__: { not: ["null", 0x1F] }
ingress:
  - from: [{ addresses: [10.0.0.0/8, "fd00:0::/16"], except: 10.9.0.1 }, nodes, { group: a }]
    ports: [TCP/80, udp/1-65535, sctp, tcp/http-2]
egress: []
tests:
  - { from: "fd00::1", port: icmp, expect: refused }
`;

describe("reading policy files", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "policy-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function read(content: string | Uint8Array): Policy[] {
    writeFileSync(join(directory, "p.yaml"), content);
    return [...readPolicyFiles([join(directory, "p.yaml")], () => {}).values()].map(({ policy }) => policy);
  }

  it("reads the example, which admits one client on one port", () => {
    expect(read(EXAMPLE_POLICY).map(toDocument)).to.deep.equal([
      {
        name: "shop-db",
        mode: "enforce",
        tasks: { service: "db.shop" },
        ingress: [{ from: [{ service: "web.shop" }], ports: ["tcp/5432"] }],
        tests: [{ from: { service: "cron.shop" }, port: "tcp/5432", expect: "refused" }],
      },
    ]);
  });

  it("points to the example if a document is missing or empty", () => {
    const missing = (path: string) => () => readPolicyFiles([path], () => {});
    for (const attempt of [missing(directory), missing(join(directory, "none.yaml")), () => read("# none\n")])
      expect(attempt).to.throw().with.property("remedy").that.includes("dcos-net policy example");
  });

  it("keeps scalars as they are written", () => {
    const labels = Object.entries(read(SAMPLE)[0]?.tasks.labels ?? {}).map(([key, { values }]) => `${key}=${values}`);
    expect(labels).to.deep.equal(["__proto__=0x1F,null", "empty=", "on=on", "stable=true", "version=1.10", "zip=007"]);
    const [json] = read('{"name": "a", "tasks": {"labels": {"version": 1.10}}, "egress": []}');
    expect(json?.tasks.labels?.["version"]?.values).to.deep.equal(["1.10"]);
  });

  it("reads its own YAML and JSON output unchanged", () => {
    const policies = [...read(SAMPLE), ...loadPolicyCases().flatMap(({ steps }) => steps[0]?.policies ?? [])];
    for (const policy of policies) {
      expect(read(formatPolicy(policy).join("\n"))).to.deep.equal([policy]);
      expect(read(JSON.stringify([toDocument(policy)], null, "\t"))).to.deep.equal([policy]);
    }
  });

  for (const [variant, content] of Object.entries({
    "CRLF and a byte order mark": `\ufeff${SAMPLE.replaceAll("\n", "\r\n")}`,
    "UTF-16": Buffer.from(`\ufeff${SAMPLE}`, "utf16le"),
    "tab indentation": SAMPLE.replace(/^(?: {2})+/gm, (spaces) => "\t".repeat(spaces.length / 2)),
    "empty documents and comments": `# header\n---\n${SAMPLE}---\n# nothing\n---\n`,
  })) {
    it(`accepts ${variant}`, () => expect(read(content)).to.deep.equal(read(SAMPLE)));
  }

  it("resolves anchors and merge keys", () => {
    const [policy] = read("name: a\ntasks: &shop { framework: shop }\ningress:\n  - from: [{ <<: *shop, name: web }]");
    const peers = [{ framework: "shop", name: "web" }];
    expect(policy && toDocument(policy)["ingress"]).to.deep.equal([{ from: peers }]);
  });

  for (const [text, line, cause] of [
    [`${HEAD}in: []`, 3, 'is "ingress"'],
    [`${HEAD}out: []`, 3, 'is "egress"'],
    [`${HEAD}ingres: []`, 3, 'did you mean "ingress"'],
    [`${HEAD}ingress:`, 3, 'write "ingress: []"'],
    [`${HEAD}ingress: {}`, 3, "expected a list"],
    [`${HEAD}ingress:\n  -`, 4, "found no value"],
    [`${HEAD}ingress:\n  - from: []`, 4, "remove the key to allow every peer"],
    [`${HEAD}ingress:\n  - from:\n    ports: tcp`, 4, "remove the key to allow every peer"],
    [`${HEAD}ingress:\n  - ports: []`, 4, "remove the key to allow every port"],
    [`${HEAD}ingress:\n  - to: nodes`, 4, 'under "from"'],
    [`${HEAD}ingress:\n  - ports:\n    - tcp/80\n    - 443`, 6, "tcp/443"],
    [`${HEAD}ingress:\n  - ports: 53/udp`, 4, "udp/53"],
    [`${HEAD}ingress:\n  - ports: tcp/0`, 4, "not within"],
    [`${HEAD}ingress:\n  - ports: tcp/90-80`, 4, "ends before"],
    [`${HEAD}ingress:\n  - ports: tcp/80,443`, 4, "is not a port"],
    [`${HEAD}egress:\n  - to: [10.0.0.0/8]`, 4, "write { addresses: 10.0.0.0/8 }"],
    [`${HEAD}egress:\n  - to: [{ addresses: 10.1.2.3/8 }]`, 4, "host bits"],
    [`${HEAD}egress:\n  - to: [{ addresses: example.org }]`, 4, "DNS names"],
    [`${HEAD}egress:\n  - to: [{ addresses: 10.0.0.0/8, except: 11.0.0.0/16 }]`, 4, "not a smaller part"],
    [`${HEAD}egress:\n  - to: [{ addresses: 10.0.0.0/8, name: a }]`, 4, "two list entries"],
    [`${HEAD}egress:\n  - to: [{ labels: { role:web } }]`, 4, "KEY: VALUE"],
    [`${HEAD}egress:\n  - to: [{ labels: { HAPROXY_GROUP: { not: a } } }]`, 4, "not replicated"],
    [`${HEAD}egress:\n  - to: [{ name: {} }]`, 4, "no value"],
    [`${HEAD}egress:\n  - to: [{ name: “web” }]`, 4, "typographic"],
    [`${HEAD}egress:\n  - to:\n    - name: !web`, 5, "tag"],
    [`${HEAD}egress: []\negress: [{}]`, 4, "unique"],
    [`${HEAD}egress: []\nmode: on`, 4, "enforce or audit"],
    [`${HEAD}egress: []\ntests:\n  - { port: tcp/80, expect: refused }`, 5, 'needs "from"'],
    [`${HEAD}egress: []\ntests:\n  - { to: nodes, port: tcp, expect: refused }`, 5, "single port"],
    [`${HEAD}egress: []\n---\n${HEAD}egress: []`, 5, "already defined"],
    [`${HEAD}egress: []\n---\nname: b\negress: []`, 5, '"tasks" is missing'],
    [HEAD, 1, "no effect"],
    ["name: Shop DB", 1, "not a valid name"],
    ["apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nspec: {}", 1, "Kubernetes"],
    ['{\n  "name": "db"\n  "tasks": {}\n}', 2, "missing comma"],
    ['// shop\n{"name": "db"}', 1, "does not allow comments"],
    ["# nothing\n", 1, "no policy"],
    [`${HEAD}egress: [${"{},".repeat(257)}]`, 3, "more than 256"],
    [`${HEAD}egress: &a [*a]`, 3, "a value that contains it"],
    [`${HEAD}egress: ${"[".repeat(20_000)}`, 3, ""],
  ] as const) {
    it(`reports the line and cause for ${JSON.stringify(text.replace(HEAD, "").slice(0, 70))}`, () => {
      expect(() => read(text))
        .to.throw(`p.yaml, line ${line}, `)
        .with.property("message")
        .that.includes(cause);
    });
  }

  it("reads a directory, names the entries that it skips, and reports every invalid file", () => {
    const files = {
      "a.yml": `${HEAD}egress: []`,
      "b.JSON": '{"name": "b", "tasks": {}, "egress": []}',
      ".c.yaml": "[",
    };
    for (const [name, text] of Object.entries({ ...files, "d.yaml.txt": "" }))
      writeFileSync(join(directory, name), text);
    mkdirSync(join(directory, "more"));
    const notes: string[] = [];
    expect([...readPolicyFiles([directory], (note) => notes.push(note)).keys()]).to.deep.equal(["db", "b"]);
    expect(notes.join("\n")).to.match(/^skipped .*d\.yaml\.txt.*\nskipped .*more.*$/);
    expect(() => readPolicyFiles([join(directory, "more")], () => {})).to.throw("has no .yaml");
    for (const name of ["x.yaml", "y.yaml"]) writeFileSync(join(directory, name), HEAD);
    expect(() => readPolicyFiles([directory], () => {})).to.throw(/2 errors\n.*x\.yaml.*\n.*y\.yaml/);
  });
});
