import type { Kernel } from "../../../kernel/kernel.ts";
import { type Peer, startPeer } from "../l4lb/vip-peers.ts";
import type { TestNamespace } from "../overlay/network.ts";

/** Starts one peer per namespace on demand. The peers run in the cgroup that `cgroup` returns, if any. */
export function createNamespacePeers(cgroup: () => string | undefined) {
  const peers = new Map<Kernel, Promise<Peer>>();
  const peerIn = ({ kernel }: TestNamespace): Promise<Peer> => {
    const peer = peers.get(kernel) ?? startPeer(kernel, cgroup());
    peers.set(kernel, peer);
    return peer;
  };
  return {
    peerIn,
    connectInCgroup: async (from: TestNamespace, address: string, port: number): Promise<string> => {
      const greeting = await (await peerIn(from)).greeting({ address, port });
      if (greeting === "unreachable") return "prohibited";
      return greeting.startsWith("0 ") ? "passes" : greeting;
    },
    stopPeers: () => Promise.all([...peers.values()].map(async (peer) => (await peer).stop())),
  };
}
