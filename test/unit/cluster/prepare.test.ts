import { expect } from "chai";
import { wishOf } from "../../../cluster/prepare.ts";
import { defaultWish } from "../../../overlay/leader/types.ts";

describe("a node's allocation request", () => {
  for (const [role, subnets, as] of [
    ["agent", "by-role", "agent"],
    ["master", "by-role", "master"],
    ["agent", "no", "master"],
    ["master", "yes", "agent"],
  ] as const) {
    it(`is the ${as} default for role ${role} and overlay_subnets ${subnets}`, () => {
      expect(defaultWish("agent")).to.not.deep.equal(defaultWish("master"));
      expect(wishOf({ role, overlay_subnets: subnets })).to.deep.equal(defaultWish(as));
    });
  }
});
