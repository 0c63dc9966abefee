import { expect } from "chai";
import { type DeleteDecision, decideDelete, forget } from "../../../../cluster/allocation/forget.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import { network, node } from "./fixture.ts";

function cluster(): Draft {
  const draft = createDraft(buildRegistry(network(), []));
  for (const id of ["a", "b", "c"]) register(draft, node(id, `10.0.0.${id.charCodeAt(0) - 96}`), () => undefined);
  return draft;
}

const noLiveNodes = () => false;

function decide(agents: readonly string[], isAlive: (id: string) => boolean = noLiveNodes): DeleteDecision {
  return decideDelete(cluster(), agents, isAlive);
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

describe("decideDelete", () => {
  it("takes IPv4 addresses and ignores unknown ones", () => {
    expect(decide(["10.0.0.3", "10.0.0.1", "10.9.9.9"])).to.deep.equal({ forget: ["a", "c"] });
    expect(decide([])).to.deep.equal({ forget: [] });
  });

  it("returns 503 until the store is loaded", () => {
    expect(decideDelete(undefined, [], noLiveNodes)).to.include({ status: 503 });
  });

  it("refuses the whole request when one of the nodes is alive, and names it", () => {
    const decision = decide(["10.0.0.1", "10.0.0.2"], (id) => id === "b");
    expect(decision).to.include({ status: 409 });
    expect(decision)
      .to.have.property("message")
      .that.matches(/alive: 10.0.0.2 \(b\)\. .*nothing was deleted/);
  });

  it("forgets an address's dead previous owner and keeps the live one", () => {
    const draft = cluster();
    register(draft, node("new", "10.0.0.1"), () => undefined);
    const decision = decideDelete(draft, ["10.0.0.1"], (id) => id === "new");
    expect(decision).to.deep.equal({ forget: ["a"] });
  });
});
