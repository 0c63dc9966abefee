import { expect } from "chai";
import { factName } from "../../../../../facts/fact.ts";
import type { FactChange } from "../../../../../facts/view.ts";
import { NetworkMembers } from "../../../../../overlay/multicast/agent/members.ts";
import { containerFact, localContainerFact, viewWith } from "../../../../support/cluster/inventory.ts";

describe("the members of a network", () => {
  it("are the nodes with at least one container on it", () => {
    const [first, second] = [containerFact("n2", "first", "9.0.2.6"), containerFact("n2", "second", "9.0.2.7")];
    const view = viewWith(first, localContainerFact("n1", "local", "172.18.0.2"));
    const members = new NetworkMembers();
    const listAfter = (...changes: FactChange[]) => {
      view.apply(changes);
      members.update(view.snapshot().inventory);
      return members.listNodes("dcos").sort();
    };
    expect(listAfter()).to.deep.equal(["n2"]);
    const own = containerFact("n1", "own", "9.0.1.6");
    expect(listAfter({ type: "put", fact: second }, { type: "put", fact: own })).to.deep.equal(["n1", "n2"]);
    expect(listAfter({ type: "remove", owner: "n2", name: factName(first) })).to.deep.equal(["n1", "n2"]);
    expect(listAfter({ type: "remove", owner: "n2", name: factName(second) })).to.deep.equal(["n1"]);
    members.update(undefined);
    expect(members.listNodes("dcos")).to.deep.equal([]);
    expect(listAfter()).to.deep.equal(["n1"]);
  });
});
