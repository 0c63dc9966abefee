import { expect } from "chai";
import { belongsInBackup } from "../../../../cluster/backup/create.ts";
import { exchange, serveExchanges } from "../../../../cluster/definition/exchange.ts";
import { policyKind } from "../../../../cluster/definition/kinds/policy.ts";
import { RpcDispatcher } from "../../../../cluster/rpc/dispatcher.ts";
import { type PolicyChange, PolicyStore } from "../../../../policy/agent/policy-store.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import type { Policy } from "../../../../policy/model.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { pick, seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

function policy(name: string, port = 80): Policy {
  return parsePolicy({
    name,
    tasks: { name },
    ingress: [{ from: [{ name: `${name}-client` }], ports: `tcp/${port}` }],
  });
}

function node(id: string, now = 1000) {
  const definition = memoryDefinition(id, { clock: { ...fakeClock(), now: () => now } });
  const store = new PolicyStore(definition);
  const write = (change: PolicyChange): void => {
    store.write(change);
    definition.changes.record("policy", [...change.put.map(({ name }) => name), ...change.remove]);
  };
  return {
    definition,
    store,
    write,
    put: (...put: Policy[]) => write({ put, remove: [] }),
    remove: (...remove: string[]) => write({ put: [], remove }),
    policies: () => store.current().policies,
  };
}

describe("the policy store", () => {
  it("shows only complete changes, whichever records a peer sends and wherever an exchange fails", async () => {
    const random = seededRandom(SEED);
    const [writer, ...readers] = [node("a"), node("b"), node("c"), node("d")];
    const nodes = [writer, ...readers];
    const revisions = new Set([""]);
    const rpcs: RpcDispatcher[] = nodes.map(({ definition }) => {
      const rpc = new RpcDispatcher(definition.self, async (peer, { name }, request) => {
        for (const { store } of nodes) expect(revisions).to.include(store.current().revision);
        if (random() < 0.3) throw new Error("partitioned");
        return rpcs[nodes.findIndex((each) => each.definition.self === peer)]?.dispatch(name, request, definition.self);
      });
      serveExchanges(definition, rpc);
      return rpc;
    });
    // A change spans several pages of records.
    const names = Array.from({ length: 700 }, (_, index) => `p${index}`);
    for (let step = 1; step <= 6; step++) {
      const put = names.filter(() => random() < 0.8);
      const remove = names.filter((name) => !put.includes(name) && random() < 0.5);
      writer.write({ put: put.map((name) => policy(name, step)), remove });
      revisions.add(writer.store.current().revision);
      for (const [index, { definition }] of nodes.entries()) {
        const recent = definition.storage.records.entries().flatMap(({ id }) => (random() < 0.002 ? id : []));
        const request = { peer: pick(random, nodes).definition.self, recent, flush: false };
        await exchange(definition, rpcs[index] as RpcDispatcher, request).catch((error: unknown) =>
          expect(String(error)).to.include("partitioned"),
        );
        for (const { store } of nodes) expect(revisions).to.include(store.current().revision);
      }
    }
  });

  it("stores nothing of a change that fails halfway", async () => {
    const { definition, store } = node("a");
    const change = definition.changes.open({ tried: "apply", force: false }).store("policy", () => {
      store.write({ put: [policy("db")], remove: [] });
      throw new Error("full");
    });
    expect([await change.catch(String), definition.records()]).to.deep.equal(["Error: full", []]);
  });

  it("keeps the changes of both sides of a partition", () => {
    const [a, b] = [node("a", 1000), node("b", 2000)];
    a.put(policy("both"), policy("removed"));
    b.definition.merge(a.definition.records());
    a.put(policy("left"), policy("both", 1));
    b.write({ put: [policy("right"), policy("both", 2)], remove: ["removed"] });
    a.definition.merge(b.definition.records());
    b.definition.merge(a.definition.records());
    expect(a.policies()).to.deep.equal([policy("both", 2), policy("left"), policy("right")]);
    expect(b.store.current()).to.deep.equal(a.store.current());
  });

  it("lets a later change win even if the writer's clock is behind", () => {
    const [a, b] = [node("a", 9000), node("b", 5)];
    a.put(policy("db"));
    b.definition.merge(a.definition.records());
    b.remove("db");
    expect(b.store.current()).to.deep.equal({ revision: "", policies: [] });
  });

  it("does not bring a removed policy back from a backup", () => {
    const [a, rebuilt] = [node("a"), node("new")];
    a.put(policy("db"), policy("web"));
    const backup = a.definition.records().filter(belongsInBackup);
    a.remove("db");
    for (const each of [a, rebuilt]) each.definition.merge(backup);
    expect([a.store.names(), rebuilt.store.names()]).to.deep.equal([["web"], ["db", "web"]]);
  });

  it("has one record for each policy, whichever nodes have changed it", () => {
    const nodes = Array.from({ length: 12 }, (_, index) => node(`n${index}`));
    for (const [index, writer] of [...nodes, ...nodes].entries()) {
      writer.put(policy(`p${index}`), policy("shared", index + 1));
      for (const other of nodes) other.definition.merge(writer.definition.records());
    }
    expect(nodes[0]?.definition.records()).to.have.length(25);
    expect(nodes[0]?.policies()).to.have.length(25);
  });

  it("holds 2,000 policies, keeps unchanged ones identical, and rejects more without a change", () => {
    const a = node("a");
    a.put(...Array.from({ length: 2000 }, (_, index) => policy(`service-${index}`, index + 1)));
    const [first] = a.policies();
    a.put(policy("service-7", 1));
    const before = a.store.current();
    expect(before.policies[0]).to.equal(first);
    expect(() => a.put(policy("one-more"))).to.throw("the limit is 2000");
    expect(a.store.current()).to.equal(before);
  });

  it("keeps tasks closed if a stored policy has a rule that this release cannot read", () => {
    const a = node("a");
    const document = {
      name: "db",
      tasks: {},
      ingress: [{ from: [{ hostname: "x" }] }, { ports: ["tcp/80"] }],
      later: 1,
    };
    a.definition.put(policyKind, "db", JSON.stringify(document));
    expect(a.policies()).to.deep.equal([parsePolicy({ name: "db", tasks: {}, ingress: [{ ports: "tcp/80" }] })]);
    expect(a.store.problems().join()).to.include("cannot read policy db");
    a.remove("db");
    expect([a.policies(), a.store.problems()]).to.deep.equal([[], []]);
  });

  it("keeps the previous policies if a record becomes unreadable", () => {
    for (const value of [{ document: "{}" }, "x".repeat(100_000)]) {
      const [a, b] = [node("a"), node("b")];
      a.put(policy("db"));
      b.definition.merge(a.definition.records());
      expect(b.policies()).to.have.length(1);
      const changes = [{ author: "a", at: 5000, seen: { a: 2 } }];
      b.definition.merge([{ kind: policyKind.name, key: "db", rank: [], version: 5000, author: "a", value, changes }]);
      expect(b.policies()).to.deep.equal([policy("db")]);
      expect(b.store.problems().join()).to.include("policy db");
    }
  });
});
