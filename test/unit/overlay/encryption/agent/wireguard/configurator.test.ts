import { expect } from "chai";
import type { ClusterNode } from "../../../../../../cluster/networks/cluster.ts";
import type { Wireguard, WireguardChange } from "../../../../../../kernel/links/wireguard.ts";
import type { Log } from "../../../../../../lib/log.ts";
import { DeviceConfigurator } from "../../../../../../overlay/encryption/agent/wireguard/configurator.ts";
import type { WireguardDevice } from "../../../../../../overlay/encryption/agent/wireguard/device.ts";
import { computePeers } from "../../../../../../overlay/encryption/peers.ts";
import { parseDcosNodes } from "../../../../../support/cluster/dcos-nodes.ts";

const PORT = 64_001;
const KEY = "22".repeat(32);
const NODES = [1, 2].map((number) => ({ name: `n${number}`, address: `10.0.0.${number}` }));
const CLUSTER = parseDcosNodes(JSON.stringify({ nodes: NODES }));
const SELF = CLUSTER.nodes[0] as ClusterNode;

/** Returns the keys that a pass removes from a device that has the key of n2, once n2 has no verified key. */
async function listRemovedKeys({ distrusted = [] as string[], isBroken = false }): Promise<string[]> {
  const peers = computePeers(CLUSTER, SELF, new Map([["n2", KEY]]), PORT).map((peer) => ({
    ...peer,
    ...{ keepalive: 0, hasPresharedKey: false, lastHandshake: undefined },
  }));
  const changes: WireguardChange[] = [];
  const wireguard = {
    read: async () => ({ privateKey: undefined, port: PORT, peers }),
    change: async (change: WireguardChange) => void changes.push(change),
  };
  const keys = { privateKey: undefined, peers: new Map(), revoked: new Set<string>(), distrusted: new Set(distrusted) };
  const configurator = new DeviceConfigurator({} as WireguardDevice, { info() {} } as unknown as Log);
  await configurator.configure(wireguard as unknown as Wireguard, {
    cluster: CLUSTER,
    self: SELF,
    isComplete: true,
    input: { mode: "required", port: PORT, ...keys },
    isBroken: () => isBroken,
  });
  return changes.flatMap((change) => change.peers).flatMap((peer) => ("remove" in peer ? peer.publicKey : []));
}

describe("a WireGuard peer without a verified key", () => {
  it("keeps its key while it answers", async () => {
    expect(await listRemovedKeys({})).to.deep.equal([]);
  });

  it("loses its key when it stops answering", async () => {
    expect(await listRemovedKeys({ isBroken: true })).to.deep.equal([KEY]);
  });

  it("loses its key if it is distrusted, even while it answers", async () => {
    expect(await listRemovedKeys({ distrusted: ["n2"] })).to.deep.equal([KEY]);
  });
});
