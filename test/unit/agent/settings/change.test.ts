import { expect } from "chai";
import { type ChangeContext, changeSetting } from "../../../../agent/settings/change.ts";
import { CHECK_SETTING } from "../../../../agent/settings/host-check.ts";
import { FEATURES, SCHEMA } from "../../../../bin/features.ts";
import { settingKind } from "../../../../cluster/definition/kinds/setting.ts";
import { DEFINITION_FEATURE } from "../../../../cluster/definition/support.ts";
import { RpcDispatcher } from "../../../../cluster/rpc/dispatcher.ts";
import { REMOVAL_NOTICE } from "../../../../cluster/trust/commands.ts";
import { FactView } from "../../../../facts/view.ts";
import type { MemberStatus } from "../../../../gossip/membership.ts";
import { messageOf } from "../../../../lib/error.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/definition.ts";
import { nodeFact } from "../../../support/facts.ts";

/** Creates node "a", whose calls to its peer "b" fail. */
function createNode(peerStatus: MemberStatus, rejection?: typeof REMOVAL_NOTICE) {
  const view = new FactView();
  for (const fact of [nodeFact("a"), nodeFact("b")])
    view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, features: [DEFINITION_FEATURE] } } }]);
  const rpc = new RpcDispatcher("a");
  rpc.handle(CHECK_SETTING, () => ({ effect: "live" as const }));
  const definition = memoryDefinition("a");
  const source = {
    self: { id: "a" },
    definition,
    rpc,
    facts: { view },
    isSettled: true,
    master: () => undefined,
    members: () => [
      { id: "a", status: "alive" },
      { id: "b", status: peerStatus },
    ],
    trust: { commands: { rejection: () => rejection } },
  };
  const context = {
    source,
    log: SILENT_LOG,
    isStatic: false,
    features: FEATURES,
    settings: { local: { schema: SCHEMA } },
  } as unknown as ChangeContext;
  return {
    set: (force = false) =>
      changeSetting(context, { action: "set", key: "overlay_mtu", value: 1400, dryRun: false, force }),
    stored: () => definition.get(settingKind, "overlay_mtu")?.value,
  };
}

describe("config set", () => {
  it("needs --force if a live node fails to check the value", async () => {
    const { set, stored } = createNode("alive");
    expect(await set().catch(messageOf)).to.include("did not check the value: b.example");
    expect(stored()).to.equal(undefined);
    await set(true);
    expect(stored()).to.equal(1400);
  });

  it("does not wait for a node that is down", async () => {
    expect((await createNode("remembered").set()).pendingOn).to.deep.equal(["b.example"]);
  });

  it("fails on a removed node, whose change would never reach the cluster", async () => {
    const { set, stored } = createNode("unreachable", REMOVAL_NOTICE);
    expect(await set(true).catch(messageOf)).to.include("was removed");
    expect(stored()).to.equal(undefined);
  });
});
