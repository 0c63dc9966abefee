import { expect } from "chai";
import { SCHEMA } from "../../../../cli/features.ts";
import { isEligible, type PoolNode, readPlacement, selectNodes } from "../../../../l7lb/edge-lb/placement.ts";

function node(name: string, roles: string[], zone?: string): PoolNode {
  return { id: name, name, roles, addresses: [`10.0.0.${name.slice(1)}`], attributes: zone ? { zone } : {} };
}

const PUBLIC = ["slave_public"];
const NODES = [
  node("n1", PUBLIC, "east"),
  node("n2", PUBLIC, "east"),
  node("n3", PUBLIC, "west"),
  node("n4", PUBLIC),
  node("n5", ["*"], "west"),
];

describe("pool placement", () => {
  for (const [fields, expected] of [
    [{}, "n1 n2 n3 n4"],
    [{ role: null, constraints: null, count: null }, "n1 n2 n3 n4"],
    [{ role: "*" }, "n5"],
    [{ role: "other" }, ""],
    [{ count: 0 }, ""],
    [{ count: 2, constraints: "hostname:UNIQUE" }, "n1 n2"],
    [{ constraints: "hostname:LIKE:n[12]|n" }, "n1 n2"],
    [{ constraints: "hostname:LIKE:n" }, ""],
    [{ constraints: "hostname:LIKE:n\\d{1\\,2}" }, "n1 n2 n3 n4"],
    [{ constraints: "hostname:CLUSTER:10.0.0.3" }, "n3"],
    [{ constraints: "hostname:IS:n." }, ""],
    [{ constraints: "hostname:UNLIKE:10.0.0.1, zone:IS:east" }, "n2"],
    [{ constraints: '[["@zone", "UNLIKE", "east"]]' }, "n3 n4"],
    [{ constraints: '["zone", "IS", "west"]' }, "n3"],
    [{ constraints: [["zone", "UNIQUE"]] }, "n1 n3"],
    [{ constraints: "zone:MAX_PER:2" }, "n1 n2 n3"],
    [{ constraints: "zone:CLUSTER" }, "n1 n2"],
    [{ constraints: "zone:GROUP_BY:2", count: 2 }, "n1 n3"],
    [{ constraints: "constructor:LIKE:.*" }, ""],
  ] as const) {
    it(`selects [${expected}] for ${JSON.stringify(fields)}`, () => {
      const placement = readPlacement(fields);
      const selected = selectNodes(placement, [NODES.filter((each) => isEligible(placement, each))]);
      expect(selected.map(({ name }) => name).join(" ")).to.equal(expected);
    });
  }

  for (const fields of [
    { count: -1 },
    { count: "2" },
    { role: 5 },
    ...["zone", "zone:NEAR:x", "zone:LIKE", "zone:LIKE:(", "zone:MAX_PER:0", "[[", "[1]", 7].map((constraints) => ({
      constraints,
    })),
  ]) {
    it(`rejects ${JSON.stringify(fields)} and names the field`, () => {
      expect(() => readPlacement(fields)).to.throw(new RegExp(`^${Object.keys(fields)[0]}`));
    });
  }

  it("accepts only well-formed roles and attributes as settings", () => {
    expect(SCHEMA.l7_pool_roles.accept(["slave_public", "*"])).to.equal("slave_public,*");
    expect(SCHEMA.l7_pool_attributes.accept("zone:east, rack:7")).to.equal("zone:east,rack:7");
    expect(SCHEMA.l7_pool_roles.accept("a,,b")).to.equal(undefined);
    expect(SCHEMA.l7_pool_attributes.accept("zone=east")).to.equal(undefined);
  });
});
