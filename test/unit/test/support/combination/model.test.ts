import { expect } from "chai";
import type { Event, Grant, NodeState, Path, State } from "../../../../support/combination/draw.ts";
import { isAllowed, mayEnd, suspendsMasquerading } from "../../../../support/combination/model.ts";

const SWITCHES = {
  flow_cache: "off",
  direct_routing: "off",
  traffic_counters: "off",
  protect_tables: "off",
};
const NODE: NodeState = { dataPlane: "nftables", hasUserRule: false, firewall: "none", switches: SWITCHES };
const OFF: State = { encryption: "off", policy: "none", isIsolated: false, nodes: { 1: NODE, 2: NODE } };
const PREFERRED: State = { ...OFF, encryption: "preferred" };
const FIRST: Path = { from: "web", to: "db", via: "published", kind: "push", family: 4, size: 200 };
const SECOND: Path = { ...FIRST, isSecondAddress: true };
const FROM_OUTSIDE: Path = { ...SECOND, from: "outside" };

describe("the combination test's expectations for a node's second address", () => {
  const listEnding = (event: Event, before: State, state = before) =>
    [FIRST, SECOND, FROM_OUTSIDE].filter((path) => mayEnd(path, before, { event, state }));

  it("lets a conntrack flush on the client's node end only a masqueraded flow", () => {
    expect(listEnding({ type: "flush conntrack", node: 1 }, OFF)).to.deep.equal([SECOND]);
    expect(listEnding({ type: "flush conntrack", node: 1 }, PREFERRED)).to.deep.equal([]);
  });

  it("lets a firewall reload end a translated flow only on a node without protected tables", () => {
    const reload = (node: 1 | 2): Event => ({ type: "reload firewall", node });
    expect(listEnding(reload(1), OFF)).to.deep.equal([SECOND]);
    expect(listEnding(reload(2), OFF)).to.deep.equal([FIRST, SECOND, FROM_OUTSIDE]);
    const guarded: NodeState = { ...NODE, switches: { ...SWITCHES, protect_tables: "on" } };
    expect(listEnding(reload(1), { ...OFF, nodes: { 1: guarded, 2: NODE } })).to.deep.equal([]);
  });

  it("lets a change of the encryption mode end a flow only if its source address changes", () => {
    expect(listEnding({ type: "encryption" }, OFF, PREFERRED)).to.deep.equal([SECOND]);
    expect(listEnding({ type: "encryption" }, PREFERRED, OFF)).to.deep.equal([SECOND]);
    expect(listEnding({ type: "encryption" }, PREFERRED, { ...OFF, encryption: "required" })).to.deep.equal([]);
  });

  it("judges a masqueraded client as its node", () => {
    const listRefused = (state: State) =>
      [FIRST, SECOND, FROM_OUTSIDE].filter(
        (path) => !isAllowed(path, { ...state, policy: { revoked: ["nodes to db"] } }),
      );
    expect(listRefused(OFF)).to.deep.equal([SECOND]);
    expect(listRefused(PREFERRED)).to.deep.equal([]);
  });

  it("lets a firewall reload on the client's node admit only a client that the policy allows", () => {
    const listAdmitted = (node: 1 | 2, ...revoked: Grant[]) =>
      [FIRST, SECOND, FROM_OUTSIDE].filter((path) =>
        suspendsMasquerading(path, {
          event: { type: "reload firewall", node },
          state: { ...OFF, policy: { revoked } },
        }),
      );
    expect(listAdmitted(1, "nodes to db")).to.deep.equal([SECOND]);
    expect(listAdmitted(2, "nodes to db")).to.deep.equal([]);
    expect(listAdmitted(1, "nodes to db", "web to db")).to.deep.equal([]);
  });
});
