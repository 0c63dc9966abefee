import { expect } from "chai";
import * as fc from "fast-check";
import { parse } from "yaml";
import { parsePrefix } from "../../../../lib/address.ts";
import { type Denial, decideDenial, type Party } from "../../../../policy/denials/denial.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import { formatPolicy, toDocument } from "../../../../policy/format.ts";
import type { Policy } from "../../../../policy/model.ts";
import { suggestPolicies } from "../../../../policy/suggest/suggest.ts";
import { runTests } from "../../../../policy/tests.ts";
import { denial, party } from "../../../support/policy/denials.ts";
import { SEED } from "../../../support/seed.ts";

const topology = {
  networks: [{ name: "dcos", prefix: parsePrefix("9.0.0.0/8") }],
  nodeAddresses: { client: ["44.128.0.1"], server: ["10.0.0.1"] },
  dns: [],
};
const AUDIT = { name: "audit", mode: "audit", tasks: { framework: "shop" }, ingress: [] };
const NODE: Party = { kind: "node", node: "n1", name: "one" };

function finish<T>(steps: Generator<void, T>): T {
  for (let step = steps.next(); ; step = steps.next()) if (step.done) return step.value;
}

/** Also applies the result as `policy apply` does: parses the printed documents and runs all tests. */
function suggest(denials: readonly Denial[], stored: readonly object[] = [AUDIT], enforce = false) {
  const policies = stored.map(parsePolicy);
  const result = finish(suggestPolicies({ policies, denials, enforce, topology }));
  const printed = result.policies.map((policy) => parsePolicy(parse(formatPolicy(policy).join("\n"))));
  const applied: Policy[] = [...new Map([...policies, ...printed].map((policy) => [policy.name, policy])).values()];
  expect(finish(runTests(applied, topology)).filter(({ failure }) => failure)).to.deep.equal(result.failedTests);
  return { documents: printed.map(toDocument), applied, reasons: result.omitted.map(({ reason }) => reason) };
}

function external(address: string): Partial<Denial> {
  return { client: { kind: "external", address }, clientAddress: address };
}

describe("policy suggestions", () => {
  it("has one policy per service, with shared rules and tests", () => {
    const clients = [party("web"), party("backup", { framework: "ops" })];
    const { documents } = suggest([
      ...clients.map((client) => denial({ client })),
      denial({ client: NODE, port: 9187 }),
    ]);
    const unlisted = { framework: "unlisted" };
    const [backup, web] = [
      { framework: "ops", name: "backup" },
      { framework: "shop", name: "web" },
    ];
    expect(documents).to.deep.equal([
      {
        name: "shop-db",
        mode: "audit",
        tasks: { framework: "shop", name: "db" },
        ingress: [
          { from: [backup, web], ports: ["tcp/5432"] },
          { from: ["nodes"], ports: ["tcp/9187"] },
        ],
        tests: [
          { from: backup, port: "tcp/5432", expect: "allowed" },
          { from: web, port: "tcp/5432", expect: "allowed" },
          { from: unlisted, port: "tcp/5432", expect: "refused" },
          { from: "nodes", port: "tcp/9187", expect: "allowed" },
          { from: unlisted, port: "tcp/9187", expect: "refused" },
        ],
      },
    ]);
  });

  it("selects replicas by their Compose service or a conventional label, not by their names", () => {
    const compose = { "com.docker.compose.project": "shop", "com.docker.compose.service": "web" };
    const clients = [
      ...[1, 2].map((n) => party(`shop-web-${n}`, { kind: "container", framework: "docker", labels: compose })),
      ...[0, 1].map((n) =>
        party(`kafka-${n}-broker`, { framework: "kafka", labels: { task_type: "kafka", index: `${n}` } }),
      ),
    ];
    expect(suggest(clients.map((client) => denial({ client }))).documents[0]?.["ingress"]).to.deep.equal([
      {
        from: [
          { framework: "docker", labels: compose },
          { framework: "kafka", labels: { task_type: "kafka" } },
        ],
        ports: ["tcp/5432"],
      },
    ]);
  });

  it("selects by service, unless a node cannot read that key or the name is a wildcard", () => {
    const named = (name: string, service = name) => party(name, { service, serviceGroup: "shop" });
    const clients = [named("shop-web-1", "web"), named("shop-web-2", "web"), named("*")];
    const denials = clients.map((client) => denial({ client, server: named("db") }));
    const stored = [{ ...AUDIT, tasks: { service: "*.shop" } }];
    const { documents, applied } = suggest(denials, stored);
    expect(documents).to.have.length(1);
    expect(documents[0]).to.deep.include({
      name: "shop-db",
      tasks: { service: "db.shop" },
      ingress: [{ from: [{ framework: "shop", name: "*" }, { service: "web.shop" }], ports: ["tcp/5432"] }],
    });
    expect(denials.map((each) => decideDenial(applied, each).outcome)).to.deep.equal(["allowed", "allowed", "allowed"]);
  });

  it("never selects tasks that were not audited", () => {
    const staging = { ...AUDIT, tasks: { labels: { stage: "test" } } };
    const { documents } = suggest([denial({ server: party("db", { labels: { stage: "test" } }) })], [staging]);
    expect(documents[0]?.["tasks"]).to.deep.equal({ framework: "shop", name: "db", labels: { stage: "test" } });
  });

  it("extends its earlier suggestion, and suggests nothing once the traffic is allowed", () => {
    const first = suggest([denial()]).applied.map(toDocument);
    expect(suggest([denial()], first).documents).to.deep.equal([]);
    const [extended, ...others] = suggest([denial(), denial({ port: 5433 })], first).documents;
    expect([extended?.name, others]).to.deep.equal(["shop-db", []]);
    expect(extended?.["ingress"]).to.have.length(2);
  });

  it("does not replace an unrelated policy that has the same name", () => {
    const other = { name: "shop-db", tasks: { framework: "other" }, ingress: [] };
    expect(suggest([denial()], [AUDIT, other]).documents.map(({ name }) => name)).to.deep.equal(["shop-db-2"]);
  });

  it("joins adjacent ports, and names a port that is allocated per task", () => {
    const declared = { name: "admin", isDynamic: true };
    const denials = [...[80, 81, 82, 443].map((port) => denial({ port })), denial({ port: 31_007, declared })];
    const ports = ["tcp/80-82", "tcp/443", "tcp/admin"];
    expect(suggest(denials).documents[0]).to.have.deep.nested.property("ingress[0].ports", ports);
  });

  it("opens a published port to future visitors, however many the audit has seen", () => {
    const declared = { isDynamic: false, isPublished: true };
    for (const length of [1, 65]) {
      const visits = Array.from({ length }, (_, n) => denial({ ...external(`192.0.2.${n}`), port: 80, declared }));
      const { documents, reasons } = suggest([...visits, denial({ ...external("192.0.2.1"), port: 22 })]);
      expect(reasons).to.deep.equal([]);
      expect(documents[0]).to.have.deep.property("ingress", [
        { ports: ["tcp/80"] },
        { from: [{ addresses: "192.0.2.1/32" }], ports: ["tcp/22"] },
      ]);
    }
  });

  it("allows a high port that is declared or used repeatedly", () => {
    const denials = [denial({ port: 50_051, count: 9 }), denial({ port: 40_000, declared: { isDynamic: false } })];
    expect(suggest(denials).reasons).to.deep.equal([]);
  });

  const omissions: Record<string, [readonly Denial[], string]> = {
    "a client port": [[denial({ port: 41_234 })], "ephemeral"],
    "negotiated ports": [[1, 2, 3, 4, 5].map((n) => denial({ port: 40_000 + n, count: 9 })), "ephemeral"],
    ICMP: [[denial({ protocol: "icmp", port: 0 })], "without ports"],
    "an unknown container": [[denial({ client: { kind: "unknown", address: "9.0.1.2" } })], "no known container"],
    "a generated name": [[denial({ client: party("0123456789ab", { kind: "attachment" }) })], "generated name"],
    "a name with a trailing space": [[denial({ client: party("web ") })], "cannot express"],
    "many external clients": [Array.from({ length: 65 }, (_, n) => denial(external(`192.0.2.${n}`))), "external"],
  };
  for (const [title, [denials, reason]] of Object.entries(omissions))
    it(`reports ${title} instead of allowing it`, () => {
      const { documents, reasons } = suggest(denials);
      expect(documents).to.deep.equal([]);
      expect(reasons.filter((each) => each.includes(reason))).to.have.length(denials.length);
    });

  it("does not allow traffic that a test forbids, or traffic that was refused", () => {
    const tests = [{ from: { name: "web" }, port: "tcp/5432", expect: "refused" }];
    const { documents, reasons } = suggest([denial(), denial({ outcome: "refused", port: 22 })], [{ ...AUDIT, tests }]);
    expect([documents, reasons]).to.deep.equal([[], ["a test of policy audit expects a refusal"]]);
  });

  it("splits a service's rules that exceed the size of one policy", () => {
    const denials = Array.from({ length: 300 }, (_, n) => denial({ client: party(`client${n}`), port: 1000 + n }));
    const { applied, documents } = suggest(denials, [AUDIT], true);
    expect(documents.length).to.be.above(2);
    expect(denials.filter((each) => decideDenial(applied, each).outcome !== "allowed")).to.deep.equal([]);
  });

  it("allows exactly the observed traffic once it is enforced", async () => {
    const services = ["web", "db", "cache"].map((name) => party(name));
    const outside = [party("web", { framework: "blog" }), NODE, { kind: "external", address: "192.0.2.7" } as const];
    const addressOf = (end: Party): string =>
      end.kind === "external" ? end.address : end.kind === "node" ? "10.0.0.1" : "9.0.1.2";
    const universe = services.flatMap((own) =>
      [...services, ...outside].flatMap((peer) =>
        [
          ["tcp", 80],
          ["tcp", 81],
          ["tcp", 82],
          ["udp", 80],
        ].flatMap(([protocol, port]) => {
          const common = { protocol: String(protocol), port: Number(port) };
          return [
            denial({ ...common, client: peer, clientAddress: addressOf(peer), server: own }),
            denial({ ...common, direction: "egress", client: own, server: peer, serverAddress: addressOf(peer) }),
          ];
        }),
      ),
    );
    const property = fc.property(fc.shuffledSubarray(universe), (observed) => {
      const { applied } = suggest(observed, [{ ...AUDIT, egress: [] }], true);
      const outcomes = universe.map((traffic) => decideDenial(applied, traffic).outcome);
      expect(outcomes).to.deep.equal(universe.map((traffic) => (observed.includes(traffic) ? "allowed" : "refused")));
    });
    await fc.assert(property, { seed: SEED, numRuns: 30 });
  });
});
