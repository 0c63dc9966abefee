import { sortAddresses } from "../../cluster/networks/flat.ts";
import { formatIp, formatPrefix, networkPrefix, overlaps, tryParsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { hasIpv6 } from "./driver-options.ts";
import type { ComposeModel, ComposeNetwork } from "./model.ts";

/** The options of the flat cluster network that provides a Compose file's subnet. The leader validates them. */
export interface Addressing {
  readonly subnet: string;
  readonly gateway: string;
  readonly dynamic?: string;
  readonly static: string[];
}

/** Reads a network's `ipam.config` and its services' static addresses. Without `addressing`, the cluster chooses. */
export function planAddressing(
  { services, networks }: ComposeModel,
  key: string,
  autoSubnet: boolean,
  keptAddresses: readonly string[],
): { readonly addressing?: Addressing; readonly problems: string[] } {
  const definition = networks[key] ?? {};
  const usesIpv6 = hasIpv6(definition);
  // Docker ignores IPv6 subnets and addresses unless IPv6 is enabled.
  const pools = (definition.ipam?.config ?? []).filter(({ subnet }) => usesIpv6 || !subnet?.includes(":"));
  const [pool, ...others] = autoSubnet ? [] : pools;
  const reason = autoSubnet ? "--auto-subnet replaces the subnet" : "the network has no subnet in ipam.config";
  const addresses = Object.values(services).flatMap((service) => service.networks?.[key]?.ipv4_address || []);
  const problems = Object.entries(services).flatMap(([name, service]) => {
    const { ipv4_address, ipv6_address } = service.networks?.[key] ?? {};
    if (ipv6_address && usesIpv6)
      return `service ${name} has the static address ${ipv6_address}, but only IPv4 addresses can be static`;
    return ipv4_address && pool === undefined
      ? `service ${name} has the static address ${ipv4_address}, but ${reason}`
      : [];
  });
  if (pool === undefined) return { problems };
  const subnet = tryParsePrefix(pool.subnet ?? "");
  if (subnet?.ip.family !== 4 || others.length > 0 || usesIpv6) {
    const hint = addresses.length === 0 ? " (--auto-subnet lets the cluster select the ranges)" : "";
    return {
      problems: [...problems, `ipam.config must have exactly one IPv4 subnet, and IPv6 must be disabled${hint}`],
    };
  }
  // Docker ignores host bits in both ranges.
  const network = networkPrefix(subnet);
  const range = tryParsePrefix(pool.ip_range ?? "");
  const dynamic = range === undefined ? pool.ip_range : formatPrefix(networkPrefix(range));
  const addressing = {
    subnet: formatPrefix(network),
    gateway: pool.gateway || formatIp({ family: 4, value: network.ip.value + 1n }),
    ...(dynamic && { dynamic }),
    static: sortAddresses([...keptAddresses, ...addresses, ...Object.values(pool.aux_addresses ?? {})]),
  };
  return { addressing, problems };
}

/**
 * Throws `conflict` if a subnet in the file overlaps a cluster network other than `own`. Docker's allocator does not
 * know the cluster's ranges, so it would create a local network with a conflicting route.
 */
export function requireFreeSubnets(
  key: string,
  { ipam }: ComposeNetwork,
  existing: readonly NetworkSpec[],
  own?: string,
): void {
  const subnets = (ipam?.config ?? []).flatMap(({ subnet }) => tryParsePrefix(subnet ?? "") ?? []);
  for (const { name, project, subnet, subnet6 } of existing) {
    const ranges = [subnet, subnet6].flatMap((text) => tryParsePrefix(text ?? "") ?? []);
    const taken = subnets.find((each) => ranges.some((range) => overlaps(each, range)));
    if (taken === undefined || name === own) continue;
    const removal = project === undefined ? `network rm ${name}` : `compose remove --project-name ${project}`;
    const replacement = own === undefined ? "" : ", add --auto-subnet if no service depends on the subnet";
    throw new NetError("conflict", {
      tried: `use subnet ${formatPrefix(taken)} for network ${key}`,
      reason: `it overlaps cluster network ${name}`,
      remedy: `change the file${replacement}, or free the range with \`dcos-net ${removal}\``,
    });
  }
}
