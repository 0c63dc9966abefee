import { expect } from "chai";
import * as fc from "fast-check";
import { parsePolicy } from "../../../policy/document.ts";
import { evaluate } from "../../../policy/evaluate.ts";
import type { Connection, ConnectionEnd, Policy, Subject } from "../../../policy/model.ts";
import { loadPolicyCases } from "../../support/policy/policy-cases.ts";
import { SEED } from "../../support/seed.ts";

function task(name: string, fields: Partial<Subject> = {}, address = "9.0.1.2"): ConnectionEnd {
  const workload = { id: name, name, node: "n1", groups: [], labels: {}, addresses: [address], ports: [], ...fields };
  return { kind: "workload", workload, address };
}

const toConnectionEnd = (workload: Subject): ConnectionEnd => task("", workload, workload.addresses[0]);
const external = (address: string): ConnectionEnd => ({ kind: "external", address });
const node = (id: string): ConnectionEnd => ({ kind: "node", node: id, address: "192.168.7.1" });
const DB = task("db", { ports: [{ protocol: "tcp", name: "sql", container: 5432, host: 31_000 }] });
const WEB = task("web", { framework: "shop", groups: ["front", "eu"], labels: { role: "web" } });

function dbPolicy(fields: object, name = "db"): Policy {
  return parsePolicy({ name, tasks: { name: "db" }, ...fields });
}

function allows(rule: object, client: ConnectionEnd, protocol: Connection["protocol"] = "tcp", port = 80): boolean {
  return evaluate([dbPolicy({ ingress: [rule] })], { client, server: DB, protocol, port }).allowed;
}

describe("the policy evaluator", () => {
  const cases = loadPolicyCases();

  for (const { name, steps } of cases) {
    it(`agrees with Kubernetes: ${name}`, () => {
      for (const { policies, probes } of steps) {
        const actual = probes.map(
          (probe) =>
            evaluate(policies, {
              ...probe,
              client: toConnectionEnd(probe.client),
              server: toConnectionEnd(probe.server),
            }).allowed,
        );
        expect(actual).to.have.length.at.least(72);
        expect(actual).to.deep.equal(probes.map(({ allowed }) => allowed));
      }
    });
  }

  it("matches port ranges inclusively, per protocol, and ICMP only without ports", () => {
    const rule = { ports: ["sctp/100-200", "udp"] };
    expect([99, 100, 200, 201].map((port) => allows(rule, WEB, "sctp", port))).to.deep.equal([
      false,
      true,
      true,
      false,
    ]);
    expect([allows(rule, WEB, "tcp", 150), allows(rule, WEB, "udp", 65_535)]).to.deep.equal([false, true]);
    expect([allows(rule, WEB, "icmp", 0), allows({}, WEB, "icmp", 0)]).to.deep.equal([false, true]);
  });

  it("resolves a port name to the server's container port", () => {
    const rule = { ports: ["tcp/sql", "udp/sql"] };
    expect([5432, 31_000].map((port) => allows(rule, WEB, "tcp", port))).to.deep.equal([true, false]);
    expect(allows(rule, WEB, "udp", 5432)).to.equal(false);
  });

  it("matches prefixes within their address family, except for the exceptions", () => {
    const rule = { from: [{ addresses: ["0.0.0.0/0", "fd00::/16"], except: ["10.9.0.0/16", "fd00:1::/32"] }] };
    const addresses = ["10.8.255.255", "10.9.0.0", "fd00:2::1", "fd00:1::1", "fd01::1"];
    expect(addresses.map((each) => allows(rule, external(each)))).to.deep.equal([true, false, true, false, false]);
  });

  it("keeps tasks, nodes and external addresses apart", () => {
    const clients = [WEB, node("n2"), external("203.0.113.1")];
    expect(clients.map((client) => allows({ from: [{}] }, client))).to.deep.equal([true, false, false]);
    expect(clients.map((client) => allows({ from: ["nodes"] }, client))).to.deep.equal([false, true, false]);
    const negated = { from: [{ framework: { not: "x" } }] };
    expect(clients.map((client) => allows(negated, client))).to.deep.equal([true, false, false]);
  });

  it("matches any group, and negates absent values to true", () => {
    const from = (selector: object): boolean => allows({ from: [selector] }, WEB);
    expect([from({ group: ["eu", "us"] }), from({ group: "us" })]).to.deep.equal([true, false]);
    expect([from({ group: { not: "eu" } }), from({ group: { not: "us" } })]).to.deep.equal([false, true]);
    expect([from({ labels: { constructor: { not: "x" } } }), from({ network: "red" })]).to.deep.equal([true, false]);
  });

  it("exempts the own node only for ingress, and DNS only for egress to the DNS addresses", () => {
    const policies = [dbPolicy({ ingress: [], egress: [] })];
    const passes = (client: ConnectionEnd, server: ConnectionEnd, port: number): boolean =>
      evaluate(policies, { client, server, protocol: "udp", port }).allowed;
    expect([passes(node("n1"), DB, 80), passes(node("n2"), DB, 80), passes(DB, DB, 80)]).to.deep.equal([
      true,
      false,
      true,
    ]);
    expect(passes(DB, node("n1"), 80)).to.equal(false);
    const dns = external("198.51.100.1");
    expect([passes(DB, dns, 53), passes(DB, dns, 54), passes(DB, external("192.0.2.1"), 53)]).to.deep.equal([
      true,
      false,
      false,
    ]);
  });

  it("returns the deciding rule, or the policies that have none", () => {
    const policies = [
      dbPolicy({ ingress: [] }, "a"),
      dbPolicy({ ingress: [{ ports: "udp" }, { ports: "tcp/80" }] }, "b"),
    ];
    const ingress = (port: number) => evaluate(policies, { client: WEB, server: DB, protocol: "tcp", port }).ingress;
    expect(ingress(80)).to.deep.equal({ outcome: "allowed", policy: "b", rule: 1, mode: "enforce" });
    expect(ingress(81)).to.deep.equal({ outcome: "refused", policies: ["a", "b"] });
  });

  it("passes and marks a connection that only an audit policy would refuse", () => {
    const policies = [dbPolicy({ mode: "audit", ingress: [] })];
    const { allowed, ingress } = evaluate(policies, { client: WEB, server: DB, protocol: "tcp", port: 80 });
    expect([allowed, ingress]).to.deep.equal([true, { outcome: "audited", policies: ["db"] }]);
  });

  it("never lets an audit policy open or close anything", async () => {
    const steps = cases.flatMap((each) => each.steps);
    const subset = fc.subarray(
      steps.flatMap(({ policies }) => policies),
      { maxLength: 3 },
    );
    const probe = fc.constantFrom(...(steps[0]?.probes ?? []));
    const property = fc.property(subset, subset, probe, (enforced, others, { client, server, protocol, port }) => {
      const connection = { client: toConnectionEnd(client), server: toConnectionEnd(server), protocol, port };
      const audited = others.map((policy): Policy => ({ ...policy, mode: "audit" }));
      expect(evaluate([...audited, ...enforced], connection).allowed).to.equal(evaluate(enforced, connection).allowed);
    });
    await fc.assert(property, { seed: SEED, numRuns: 500 });
  });
});
