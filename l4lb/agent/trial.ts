import { TrialNetwork } from "../../agent/host/trial-network.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { ScratchNamespaces } from "../../kernel/scratch-namespaces.ts";
import type { DataplaneFactories } from "../choose-dataplane.ts";

/**
 * Adds a self-test to the nftables data plane factory. The factory first makes a test connection in temporary network
 * namespaces and throws if the connection fails, so that the `auto` setting falls back to the next data plane. The
 * other data planes cannot be tested in isolation, because they affect the host's cgroup and containers.
 */
export function withSelfTest(factories: DataplaneFactories): DataplaneFactories {
  const open = factories.get("nftables");
  if (open === undefined) return factories;
  return new Map(factories).set("nftables", (kernel: Kernel) => {
    using scratch = new ScratchNamespaces(kernel);
    tryCreateNetwork(scratch)?.balance(open);
    return open(kernel);
  });
}

/**
 * Returns undefined if the agent cannot create namespaces. The self-test is then skipped, because the data plane may
 * still work.
 */
function tryCreateNetwork(scratch: ScratchNamespaces): TrialNetwork | undefined {
  try {
    return new TrialNetwork(scratch);
  } catch {
    return undefined;
  }
}
