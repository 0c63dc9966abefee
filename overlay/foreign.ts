import type { Cluster, NodeSubnets, Overlay } from "../cluster/networks/cluster.ts";
import { bridgeName, overlayRange } from "../cluster/networks/subnet.ts";
import type { Link, LinkAddress } from "../kernel/kernel.ts";
import { addressKey } from "../kernel/object-keys.ts";
import { contains, formatPrefix, tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import type { DesiredState } from "./table.ts";

/** The DC/OS lease directory. Like the containers, it does not survive a reboot. */
export const DCOS_LEASES = "/var/run/dcos/cni/networks";
/** Alias prefix of links created by dcos-net. */
const OUR_ALIAS = "dcos-net ";

interface HostLinks {
  readonly links: readonly Link[];
  readonly addresses: readonly LinkAddress[];
}

/**
 * Describes overlay links that another program configured with conflicting values. While any such link exists, the
 * overlay must not be modified: correcting a gateway would disconnect running containers. Links that already match the
 * desired state are reused and are not reported.
 */
export function findLinkConflicts(
  cluster: Cluster,
  self: string,
  desired: DesiredState,
  observed: HostLinks,
): string[] {
  const subnets = cluster.nodes.find(({ name }) => name === self)?.subnets;
  const found = observed.links.filter(({ alias }) => alias?.startsWith(OUR_ALIAS) !== true);
  const link = (name: string, kind: Link["kind"]) => found.find((each) => each.name === name && each.kind === kind);
  const tunnel = desired.vtep && link(desired.vtep.name, "vxlan");
  // If another kind of link has the tunnel's name, the plan would treat that link's addresses, routes and neighbor
  // entries as managed resources.
  const conflictingLink = found.find(({ name, kind }) => name === desired.vtep?.name && kind !== "vxlan");
  return [
    ...(conflictingLink === undefined
      ? []
      : [`${conflictingLink.name} is a ${conflictingLink.kind ?? "hardware"} link, not a vxlan`]),
    ...(tunnel === undefined ? [] : findTunnelConflicts(tunnel, desired, observed)),
    ...(desired.scope.isTunnelOnly ? [] : cluster.overlays).flatMap((overlay) => {
      const cni = link(bridgeName("m", overlay.name), "bridge");
      const docker = link(bridgeName("d", overlay.name), "bridge");
      return [
        ...(cni === undefined ? [] : findUnexpectedAddresses(cni, desired, observed)),
        ...(docker === undefined
          ? []
          : findAddressesOutsideSubnet(docker, overlay, subnets?.get(overlay.name), observed)),
      ];
    }),
  ];
}

/** Describes the addresses of the Mesos and Docker bridges that the other nodes do not route to this node. */
export function findMisplacedBridges({ overlays, nodes }: Cluster, self: string, observed: HostLinks): string[] {
  const subnets = nodes.find(({ name }) => name === self)?.subnets;
  return overlays.flatMap((overlay) =>
    observed.links
      .filter(({ name }) => name === bridgeName("m", overlay.name) || name === bridgeName("d", overlay.name))
      .flatMap((link) => findAddressesOutsideSubnet(link, overlay, subnets?.get(overlay.name), observed)),
  );
}

/**
 * Reports DC/OS leases outside `dataDir`. The IPAM allocator cannot see those leases and could allocate the same
 * addresses again.
 */
export function findForeignLeases(files: Files, dataDir: string | undefined, { networks }: DesiredState): string[] {
  if (dataDir !== undefined && normalizeRunPath(dataDir) === normalizeRunPath(DCOS_LEASES)) return [];
  return networks.flatMap(({ name }) => {
    const leases = files.list(`${DCOS_LEASES}/${name}`).filter((file) => tryParseIp(file) !== undefined);
    return leases.length === 0 ? [] : `${DCOS_LEASES}/${name} has ${leases.length} leases outside data_dir`;
  });
}

/** Builds the error for a conflicting network. */
export function foreignNetworkError(found: readonly string[]): NetError {
  return new NetError("conflict", {
    tried: "configure the overlay",
    reason: `another program manages a conflicting network on this node: ${found.join("; ")}`,
    remedy:
      "run `dcos-net migrate plan` to migrate a DC/OS node with its addresses, or remove the listed resources " +
      "if no container needs them; nothing was changed",
  });
}

function findTunnelConflicts(link: Link, desired: DesiredState, observed: HostLinks): string[] {
  const addresses = findUnexpectedAddresses(link, desired, observed);
  const { vtep } = desired;
  const isUsed = observed.addresses.some(({ dev, scope }) => dev === link.name && scope !== "link");
  if (vtep === undefined || !isUsed) return addresses;
  const { vni, port } = link.vxlan ?? {};
  const differences = [
    ...(link.mac === vtep.mac ? [] : [`MAC address ${link.mac}, not ${vtep.mac}`]),
    ...(vni === vtep.vni ? [] : [`VNI ${vni}, not ${vtep.vni}`]),
    ...(port === vtep.port ? [] : [`port ${port}, not ${vtep.port}`]),
  ];
  return [...addresses, ...differences.map((difference) => `${link.name} has ${difference}`)];
}

/** Describes addresses on the link that are not in the desired state. */
function findUnexpectedAddresses({ name }: Link, desired: DesiredState, observed: HostLinks): string[] {
  const { addresses, optionalAddress } = desired;
  const wanted = [...addresses.values()].filter(({ dev }) => dev === name).map(({ address }) => formatPrefix(address));
  const instead = wanted.length === 0 ? "but should have no address" : `not ${wanted.join(" and ")}`;
  return observed.addresses
    .filter((entry) => entry.dev === name && entry.scope !== "link" && !addresses.has(addressKey(entry)))
    .filter((entry) => addressKey(entry) !== optionalAddress)
    .map(({ address }) => `${name} has ${formatPrefix(address)}, ${instead}`);
}

/** Another program manages the bridge, so only check that its addresses are in this node's subnet. */
function findAddressesOutsideSubnet(
  { name }: Link,
  overlay: Overlay,
  own: NodeSubnets | undefined,
  observed: HostLinks,
): string[] {
  return observed.addresses.flatMap(({ dev, address }) => {
    const { family } = address.ip;
    const range = dev === name ? overlayRange(overlay, family) : undefined;
    if (range === undefined || !contains(range.subnet, address.ip)) return [];
    const subnet = family === 4 ? own?.v4 : own?.v6;
    if (subnet !== undefined && contains(subnet, address.ip)) return [];
    const part =
      subnet === undefined ? "this node has no subnet in the overlay" : `this node's subnet is ${formatPrefix(subnet)}`;
    return `${name} has ${formatPrefix(address)}, but ${part}`;
  });
}

/** `/var/run` is a symlink to `/run` on current distributions. */
function normalizeRunPath(path: string): string {
  return path.replace(/^\/var\/run\//, "/run/").replace(/\/+$/, "");
}
