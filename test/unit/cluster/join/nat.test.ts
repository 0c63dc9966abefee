import { expect } from "chai";
import { findNatObstacle } from "../../../../cluster/join/nat.ts";
import { FactView } from "../../../../facts/view.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";

function findCause(migrationMode: string, mode: "preferred" | "required", fields: { address: string; id?: string }) {
  const view = new FactView();
  const fact = nodeFact("a");
  view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, dcos: { mode: migrationMode } } } }]);
  const request = { release: "1", key: "", name: "b", trial: true, ...fields };
  return findNatObstacle(request, [...view.snapshot().nodes.values()], { mode, port: 7 })?.cause;
}

describe("the obstacles to a host behind NAT", () => {
  const host = { address: "192.168.1.2" };

  it("are a node in the DC/OS mode, and any mode but required", () => {
    expect(findCause("dcos", "required", host)).to.include("cannot reach hosts behind NAT: a.example");
    expect(findCause("full", "preferred", host)).to.include("requires encryption");
    expect(findCause("full", "required", host)).to.equal(undefined);
  });

  it("include another node with the host's address", () => {
    expect(findCause("full", "required", { address: "10.0.0.1" })).to.include("a.example also has the address");
    expect(findCause("full", "required", { address: "10.0.0.1", id: "a" })).to.equal(undefined);
  });
});
