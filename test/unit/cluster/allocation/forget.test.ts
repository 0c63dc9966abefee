import { expect } from "chai";
import { forget, selectByAddress } from "../../../../cluster/allocation/forget.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import { network, node } from "./fixture.ts";

function cluster(): Draft {
  const draft = createDraft(buildRegistry(network(), []));
  for (const id of ["a", "b", "c"]) register(draft, node(id, `10.0.0.${id.charCodeAt(0) - 96}`), () => undefined);
  return draft;
}

describe("forgetting a node", () => {
  it("releases its allocations for reuse", () => {
    const draft = cluster();
    forget(draft, "b");
    register(draft, node("d", "10.0.0.9"), () => undefined);
    expect(draft.records.get("d")?.vtep.mac).to.equal("70:b3:d5:80:00:02");
    expect(draft.changes.slice(-2).map((change) => change.do)).to.deep.equal(["remove", "put"]);
  });

  it("gives a returning node the same addresses if still free, as DC/OS does", () => {
    const draft = cluster();
    const before = draft.records.get("c");
    forget(draft, "c");
    register(draft, node("c", "10.0.0.3"), () => undefined);
    expect(draft.records.get("c")).to.deep.equal(before);
  });

  it("ignores an unknown node", () => {
    const draft = cluster();
    const changes = draft.changes.length;
    forget(draft, "x");
    expect(draft.changes).to.have.length(changes);
  });
});

describe("selectByAddress", () => {
  it("takes IPv4 addresses and ignores unknown ones", () => {
    const selected = selectByAddress(cluster(), ["10.0.0.3", "10.0.0.1", "10.9.9.9"], (id) => id === "c");
    expect(Object.fromEntries(selected)).to.deep.equal({ a: "10.0.0.1", c: "10.0.0.3" });
  });

  it("selects an address's dead previous owner and keeps the live one", () => {
    const draft = cluster();
    register(draft, node("new", "10.0.0.1"), () => undefined);
    expect([...selectByAddress(draft, ["10.0.0.1"], (id) => id === "new").keys()]).to.deep.equal(["a"]);
  });
});
