import { expect } from "chai";
import { desiredNetwork, desiredTunnel, resolveNetwork } from "../../../../cluster/allocation/desired-network.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../../../cluster/allocation/network.ts";
import { overlayKind } from "../../../../cluster/definition/kinds/overlay.ts";
import { settingKind } from "../../../../cluster/definition/kinds/setting.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";

const NETWORK = parseOverlayNetwork(DCOS_NETWORK);

describe("the desired network", () => {
  it("keeps the overlay in effect if two partitions created overlapping overlays", () => {
    const [a, b] = [memoryDefinition("a"), memoryDefinition("b")];
    a.put(overlayKind, "red", { spec: { subnet: "10.64.0.0/16", prefix: 24 } });
    b.put(overlayKind, "blue", { spec: { subnet: "10.64.0.0/16", prefix: 24 } });
    b.put(overlayKind, "green", { spec: { subnet: "10.65.0.0/16", prefix: 24 } });
    const inForce = desiredNetwork(a, NETWORK);
    a.merge(b.records());
    const { network, conflicts } = resolveNetwork(a, inForce);
    expect(network.overlays.map(({ name }) => name)).to.deep.equal(["dcos", "dcos6", "red", "green"]);
    expect(conflicts.map(({ overlay }) => overlay)).to.deep.equal(["blue"]);
  });

  it("disables a removed overlay before dropping it", () => {
    const definition = memoryDefinition("a");
    definition.put(overlayKind, "dcos6", {});
    const first = desiredNetwork(definition, NETWORK);
    expect(first.overlays.map(({ enabled }) => enabled)).to.deep.equal([true, false]);
    expect(desiredNetwork(definition, first).overlays.map(({ name }) => name)).to.deep.equal(["dcos"]);
  });

  it("ignores the defaults of a master that started without the cluster", () => {
    const [old, wiped] = [memoryDefinition("a"), memoryDefinition("z")];
    old.put(settingKind, "l4lb_pool", { value: "12.0.0.0-12.0.0.9", seededAt: 1 });
    old.put(settingKind, "vxlan_vni", { value: 7 });
    for (const [key, value] of Object.entries({ vxlan_port: 64_000, l4lb_pool: "", vxlan_vni: 1024 })) {
      wiped.put(settingKind, key, { value, seededAt: 2 });
    }
    wiped.merge(old.records());
    expect(wiped.get(settingKind, "l4lb_pool")?.value).to.equal("12.0.0.0-12.0.0.9");
    expect(desiredTunnel(wiped, { vni: 5, port: 4789 })).to.deep.equal({ vni: 7, port: 4789 });
  });
});
