import { expect } from "chai";
import type { ShortcutReport } from "../../../../overlay/flow-cache/report.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { countRouted, type FlowPath, RawFlow } from "../../traffic/raw-flow.ts";
import type { Protocol } from "../../traffic/raw-socket.ts";
import { retry } from "../../wait.ts";

export async function waitForShortcut(
  lab: ClusterLab,
  expected: Partial<ShortcutReport>,
  nodes: readonly number[] = lab.hosts,
): Promise<void> {
  for (const node of nodes)
    await retry(() => expect(lab.agentStatus(node).shortcut, `n${node}`).to.deep.include(expected));
}

/**
 * Opens flows until one takes the shortcut on all hosts. A flow that has met conntrack stays with the kernel, and the
 * flow cache does not take a flow of so few packets.
 */
export function openShortFlow(
  lab: ClusterLab,
  protocol: Protocol,
  path: FlowPath,
  hosts = lab.kernels,
): Promise<RawFlow> {
  return retry(() => {
    const flow = RawFlow.open(protocol, path);
    try {
      const count = () => hosts.map((host) => countRouted(host, flow.family));
      const before = count();
      flow.exchange(5);
      expect(count(), "the packets that the hosts have routed").to.deep.equal(before);
      return lab.keep(flow);
    } catch (error) {
      flow.close();
      throw error;
    }
  });
}
