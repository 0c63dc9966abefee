import { expect } from "chai";
import { POLICY_FEATURE } from "../../../../cluster/definition/kinds/policy.ts";
import type { NodeView, Snapshot } from "../../../../facts/view.ts";
import { ANNOUNCEMENT_WAIT_MS, FirstTableGate } from "../../../../policy/agent/first-table.ts";
import { parsePolicy } from "../../../../policy/document.ts";

const EGRESS = [parsePolicy({ name: "web", tasks: { name: "web" }, egress: [] })];
const INGRESS = [parsePolicy({ name: "web", tasks: { name: "web" }, ingress: [] })];

/** Returns this node, which has published nothing, and one peer. */
function withPeer(body: object, liveness = "alive"): Snapshot["nodes"] {
  const node = (fields: object, state: string) =>
    ({ fact: { body: { features: [POLICY_FEATURE], ...fields } }, liveness: state }) as unknown as NodeView;
  const nodes = new Map([
    ["self", node({}, "alive")],
    ["peer", node(body, liveness)],
  ]);
  return nodes as unknown as Snapshot["nodes"];
}

function openGate(monotonic = () => 0): FirstTableGate {
  return new FirstTableGate("self", { monotonic });
}

describe("the first policy table of a node", () => {
  it("waits until the other nodes have announced their host ports, and the ports are indexed", () => {
    const gate = openGate();
    const announced = withPeer({ policy: { revision: "" } });
    expect(gate.isOpen(EGRESS, withPeer({}), true)).to.equal(false);
    expect(gate.isOpen(EGRESS, announced, false)).to.equal(false);
    expect(gate.isOpen(EGRESS, announced, true)).to.equal(true);
  });

  it("does not wait without egress rules", () => {
    expect(openGate().isOpen(INGRESS, withPeer({}), true)).to.equal(true);
  });

  it("does not wait for a node that is unreachable or cannot enforce policies", () => {
    expect(openGate().isOpen(EGRESS, withPeer({}, "unreachable"), true)).to.equal(true);
    expect(openGate().isOpen(EGRESS, withPeer({ features: [] }), true)).to.equal(true);
  });

  it("stops waiting for a slow node", () => {
    let now = 500;
    const gate = openGate(() => now);
    const isOpenAfter = (ms: number) => {
      now += ms;
      return gate.isOpen(EGRESS, withPeer({}), true);
    };
    expect([0, ANNOUNCEMENT_WAIT_MS - 1, 1].map(isOpenAfter)).to.deep.equal([false, false, true]);
  });
});
