import { bridgeName } from "../../cluster/networks/subnet.ts";
import { digest } from "../../firewall/owner.ts";
import { findTruncatedBridge } from "../../history/migrations/cni.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatPrefix, offsetIp, overlaps, type Prefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { readConfiguredNetworks } from "./cni-networks.ts";

/** The first candidate subnet. It avoids the default ranges of Podman, Docker and Kubernetes. */
const FIRST_CANDIDATE = parsePrefix("10.91.0.0/24");
const MAX_LINK_NAME = 15;
const MAX_CANDIDATES = 256;
/** Shorter prefixes are aggregate or default routes, which do not show that a particular subnet is in use. */
const MIN_PREFIX_LENGTH = 13;

export interface SubnetContext {
  readonly files: Files;
  readonly kernel: Pick<Kernel, "routes">;
  /** Directory with the CNI configurations of this host. */
  readonly cniDir: string;
  /** Additional subnets that are in use but have no route. */
  readonly others?: readonly Prefix[];
}

/**
 * Lists the subnets in use on this host, each with a description of the network or route that uses it. Excludes the
 * network `name`, because the user may be recreating that network.
 */
function listUsedSubnets(
  name: string,
  subnets: readonly Prefix[],
  { files, kernel, cniDir, others = [] }: SubnetContext,
): readonly (readonly [Prefix, string])[] {
  const { networks } = readConfiguredNetworks(files, cniDir);
  const configured = [...networks.values()].flatMap((network) =>
    network.name === name ? [] : network.sets.flat().map(({ subnet }) => [subnet, `network ${network.name}`] as const),
  );
  const ownBridge = chooseBridgeName(name, subnets, { files, kernel, cniDir });
  const routed = kernel
    .routes()
    .filter(({ dst, dev }) => dst.length >= MIN_PREFIX_LENGTH && dev !== ownBridge && dev !== bridgeName("p", name))
    .map(({ dst, dev }) => [dst, `a route${dev === undefined ? "" : ` on ${dev}`}`] as const);
  return [...configured, ...routed, ...others.map((subnet) => [subnet, "another Podman network"] as const)];
}

/** Returns the bridge name for a new sample network. A long name ends in a hash, so that similar names differ. */
export function sampleBridgeName(name: string): string {
  const fullName = `cni-${name}`;
  return fullName.length <= MAX_LINK_NAME
    ? fullName
    : `cni-${name.slice(0, 3)}-${digest(name)}`.slice(0, MAX_LINK_NAME);
}

/** Like {@link sampleBridgeName}, but preserves the bridge of an existing network. */
export function chooseBridgeName(
  name: string,
  subnets: readonly Prefix[],
  { files, kernel, cniDir }: SubnetContext,
): string {
  const networks = [...readConfiguredNetworks(files, cniDir).networks.values()];
  return findTruncatedBridge(name, subnets, networks, kernel) ?? sampleBridgeName(name);
}

/**
 * Returns a subnet that is unused on this host. If the network is already configured, returns its current subnet.
 * Throws a NetError `exhausted` if no subnet is free.
 */
export function findFreeSubnet(name: string, context: SubnetContext): Prefix {
  const currentSubnet = readConfiguredNetworks(context.files, context.cniDir).networks.get(name)?.sets[0]?.[0].subnet;
  if (currentSubnet?.ip.family === 4) return currentSubnet;
  const usedSubnets = listUsedSubnets(name, [], context);
  for (let number = 0; number < MAX_CANDIDATES; number++) {
    const ip = offsetIp(FIRST_CANDIDATE.ip, number * 256) ?? FIRST_CANDIDATE.ip;
    const subnet = { ip, length: FIRST_CANDIDATE.length };
    if (!usedSubnets.some(([other]) => overlaps(other, subnet))) return subnet;
  }
  throw new NetError("exhausted", {
    tried: `find a free subnet for network ${name}`,
    reason: `${formatPrefix(FIRST_CANDIDATE)} and the next ${MAX_CANDIDATES - 1} subnets are in use`,
    remedy: "specify a subnet with --subnet",
  });
}

/** Returns a message for each of `subnets` that overlaps a subnet that is already in use. */
export function findSubnetConflicts(name: string, subnets: readonly Prefix[], context: SubnetContext): string[] {
  const usedSubnets = listUsedSubnets(name, subnets, context);
  return subnets.flatMap((subnet) => {
    const other = usedSubnets.find(([prefix]) => overlaps(prefix, subnet));
    return other === undefined
      ? []
      : [`${formatPrefix(subnet)} is also used by ${other[1]} (${formatPrefix(other[0])})`];
  });
}
