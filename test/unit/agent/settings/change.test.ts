import { expect } from "chai";
import { type ChangeContext, changeSetting } from "../../../../agent/settings/change.ts";
import { CHECK_SETTING } from "../../../../agent/settings/host-check.ts";
import { FEATURES, SCHEMA } from "../../../../cli/features.ts";
import { settingKind } from "../../../../cluster/definition/kinds/setting.ts";
import { RpcDispatcher } from "../../../../cluster/rpc/dispatcher.ts";
import { REMOVAL_NOTICE } from "../../../../cluster/trust/commands.ts";
import { FactView } from "../../../../facts/view.ts";
import type { MemberStatus } from "../../../../gossip/membership.ts";
import { messageOf } from "../../../../lib/error.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/cluster/definition.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";

/** Creates node "a", whose calls to its peer "b" fail. */
function createNode(peerStatus: MemberStatus, rejection?: typeof REMOVAL_NOTICE, isPeerUp = true) {
  const view = new FactView();
  for (const fact of [nodeFact("a"), nodeFact("b")]) view.apply([{ type: "put", fact }]);
  const rpc = new RpcDispatcher("a");
  rpc.handle(CHECK_SETTING, () => ({ effect: "live" as const }));
  const disk = new FakeDisk();
  const definition = memoryDefinition("a", { files: disk.files() });
  const source = {
    self: { id: "a" },
    definition,
    rpc,
    facts: { view },
    isSettled: true,
    master: () => ({ leading: {} }),
    current: () => undefined,
    probeTunnel: async () => (isPeerUp ? "44.128.0.2" : undefined),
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
    disk,
    setPort: (value: number, force = false) =>
      changeSetting(context, { action: "set", key: "vxlan_port", value, dryRun: false, force }),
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

  it("needs --force to change the tunnel only if an absent node's host is up", async () => {
    const { setPort } = createNode("unreachable");
    expect(await setPort(4789).catch(messageOf)).to.include("would be disconnected until it returns: b.example");
    expect(await setPort(64_000)).to.include({ value: 64_000 });
    expect(await setPort(4789, true)).to.include({ before: 64_000, value: 4789 });
    expect(await createNode("unreachable", undefined, false).setPort(4789)).to.include({ value: 4789 });
  });

  it("changes nothing while the disk is full, even with --force", async () => {
    const { set, stored, disk } = createNode("unreachable");
    disk.onStep = (operation) => {
      if (operation === "write") throw new Error("ENOSPC");
    };
    expect(await set(true).catch(messageOf)).to.include("node a cannot store changes in /state: ENOSPC");
    expect(stored()).to.equal(undefined);
    disk.onStep = () => {};
    await set();
    expect(stored()).to.equal(1400);
  });

  it("fails on a removed node, whose change would never reach the cluster", async () => {
    const { set, stored } = createNode("unreachable", REMOVAL_NOTICE);
    expect(await set(true).catch(messageOf)).to.include("was removed");
    expect(stored()).to.equal(undefined);
  });
});
