import { expect } from "chai";
import { buildStaticFacts, diffStaticFacts } from "../../../../cluster/static/facts.ts";
import { clusterFromFacts } from "../../../../cluster/view/facts-cluster.ts";
import { canonicalizeFact } from "../../../../facts/codec.ts";
import { FactView } from "../../../../facts/view.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";

const cluster = (...names: readonly string[]) => {
  const nodes = names.map((name) => ({ name, address: `10.0.0.${name.slice(1)}`, address6: `fd00::${name.slice(1)}` }));
  return parseDcosNodes(JSON.stringify({ nodes }));
};

describe("static cluster facts", () => {
  it("convert back to the original cluster", () => {
    const [view, wanted] = [new FactView(), cluster("n1", "n2", "n3")];
    view.apply(diffStaticFacts(undefined, wanted, "", 7));
    const derived = clusterFromFacts(view.snapshot(), "n2", undefined);
    expect(derived).to.deep.equal({ ...wanted, isAllocatedInOrder: true });
  });

  it("pass codec validation", () => {
    for (const fact of buildStaticFacts(cluster("n1", "n2"), "", 7))
      expect(canonicalizeFact(fact).fact).to.deep.equal(fact);
  });

  it("follow the nodes file without changing this node's own node fact", () => {
    const view = new FactView();
    view.apply([{ type: "put", fact: nodeFact("n1") }]);
    const [first, second] = [cluster("n1", "n2", "n3"), cluster("n1", "n3", "n4")];
    view.apply(diffStaticFacts(undefined, first, "n1", 7));
    expect([...view.snapshot().nodes.keys()].sort()).to.deep.equal(["n1", "n2", "n3"]);
    view.apply(diffStaticFacts(first, second, "n1", 7));
    expect([...view.snapshot().nodes.keys()].sort()).to.deep.equal(["n1", "n3", "n4"]);
    expect([...view.snapshot().assignments.keys()].sort()).to.deep.equal(["n1", "n3", "n4"]);
    expect(view.snapshot().nodes.get("n1")?.fact).to.deep.equal(nodeFact("n1"));
  });

  it("change only for the new node, and for all nodes after a change of the settings", () => {
    const [before, after] = [cluster("n1", "n2"), cluster("n1", "n2", "n3")];
    const listOwners = (next: typeof before) =>
      diffStaticFacts(before, next, "n1", 7).map(
        (change) => change.type === "put" && `${change.fact.kind} ${change.fact.owner}`,
      );
    expect(listOwners(after)).to.deep.equal(["node n3", "assignment n3"]);
    expect(listOwners({ ...before, vni: 7 })).to.deep.equal(["assignment n1", "assignment n2"]);
  });
});
