import { expect } from "chai";
import { defaultAllocationRequest } from "../../../cluster/allocation/types.ts";
import { allocationRequestFor } from "../../../cluster/prepare.ts";

describe("a node's allocation request", () => {
  for (const [role, subnets, as] of [
    ["agent", "by-role", "agent"],
    ["master", "by-role", "master"],
    ["agent", "no", "master"],
    ["master", "yes", "agent"],
  ] as const) {
    it(`is the ${as} default for role ${role} and overlay_subnets ${subnets}`, () => {
      expect(defaultAllocationRequest("agent")).to.not.deep.equal(defaultAllocationRequest("master"));
      expect(allocationRequestFor({ role, overlay_subnets: subnets })).to.deep.equal(defaultAllocationRequest(as));
    });
  }
});
