import { expect } from "chai";
import fc from "fast-check";
import { buildGraph, MAX_CARDS } from "../../../../web/traffic/graph.ts";
import { layOut } from "../../../../web/traffic/layout.ts";
import { SEED } from "../../../support/seed.ts";
import { samplePair } from "../../../support/traffic-pairs.ts";

describe("the layout of the service map", () => {
  it("keeps a failing arrow among many busy ones", () => {
    const busy = Array.from({ length: 100 }, (_, index) => samplePair(`c${index}`, "db", { successes: 1000 }));
    const { cards, arrows, omittedArrows } = buildGraph([...busy, samplePair("job", "db", { failures: 1 })]);
    expect([cards.length, arrows.length + omittedArrows]).to.deep.equal([MAX_CARDS, 101]);
    expect(arrows.map(({ client }) => client.name)).to.include("job");
  });

  it("places any graph without overlapping cards, including cycles and services that call themselves", () => {
    const name = fc.constantFrom("a", "b", "c", "d", "e", "__proto__");
    const property = fc.property(fc.array(fc.tuple(name, name), { minLength: 1 }), fc.boolean(), (ends, isNarrow) => {
      const graph = buildGraph(ends.map(([client, server]) => samplePair(client, server, { successes: 1 })));
      const { cards, card, arrows } = layOut(graph, isNarrow);
      const centers = [...cards.values()];
      for (const a of centers)
        expect(
          centers.filter((b) => Math.abs(a.x - b.x) < card.width && Math.abs(a.y - b.y) < card.height),
        ).to.have.length(1);
      for (const { path } of arrows.values()) expect(path).to.match(/^M[-\d.eC ]+$/);
    });
    fc.assert(property, { seed: SEED, numRuns: 15 });
  });
});
