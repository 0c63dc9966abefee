import { memoWeak } from "../lib/collections/memo.ts";
import { NOMAD_RUNTIME } from "../lib/host/container-records.ts";
import { compareText } from "../lib/text/compare.ts";
import { PODMAN_FRAMEWORK } from "./adapters/file/podman-files.ts";
import { prefer } from "./reachable.ts";
import type { WorkloadKind } from "./record.ts";
import type { Inventory, Workload } from "./workload.ts";

const DETAIL: Readonly<Record<WorkloadKind, number>> = { task: 2, container: 1, attachment: 0 };

/** Returns true if packets from node `self` to the address can reach the workload. */
export function canHold(workload: Workload, address: string, self: string | undefined): boolean {
  const scope = workload.addresses.find((each) => each.address === address)?.scope;
  if (scope === undefined || workload.selector === undefined || workload.state === "terminal") return false;
  return scope !== "node" || workload.node === self;
}

/**
 * Selects the holder of an address: the latest claimant. On one node, a task describes the same container as a report
 * without a task, so only the most detailed kind competes. A pod is represented by its first task. The result is
 * independent of the order of the claimants.
 */
export function chooseHolder(
  claimants: readonly Workload[],
  address: string,
  self: string | undefined,
): Workload | undefined {
  const eligible = claimants.filter((each) => canHold(each, address, self));
  if (eligible.length < 2) return eligible[0];
  // Outside the overlays, an address on a local bridge hides the same address elsewhere.
  const isOnOverlay = eligible[0]?.addresses.some((each) => each.address === address && each.scope === "overlay");
  const visible = isOnOverlay ? eligible : prefer(eligible, ({ node }) => node === self);
  const detail = new Map<string, number>();
  for (const each of visible) detail.set(each.node, Math.max(detailOf(each), detail.get(each.node) ?? 0));
  const competing = visible.filter((each) => detailOf(each) === detail.get(each.node));
  const first = (a: Workload, b: Workload): Workload => (compareText(b.id, a.id) < 0 ? b : a);
  const latest = competing.reduce((a, b) => (a.since === b.since ? first(a, b) : b.since > a.since ? b : a));
  return latest.pod === undefined ? latest : competing.filter(({ pod }) => pod === latest.pod).reduce(first);
}

/** Returns the tasks of the workload's pod that share its addresses, first task first, or else only the workload. */
export function listPodMembers(
  inventory: Inventory,
  workload: Workload,
  addresses: readonly string[],
): readonly Workload[] {
  const [address] = addresses;
  if (workload.pod === undefined || address === undefined) return [workload];
  return groupByPod(inventory.claimants(address)).get(workload.pod) ?? [workload];
}

/** Gives a pod the labels and groups of all its tasks. In a conflict, the first task's label is used. */
export function mergeLabelsAndGroups(members: readonly Workload[]): { labels: Workload["labels"]; groups: string[] } {
  return {
    labels: Object.fromEntries(members.toReversed().flatMap(({ labels }) => Object.entries(labels))),
    groups: [...new Set(members.flatMap(({ networkGroups }) => networkGroups))].sort(),
  };
}

/** Each of a thousand members may ask for the others. */
const groupByPod = memoWeak((claimants: readonly Workload[]) =>
  Map.groupBy(
    claimants.filter(({ state }) => state !== "terminal").sort((a, b) => compareText(a.id, b.id)),
    ({ pod }) => pod,
  ),
);

/** A task file that describes a Nomad allocation or a Podman container takes precedence, as for any CNI container. */
function detailOf({ kind, runtime }: Workload): number {
  return DETAIL[runtime === NOMAD_RUNTIME || runtime === PODMAN_FRAMEWORK ? "container" : kind];
}
