import { expect } from "chai";
import { PoolDocuments } from "../../../cluster/pool-documents.ts";
import type { PoolFact } from "../../../facts/fact.ts";
import type { Log } from "../../../lib/log.ts";
import { localFacts } from "../../support/l7-source.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };

function definition(owner: string, at: number, document?: string): PoolFact {
  const body = { name: "web", at, ...(document !== undefined && { document }) };
  return { kind: "pool", key: "web", owner, version: 1, observedAt: 1, body };
}

function nodeWith(definitions: readonly PoolFact[]) {
  const facts = localFacts("self", SILENT);
  for (const fact of definitions) facts.view.apply([{ type: "put", fact }]);
  return { view: facts.view, pools: new PoolDocuments(facts, () => 5) };
}

describe("conflicting pool definitions", () => {
  for (const [rule, winner, loser] of [
    ["the newer one wins on a lower node ID", definition("a", 20, "new"), definition("b", 10, "old")],
    ["the newer one wins on a higher node ID", definition("b", 20, "new"), definition("a", 10, "old")],
    ["a newer deletion wins", definition("b", 20), definition("a", 10, "old")],
    ["an older deletion loses", definition("b", 20, "new"), definition("a", 10)],
    ["the lower node ID breaks a tie", definition("a", 10, "one"), definition("b", 10, "two")],
  ] as const) {
    it(`${rule}, in either order of arrival and after its owner leaves`, () => {
      for (const { view, pools } of [nodeWith([winner, loser]), nodeWith([loser, winner])]) {
        expect(pools.latest().get("web")).to.deep.equal(winner);
        pools.adopt();
        view.apply([winner, loser].map(({ owner }) => ({ type: "remove", owner, name: "pool/web" })));
        expect(pools.latest().get("web")).to.deep.include({ owner: "self", body: winner.body });
      }
    });
  }

  it("a local write wins even if the local clock is behind", () => {
    const { pools } = nodeWith([definition("a", 1000, "old")]);
    for (const document of ["new", undefined, "again"]) {
      pools.write("web", document);
      expect(pools.latest().get("web")?.body.document).to.equal(document);
    }
  });
});
