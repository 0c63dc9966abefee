import type { Kernel } from "../kernel/kernel.ts";
import { formatIp, type Ip } from "../lib/address.ts";
import { runAllSteps } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import type { OwnedElement, OwnerFilter } from "./commands.ts";
import { DOCKER_PORTS } from "./docker-gateway.ts";
import { removeFirewallWhere } from "./firewall.ts";
import { flushAddressFlows } from "./flows.ts";
import { elementAddresses, Holders } from "./holder.ts";
import { MASQUERADE } from "./masquerade.ts";
import { isOwnerComment, networkComment } from "./owner.ts";
import { HOST_PORTS } from "./portmap-rules.ts";
import { SHARED_TABLES } from "./tables.ts";

const TABLES = [...SHARED_TABLES, DOCKER_PORTS];
/** The sets whose elements direct traffic to a container's address, or translate traffic from it. */
const PORT_SETS = ["ports", "bound"];
const MASQUERADE_SET = "containers";

/** The resources of one or more attachments. */
export interface Release {
  /** Steps that remove the links and names. */
  readonly detach?: readonly (() => unknown)[];
  /** Selects the attachments' firewall entries. */
  readonly isOwner: OwnerFilter;
  /** If false, neither nftables nor conntrack is queried, because a query can load kernel modules. */
  readonly usesFirewall: boolean;
  /** Returns the addresses that the attachments still hold. The addresses in their firewall entries are implied. */
  readonly listAddresses?: () => readonly Ip[];
  readonly releaseLeases?: () => void;
}

/**
 * The release operation of all runtimes. Removes links, names, host ports, masquerading, bindings and conntrack
 * entries, and then the leases. If a step fails, the others still run, but the leases stay, so that an address is never
 * reallocated while anything leads to it. Repeating the operation is safe.
 */
export function release(kernel: Kernel, files: Files, resources: Release): void {
  const { detach = [], isOwner, usesFirewall, listAddresses, releaseLeases } = resources;
  const removeRulesAndFlows = (): void => {
    const translated = removeFirewallWhere(kernel, files, TABLES, isOwner).filter(isTranslation);
    flushAddressFlows(kernel, [...translated.flatMap(elementAddresses), ...(listAddresses?.() ?? [])]);
  };
  runAllSteps(usesFirewall ? [...detach, removeRulesAndFlows] : detach);
  releaseLeases?.();
}

/**
 * Releases the firewall entries of all previous holders of `addresses`, which are being reallocated on `network`. A
 * running container on another network keeps its entries, because separate networks can use the same subnet.
 * If the new holder `isMasqueraded`, the masquerade table is not read, because its own entry replaces a stale one.
 */
export function clearAddresses(
  kernel: Kernel,
  files: Files,
  network: string,
  addresses: readonly Ip[],
  isMasqueraded = false,
): void {
  const texts = new Set(addresses.map(formatIp));
  const holders = new Holders(kernel);
  const isStale = (comment: string): boolean =>
    comment.startsWith(networkComment(network)) || holders.linkIndex(comment) === undefined;
  const owners = new Set<string | undefined>();
  for (const family of new Set(addresses.map((ip) => ip.family))) {
    const [ports, masquerade] = [HOST_PORTS[family], MASQUERADE[family]];
    const elements = [
      ...PORT_SETS.flatMap((set) => kernel.nftables.elements(ports.family, ports.name, set) ?? []),
      ...(isMasqueraded ? [] : (kernel.nftables.elements(masquerade.family, masquerade.name, MASQUERADE_SET) ?? [])),
    ];
    for (const { key, data, comment } of elements) {
      // A port's value is an address and a port number. A masquerade element has the address as its key.
      const address = (data.length > 1 ? data[0] : key[0]) ?? "";
      if (texts.has(address) && isOwnerComment(comment) && isStale(comment)) owners.add(comment);
    }
  }
  if (owners.size > 0) release(kernel, files, { isOwner: ({ comment }) => owners.has(comment), usesFirewall: true });
}

function isTranslation({ set }: OwnedElement): boolean {
  return set === MASQUERADE_SET || PORT_SETS.includes(set);
}
