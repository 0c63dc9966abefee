import { expect } from "chai";
import { type ChangeSource, noLeaderError } from "../../../../../cluster/change-support.ts";
import type { AppliedOverlay } from "../../../../../cluster/networks/applied.ts";
import { clusterFromFacts } from "../../../../../cluster/view/facts-cluster.ts";
import type { ClosedOverlay } from "../../../../../facts/fact.ts";
import { FactView } from "../../../../../facts/view.ts";
import { type EnsureContext, ensureNetwork } from "../../../../../overlay/agent/networks/ensure.ts";
import type { EnsureRequest } from "../../../../../overlay/api/networks.ts";
import { memoryDefinition } from "../../../../support/cluster/definition.ts";
import { nodeFact } from "../../../../support/cluster/facts.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";
import { rejectionOf } from "../../../cluster/allocation/fixture.ts";

const BACK = { name: "back", v4: "10.1.0.0/20 24 0", internal: true, project: "shop" };

/** Creates node "a". */
function createNode(forwardToLeader: EnsureContext["forwardToLeader"] = () => Promise.reject(noLeaderError("create"))) {
  const view = new FactView();
  view.apply([{ type: "put", fact: nodeFact("a") }]);
  const definition = memoryDefinition("a");
  const source = { self: { id: "a" }, definition, facts: { view }, master: () => undefined } as unknown as ChangeSource;
  const clock = fakeClock();
  let applied: AppliedOverlay | undefined;
  let version = 0;
  function assign(node: string, overlays: readonly ClosedOverlay[]): void {
    const vtep = { vni: 1, port: 1, ip: `44.128.0.${node.length}/20`, mac: `70:b3:d5:80:00:0${node.length}` };
    const body = { node, epoch: 1, vtep, overlays: [], closed: { mesosBridge: true, dockerBridge: true, overlays } };
    view.apply([
      { type: "put", fact: { kind: "assignment", owner: "a", key: node, version: ++version, observedAt: 1, body } },
    ]);
  }
  function apply(): void {
    const cluster = clusterFromFacts(view.snapshot(), "a", undefined);
    applied = cluster && { cluster, node: "a", networks: [], addresses: [], routes: [], claimed: [] };
  }
  const ensure = (options: Partial<EnsureRequest> = {}) =>
    ensureNetwork(
      { source, clock, applied: () => applied, forwardToLeader },
      { action: "ensure", name: "back", ...options },
    );
  return { view, source, clock, assign, apply, ensure };
}

describe("ensuring a network", () => {
  it("needs a leader only if the network is missing", async () => {
    const node = createNode();
    expect((await rejectionOf(node.ensure())).message).to.include("no overlay leader");
    node.assign("a", [BACK]);
    node.apply();
    expect(await node.ensure()).to.include({ created: false });
    expect((await node.ensure({ internal: true, project: "shop" })).network.subnet).to.equal("10.1.0.0/20");
  });

  it("rejects an existing network with other properties", async () => {
    const node = createNode();
    node.assign("a", [BACK, { name: "off", v4: "10.2.0.0/20 24 0", disabled: true }]);
    for (const [options, remedy] of [
      [{ internal: false }, "back --no-internal"],
      [{ project: "bank" }, "back --project bank"],
      [{ ipv6: true }, "back --ipv6"],
      [{ name: "off", internal: true }, "off --internal"],
      [{ name: "off" }, "off --enabled"],
    ] as const) {
      const error = await rejectionOf(node.ensure(options));
      expect([error.code, error.remedy?.includes(remedy)], remedy).to.deep.equal(["conflict", true]);
    }
  });

  it("waits until this node has applied the current range, but for at most 20 seconds", async () => {
    const node = createNode();
    node.assign("a", [{ ...BACK, v4: "10.9.0.0/20 24 0" }]);
    node.apply();
    node.assign("a", [BACK]);
    const late = rejectionOf(node.ensure());
    await node.clock.advance(20_200);
    expect((await late).code).to.equal("timeout");
    const result = node.ensure();
    await node.clock.advance(100);
    node.apply();
    await node.clock.advance(20);
    expect((await result).network.subnet).to.equal("10.1.0.0/20");
  });

  it("does not wait forever for the leader", async () => {
    const node = createNode(() => new Promise(() => {}));
    const error = rejectionOf(node.ensure());
    await node.clock.advance(20_000);
    expect((await error).message).to.include("did not respond in time");
  });

  it("fails at once if the range has no subnet left for this node", async () => {
    const node = createNode();
    node.assign("a", [{ ...BACK, v4: "10.1.0.0/20 24 full" }]);
    expect((await rejectionOf(node.ensure())).message).to.include("all 16 subnets");
  });
});
