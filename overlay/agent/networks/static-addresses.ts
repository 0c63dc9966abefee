import type { FeatureContext } from "../../../agent/feature.ts";
import {
  type AddressHolder,
  listLiveStaticHolders,
  listStaticHolders,
} from "../../../cluster/allocation/static-addresses.ts";
import { type ChangeSource, nodeName } from "../../../cluster/change-support.ts";
import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { NetError } from "../../../lib/error.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import type { NetworkObservation } from "./rules.ts";

/** The view lags if the container was just stopped on another node, or if this node has just booted. */
const RELEASE_WAIT_MS = 2000;

/** Rejects if a container on this node cannot have the static address. An unreachable node's container is ignored. */
export async function checkStaticAddress(
  { source, clock, config }: Pick<FeatureContext, "clock" | "config"> & { readonly source: ChangeSource },
  name: string,
  address: string,
): Promise<void> {
  const tried = `assign ${address} in network ${name}`;
  if (config.docker_tasks !== "on") {
    const reason = "this node does not publish its containers, so other nodes could not reach the address";
    throw new NetError("unsupported", { tried, reason, remedy: "run `dcos-net config set docker_tasks on`" });
  }
  const findHolder = () =>
    listLiveStaticHolders(source.facts.view.snapshot(), [{ name, static: [address] }]).find(
      ({ node }) => node !== source.self.id,
    );
  await pollUntil(clock, RELEASE_WAIT_MS, () => source.isSettled && findHolder() === undefined);
  const holder = findHolder();
  if (holder === undefined) return;
  const reason = `container ${describeHolder(source, holder)} has the address`;
  throw new NetError("conflict", { tried, reason, remedy: "stop that container first" });
}

/** Throws `busy` if a container has an address that is added to or removed from a network's static addresses. */
export function requireUnusedAddresses(
  source: ChangeSource,
  name: string,
  before: readonly string[],
  after: readonly string[],
  tried: string,
): void {
  const changed = [...new Set(before).symmetricDifference(new Set(after))];
  if (changed.length === 0) return;
  const [holder] = listStaticHolders(source.facts.view.snapshot().inventory, [{ name, static: changed }]);
  if (holder === undefined) return;
  const change = after.includes(holder.address) ? "become" : "stop being";
  throw new NetError("busy", {
    tried,
    reason: `${holder.address} cannot ${change} a static address while container ${describeHolder(source, holder)} has it`,
    remedy: "stop that container first; if its node is permanently gone, run `dcos-net node forget NODE`",
  });
}

/** Finds the static addresses that containers on several reachable nodes have. */
export function findDuplicateAddresses(
  source: ChangeSource,
  overlays: readonly Overlay[],
): NonNullable<NetworkObservation["duplicates"]> {
  const holders = listLiveStaticHolders(source.facts.view.snapshot(), overlays);
  return [...Map.groupBy(holders, ({ address }) => address)]
    .filter(([, all]) => all.some(({ node }) => node !== all[0]?.node))
    .map(([address, all]) => ({ address, holders: all.map((holder) => describeHolder(source, holder)) }));
}

function describeHolder(source: ChangeSource, { container, node }: AddressHolder): string {
  return `${container} on ${nodeName(source, node)}`;
}
