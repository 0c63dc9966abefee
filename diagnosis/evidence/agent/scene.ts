import type { Kernel, Link, LinkAddress } from "../../../kernel/kernel.ts";
import { readLinkFlags } from "../../../kernel/links/state.ts";
import type { Direction, Packet, SeenEvent } from "../../../kernel/trace/events.ts";
import { contains, formatIp, formatPrefix, type Prefix, parseIp } from "../../../lib/address.ts";
import type { CapturedFlow, ConditionEvent, EvidenceEvent } from "../model.ts";
import type { AttachedContainer } from "./containers.ts";

/** An open namespace at the end of a capture. */
export interface Site {
  readonly kernel: Kernel;
  readonly container?: AttachedContainer | undefined;
  readonly events: readonly EvidenceEvent[];
  readonly isTraced: boolean;
  readonly watchesNat: boolean;
}

/** The input of the functions that read the kernel's state along a flow's path on this node. */
export interface Scene {
  readonly flow: CapturedFlow;
  readonly host: Site;
  /** The host and the containers that are open so far. */
  readonly sites: readonly Site[];
  readonly containers: readonly AttachedContainer[];
  /** Returns undefined if the container has exited. */
  open(container: AttachedContainer): Site | undefined;
  /** Returns all addresses of the workload that has this address. */
  listWorkloadAddresses(address: string): readonly string[];
}

/** A condition, and the namespace in which it can be repaired. */
export type Observation = readonly [site: Site, event: ConditionEvent];
export type Details = Omit<ConditionEvent, "type" | "packet" | "condition">;

export function observe(
  site: Site,
  packet: Packet,
  condition: ConditionEvent["condition"],
  details: Details = {},
): Observation {
  return [site, { type: "condition", condition, packet, ...details }];
}

/** Lists the sightings of one direction at the IP hooks, or at the bridge hooks. */
export function listSightings({ events }: Site, direction: Direction, family: "inet" | "bridge" = "inet"): SeenEvent[] {
  return events.filter(
    (event): event is SeenEvent =>
      event.type === "seen" && event.family === family && event.packet.direction === direction,
  );
}

export function findLink({ kernel }: Site, index: number | undefined): Link | undefined {
  return index === undefined ? undefined : kernel.linkAt(index);
}

export function findOwnAddress({ kernel }: Site, address: string) {
  return kernel.addresses().find((each) => formatIp(each.address.ip) === address);
}

/** Returns the details of a condition that concerns one of a namespace's addresses. */
export function describeAddress({ dev, address }: LinkAddress): Details {
  return { address: formatIp(address.ip), device: dev, value: formatPrefix(address) };
}

export function readFlags({ kernel }: Site, link: Link) {
  return kernel.enter(() => readLinkFlags(link.index));
}

/** Returns the host's address on a bridge whose subnet contains `address`. */
export function findGateway(
  { kernel }: Pick<Site, "kernel">,
  address: string,
): { bridge: Link; gateway: Prefix } | undefined {
  const ip = parseIp(address);
  for (const { dev, address: gateway } of kernel.addresses()) {
    const bridge = contains(gateway, ip) ? kernel.link(dev) : undefined;
    if (bridge?.kind === "bridge") return { bridge, gateway };
  }
  return undefined;
}

/** Returns the gateway that a container with this address needs, unless the container has a default route. */
export function findMissingGateway({ host }: Scene, { kernel }: Site, address: string): string | undefined {
  const gateway = findGateway(host, address)?.gateway.ip;
  if (gateway === undefined || kernel.routes({ family: gateway.family }).some(({ dst }) => dst.length === 0))
    return undefined;
  return formatIp(gateway);
}
