import { expect } from "chai";
import * as fc from "fast-check";
import { type PairTraffic, VISITORS } from "../../../../diagnosis/traffic/report.ts";
import { fitInto } from "../../../../web/traffic/camera.ts";
import type { Box } from "../../../../web/traffic/geometry.ts";
import { buildGraph } from "../../../../web/traffic/graph.ts";
import { type Layout, layOut, overlap } from "../../../../web/traffic/layout.ts";
import { listSampleServices, samplePair } from "../../../support/diagnosis/traffic-pairs.ts";
import { SEED } from "../../../support/seed.ts";
import { sampleTraffic } from "../../../support/web/sample-traffic.ts";

const DESKTOP = { width: 1230, height: 700 };

function visit(server: string): PairTraffic {
  return samplePair("", server, { client: { kind: "external", name: VISITORS } });
}

function contains(outer: Box, { x, y, width, height }: Box): boolean {
  return x >= outer.x && y >= outer.y && x + width <= outer.x + outer.width && y + height <= outer.y + outer.height;
}

/** Checks the rules of every layout. `pairs` must include visitors. */
function layOutAndCheck(pairs: readonly PairTraffic[], isGrouped: boolean): Layout {
  const graph = buildGraph({ pairs, services: listSampleServices(pairs) });
  const layout = layOut(graph, isGrouped);
  const boxes = [...layout.cards.values()];
  expect([boxes.length, layout.routes.size]).to.deep.equal([graph.cards.length, graph.arrows.length]);
  expect(boxes.filter((a) => boxes.some((b) => a !== b && overlap(a, b)))).to.deep.equal([]);
  expect(boxes.filter((box) => !contains({ x: 0, y: 0, ...layout }, box))).to.deep.equal([]);
  const visitors = layout.cards.get(`external ${VISITORS}`) as Box;
  expect(boxes.filter(({ x }) => x <= visitors.x)).to.deep.equal([visitors]);
  for (const { path } of layout.routes.values()) expect(path).to.match(/^M[-\d.eC ]+$/);
  for (const { key, group } of graph.cards.filter((card) => isGrouped && card.group !== undefined)) {
    const around = layout.groups.filter((box) => contains(box, layout.cards.get(key) as Box));
    expect(around.map((box) => box.group)).to.deep.equal([group]);
  }
  return layout;
}

describe("the layout of the service map", () => {
  it("places any graph, including cycles and services that call themselves", async () => {
    const name = fc.constantFrom("a.x", "b.x", "c.x", "d.y", "e.y", "__proto__", "f.__proto__");
    const property = fc.property(name, fc.array(fc.tuple(name, name)), fc.boolean(), (visited, ends, isGrouped) => {
      layOutAndCheck([visit(visited), ...ends.map(([client, server]) => samplePair(client, server))], isGrouped);
    });
    await fc.assert(property, { seed: SEED, numRuns: 15 });
  });

  it("fits 150 services in ten groups on a desktop", () => {
    const layout = layOutAndCheck(sampleTraffic(10).pairs, true);
    expect([layout.cards.size, layout.routes.size, layout.groups.length]).to.deep.equal([152, 291, 11]);
    expect(fitInto(layout, DESKTOP).zoom).to.be.above(0.33);
  });

  it("fits a long chain and a large star without groups", () => {
    const chain = Array.from({ length: 120 }, (_, index) => samplePair(`s${index}`, `s${index + 1}`));
    const star = Array.from({ length: 60 }, (_, index) => samplePair(`s${index}`, "db"));
    for (const pairs of [chain, star])
      expect(fitInto(layOutAndCheck([visit("s0"), ...pairs], false), DESKTOP).zoom).to.be.above(0.5);
  });
});
