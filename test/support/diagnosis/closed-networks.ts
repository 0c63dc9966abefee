import type { FoundWorkload } from "../../../agent/http/workloads.ts";
import type { NetworkContext } from "../../../diagnosis/trace/closed.ts";
import type { TraceOrigin } from "../../../diagnosis/trace/origin.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { parseIp } from "../../../lib/address.ts";

/** Returns a kernel that has one address and no routes. */
function createKernel(address: string): Kernel {
  const addresses = () => [{ scope: "global", dev: "eth0", address: { ip: parseIp(address), length: 24 } }];
  return { addresses, enter: () => [] } as unknown as Kernel;
}

/** A node with the two closed networks of a Compose project. */
export const CLOSED_NETWORKS = {
  kernel: createKernel("10.0.0.1"),
  networks: [
    { name: "back", subnet: "9.1.0.0/16", subnet6: "fd01::/64", closed: true },
    { name: "front", subnet: "9.2.0.0/16", closed: true },
  ],
} as NetworkContext;

/** A container that is only on the network `front`. */
export const FRONT_ORIGIN = { kernel: createKernel("9.2.0.2"), isContainer: true } as TraceOrigin;

/** An unlabeled container that is on both networks. */
export const API_ON_BOTH = {
  addresses: ["9.1.0.3", "fd01::3", "9.2.0.3"].map((address) => ({ address, scope: "overlay" })),
  ports: [{ protocol: "tcp", container: 80, vips: [] }],
  tasks: [],
} as unknown as FoundWorkload;
