import { expect } from "chai";
import { selects } from "../../../policy/selector.ts";
import { listSubjects } from "../../../policy/subjects.ts";
import { listIdentityTerms, listSelectorTerms } from "../../../policy/table/terms.ts";
import { localTaskFact, viewWith } from "../../support/cluster/inventory.ts";

const ADDRESS = "9.0.1.6";
const ALLOCATION = localTaskFact("n1", "nomad", "shop", { id: "949cfbdf-d3cf-0542-f466-992885a401ef", name: "api" });

describe("released policies and Nomad allocations", () => {
  for (const [values, negated, expected] of [
    [["cni"], false, true],
    [["shop"], false, true],
    [["cni", "shop"], false, true],
    [["blog"], false, false],
    [["cni"], true, false],
    [["shop"], true, false],
    [["blog"], true, true],
  ] as const) {
    it(`${expected ? "selects" : "skips"} an allocation with the framework ${negated ? "not " : ""}${values}`, () => {
      const { inventory } = viewWith(ALLOCATION).snapshot();
      const subject = listSubjects(inventory, inventory.at(ADDRESS) ?? expect.fail())[0] ?? expect.fail();
      const selector = { framework: { values, negated } };
      expect(selects(selector, subject)).to.equal(expected);
      const shared = listSelectorTerms(selector).filter((term) => listIdentityTerms(subject).includes(term));
      if (expected) expect(shared).to.have.length(1);
    });
  }

  it("keeps the identity from a task file, even if the allocation was reported later", () => {
    const file = localTaskFact("n1", "file", "legacy", { id: "a", name: "web" });
    const { inventory } = viewWith(file, { ...ALLOCATION, observedAt: file.observedAt + 1 }).snapshot();
    expect(inventory.at(ADDRESS)).to.include({ runtime: "file", service: "web" });
  });
});
