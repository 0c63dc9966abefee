import { expect } from "chai";
import { diffDocuments } from "../../../../l7lb/edge-lb/difference.ts";
import { readDocument } from "../../../../l7lb/edge-lb/document.ts";
import { type PoolParts, samplePool } from "../../../support/l7lb/l7-pool-documents.ts";

const diff = (before: PoolParts, after: PoolParts) =>
  diffDocuments(readDocument(samplePool(before)), readDocument(samplePool(after)));

describe("diffDocuments", () => {
  const live = ["~ services of shop"];

  it("lists new addresses, weights and V1 selectors as live changes", () => {
    const fixed = (address: string) => ({ endpoint: { type: "ADDRESS", address, port: 80 } });
    const v1 = (value: string) => ({ backend: { services: [], servers: [{ task: { value } }] } });
    expect(diff(fixed("a.example"), fixed("b.example"))).to.deep.equal({ live, reload: [] });
    expect(diff({}, { endpoint: { miscStr: "weight 5" } })).to.deep.equal({ live, reload: [] });
    expect(diff(v1("blue"), v1("green"))).to.deep.equal({ live, reload: [] });
  });

  it("lists new server options and statistics ports as reloads", () => {
    expect(diff({}, { endpoint: { miscStr: "maxconn 5" } })).to.deep.equal({ live, reload: ["~ backend shop"] });
    expect(diff({}, { haproxy: { stats: { bindPort: 8001 } } })).to.deep.equal({ live: [], reload: ["+ stats"] });
  });
});
