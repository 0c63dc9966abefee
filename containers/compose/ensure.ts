import { NetError } from "../../lib/error.ts";
import type { NetworkRequest, NetworkSpec } from "../../overlay/api/networks.ts";
import type { PlannedNetwork } from "./plan.ts";

/** Returns the change that `prepare` makes to a cluster network. Only the static addresses are ever updated. */
export function planAction(
  { addressing }: PlannedNetwork,
  current: NetworkSpec | undefined,
): "create" | "update" | "keep" {
  if (current === undefined) return "create";
  return addressing === undefined || Bun.deepEquals(addressing.static, current.static ?? []) ? "keep" : "update";
}

/** Creates or updates the cluster network, and waits until this node has applied it. */
export async function ensureClusterNetwork(
  change: (request: NetworkRequest) => Promise<unknown>,
  network: PlannedNetwork,
  current: NetworkSpec | undefined,
  dryRun: boolean,
): Promise<void> {
  const { key, name, project, internal, ipv6, addressing } = network;
  const request = { action: "ensure", name, project, internal, ...(ipv6 && { ipv6 }), ...addressing } as const;
  if (addressing !== undefined && current !== undefined && current.gateway === undefined) {
    throw new NetError("conflict", {
      tried: `use subnet ${addressing.subnet} for network ${key}`,
      reason: `cluster network ${name} already has the range ${current.subnet}, which the cluster selected`,
      remedy: "add --auto-subnet to keep that range, or run `dcos-net compose remove` first",
    });
  }
  if (planAction(network, current) === "update") {
    // A different subnet is the more useful error, so check the rest of the network first.
    await change({ ...request, dryRun: true });
    await change({ action: "update", name, static: addressing?.static, dryRun });
  }
  try {
    await change({ ...request, dryRun });
  } catch (error) {
    if (addressing === undefined || current !== undefined || !(error instanceof NetError)) throw error;
    if (error.code !== "conflict" && error.code !== "invalid") throw error;
    const remedies = [
      ...(error.code === "conflict"
        ? ["free the range (if this project's previous network uses it, run `docker compose down` on that node)"]
        : []),
      "change the file",
      ...(addressing.static.length === 0 ? ["add --auto-subnet to let the cluster select the range"] : []),
      `or add --local ${key} and run the network's services on one host`,
    ];
    throw new NetError(error.code, {
      tried: `use subnet ${addressing.subnet} for network ${key}`,
      reason: error.reason ?? error.message,
      remedy: remedies.join(", "),
    });
  }
}
