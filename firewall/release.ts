import type { Kernel } from "../kernel/kernel.ts";
import type { NftElement } from "../kernel/nft/nftables.ts";
import { endReleasedFlows } from "../kernel/packet-path/conntrack/end-flows.ts";
import { formatIp, type Ip } from "../lib/address.ts";
import { runAllSteps } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import type { FirewallTable, OwnedElement, OwnerFilter } from "./commands.ts";
import { DOCKER_PORTS } from "./docker-gateway.ts";
import { removeFirewallWhere } from "./firewall.ts";
import { elementAddresses, Holders } from "./holder.ts";
import { MASQUERADE } from "./masquerade.ts";
import { isCanaryOwner, isOwnerComment, networkComment } from "./owner.ts";
import { HOST_PORTS } from "./portmap-rules.ts";
import { FirewallRecords } from "./records.ts";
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
    endReleasedFlows(kernel, [...translated.flatMap(elementAddresses), ...(listAddresses?.() ?? [])]);
  };
  runAllSteps(usesFirewall ? [...detach, removeRulesAndFlows] : detach);
  releaseLeases?.();
}

/**
 * Releases the firewall entries of all previous holders of `addresses`, which are being reallocated on `network`.
 *
 * If the new holder `isMasqueraded`, its masquerade entry reveals any masqueraded predecessor, and the caller must pass
 * the result of `addFirewall` to {@link releasePreviousHolders}. The tables are then read only if some host port has no
 * such entry, so that a normal ADD does not slow down with the number of ports.
 */
export function clearAddresses(
  kernel: Kernel,
  files: Files,
  network: string,
  addresses: readonly Ip[],
  isMasqueraded = false,
): void {
  const texts = new Set(addresses.map(formatIp));
  const records = new FirewallRecords(kernel, files);
  const read = ({ family, name }: FirewallTable, set: string): NftElement[] =>
    kernel.nftables.elements(family, name, set) ?? [];
  const elements = [...new Set(addresses.map(({ family }) => family))].flatMap((family) => {
    const [ports, masquerade] = [HOST_PORTS[family], MASQUERADE[family]];
    if (isMasqueraded && records.isCoveredBy(ports, masquerade)) return [];
    return [
      ...PORT_SETS.flatMap((set) => read(ports, set)).filter(({ data }) => texts.has(data[0] ?? "")),
      ...read(masquerade, MASQUERADE_SET).filter(({ key }) => texts.has(key[0] ?? "")),
    ];
  });
  releasePreviousHolders(
    kernel,
    files,
    network,
    addresses,
    elements.map(({ comment }) => comment),
  );
}

/**
 * Releases the remaining entries of the `owners` that have lost `addresses` or a host port to a container on `network`.
 * A running container on another network keeps its entries, because separate networks can use the same subnet.
 */
export function releasePreviousHolders(
  kernel: Kernel,
  files: Files,
  network: string,
  addresses: readonly Ip[],
  owners: readonly (string | undefined)[],
): void {
  const holders = new Holders(kernel);
  const isStale = (owner: string): boolean =>
    !isCanaryOwner(owner) && (owner.startsWith(networkComment(network)) || holders.linkIndex(owner) === undefined);
  const stale = new Set<string | undefined>(owners.filter(isOwnerComment).filter(isStale));
  if (stale.size === 0) return;
  release(kernel, files, {
    isOwner: ({ comment }) => stale.has(comment),
    usesFirewall: true,
    listAddresses: () => addresses,
  });
}

function isTranslation({ set }: OwnedElement): boolean {
  return set === MASQUERADE_SET || PORT_SETS.includes(set);
}
