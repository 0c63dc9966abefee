import { expect } from "chai";
import { decodeFact, encodeFact } from "../../../facts/codec.ts";
import { LIMIT } from "../../../facts/limit.ts";
import { extractL7Labels, MORE_LABELS } from "../../../inventory/l7-labels.ts";
import { sampleTask, taskFact } from "../../support/cluster/facts.ts";

const SHOP = { HAPROXY_0_VHOST: "shop.example", HAPROXY_GROUP: "external", "edgelb.expose": "true" };

describe("layer 7 labels", () => {
  it("include marathon-lb and Edge-LB labels, unchanged and sorted", () => {
    const others = { owner: "me", VIP_0: "/shop:80", haproxy_0_vhost: "x", "edgelb ": "x" };
    const found = extractL7Labels(Object.entries({ ...others, ...SHOP }));
    expect(found).to.deep.equal({ values: SHOP, omitted: ["haproxy_0_vhost"] });
    expect(Object.keys(found?.values ?? {})).to.deep.equal(Object.keys(SHOP));
    expect(extractL7Labels(Object.entries(others))).to.equal(undefined);
  });

  it("are listed as omitted if too long or not plain text", () => {
    const bad = { HAPROXY_1_PATH: "x".repeat(LIMIT.l7Value + 1), HAPROXY_2_PATH: "a\nb", HAPROXY_3_PATH: "\ud800" };
    expect(extractL7Labels(Object.entries({ ...SHOP, ...bad }))).to.deep.equal({
      values: SHOP,
      omitted: Object.keys(bad),
    });
  });

  it("leave room for the rest of a fact, however many and long they are", () => {
    const many = Array.from({ length: 1000 }, (_, index): [string, string] => {
      return [`HAPROXY_${index}_VHOST`, "é".repeat(LIMIT.l7Value)];
    });
    const l7 = extractL7Labels(many);
    expect(Object.keys(l7?.values ?? {})).to.have.length(7);
    const fact = taskFact("n1", sampleTask({ ...(l7 && { l7 }) }));
    expect(decodeFact(encodeFact(fact))).to.deep.equal(fact);
    const few = extractL7Labels(many.map(([name]) => [name, ""]));
    expect(Object.keys(few?.values ?? {})).to.have.length(LIMIT.l7Labels);
    expect(few?.omitted).to.have.length(LIMIT.l7Labels);
  });

  it("keep the group and record an overflow, so that the load balancer can report it", () => {
    const many = Array.from({ length: 200 }, (_, index): [string, string] => [`HAPROXY_${index}_VHOST`, "a.example"]);
    const l7 = extractL7Labels([...many, ["HAPROXY_GROUP", "external"]]);
    expect(l7?.values["HAPROXY_GROUP"]).to.equal("external");
    expect(l7?.omitted).to.include(MORE_LABELS);
  });
});
