import { expect } from "chai";
import { poolKind } from "../../../../cluster/definition/kinds/pool.ts";
import type { PoolFact } from "../../../../facts/fact.ts";
import type { Log } from "../../../../lib/log.ts";
import { memoryDefinition, memoryPools } from "../../../support/cluster/definition.ts";
import { localFacts } from "../../../support/l7lb/source.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };

function definition(owner: string, at: number, document?: string): PoolFact {
  const body = { name: "web", at, ...(document !== undefined && { document }) };
  return { kind: "pool", key: "web", owner, version: 1, observedAt: 1, body };
}

function nodeWith(definitions: readonly PoolFact[]) {
  const facts = localFacts("self", SILENT);
  for (const fact of definitions) facts.view.apply([{ type: "put", fact }]);
  return { view: facts.view, pools: memoryPools(facts, () => 5) };
}

describe("conflicting pool definitions", () => {
  for (const [rule, winner, loser] of [
    ["the newer one wins on a lower node ID", definition("a", 20, "new"), definition("b", 10, "old")],
    ["the newer one wins on a higher node ID", definition("b", 20, "new"), definition("a", 10, "old")],
    ["a newer deletion wins", definition("b", 20), definition("a", 10, "old")],
    ["an older deletion loses", definition("b", 20, "new"), definition("a", 10)],
    ["the lower node ID breaks a tie", definition("a", 10, "one"), definition("b", 10, "two")],
  ] as const) {
    it(`${rule}, in either order of arrival and after its owner leaves`, async () => {
      for (const { view, pools } of [nodeWith([winner, loser]), nodeWith([loser, winner])]) {
        expect({ name: "web", ...pools.latest().get("web") }).to.deep.equal(winner.body);
        view.apply([winner, loser].map(({ owner }) => ({ type: "remove", owner, name: "pool/web" })));
        await Promise.resolve();
        expect({ name: "web", ...pools.latest().get("web") }).to.deep.equal(winner.body);
        expect(view.snapshot().pools.get("self/web")?.body).to.deep.equal(winner.body);
      }
    });
  }

  it("a local write wins even if the local clock is behind", async () => {
    const { pools } = nodeWith([definition("a", 1000, "old")]);
    for (const document of ["new", undefined, "again"]) {
      await pools.write("web", document);
      expect(pools.latest().get("web")?.document).to.equal(document);
    }
  });
});

describe("pool definitions and pool facts", () => {
  it("imports an update and a deletion that arrive as facts", async () => {
    const { view, pools } = nodeWith([]);
    await pools.write("web", "local");
    for (const fact of [definition("a", 10, "updated"), definition("b", 20)]) {
      view.apply([{ type: "put", fact }]);
      await Promise.resolve();
      expect({ name: "web", ...pools.latest().get("web") }).to.deep.equal(fact.body);
    }
  });

  it("publishes a stored pool, and publishes a deletion only when a node returns with the pool", async () => {
    const stored = memoryDefinition("self");
    stored.put(poolKind, "shop", { at: 20, document: "kept" });
    stored.put(poolKind, "web", { at: 20 });
    const facts = localFacts("self", SILENT);
    const pools = memoryPools(facts, () => 5, stored);
    expect([...facts.view.snapshot().pools.keys()]).to.deep.equal(["self/shop"]);
    facts.view.apply([{ type: "put", fact: definition("a", 10, "stale") }]);
    await Promise.resolve();
    expect(pools.latest().get("web")).to.deep.equal({ at: 20 });
    expect(facts.view.snapshot().pools.get("self/web")?.body).to.deep.equal({ name: "web", at: 20 });
  });
});
