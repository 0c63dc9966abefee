import type { DisconnectedContainer } from "../observations.ts";
import { type ContainerInspection, shellSafeLinkName } from "./containers.ts";

/**
 * Detects containers that have lost their link, an address or a default route. Their connections fail without a packet,
 * so neither counters nor captures show them. A container that never had one of these is not reported.
 */
export class ContainerChanges {
  /** The last complete state of each container, by the index of its bridge port. */
  #intact = new Map<number, ContainerInspection>();

  update(inspections: readonly ContainerInspection[]): DisconnectedContainer[] {
    const current = new Map(inspections.map((inspection) => [inspection.port.index, inspection]));
    const intact = new Map(current);
    const found: DisconnectedContainer[] = [];
    for (const [index, before] of this.#intact) {
      const loss = findLoss(before, current.get(index));
      if (loss === undefined) continue;
      intact.set(index, before);
      found.push({ container: before.id, address: before.addresses[0]?.ip, ...loss });
    }
    this.#intact = intact;
    return found;
  }
}

type Loss = Pick<DisconnectedContainer, "change" | "command"> | undefined;

function findLoss(before: ContainerInspection, now: ContainerInspection | undefined): Loss {
  if (now === undefined) return undefined;
  if (before.port.up && !now.port.up) {
    const port = shellSafeLinkName(now.port);
    return { change: `its link ${port} on the host is down`, command: `ip link set dev ${port} up` };
  }
  if (before.isUp && !now.isUp) return { change: `its interface ${now.link} is down` };
  const families = new Set(now.addresses.map(({ ip }) => ip.includes(":")));
  // A secondary address can move between containers on purpose.
  const address = before.addresses.find(({ dev, ip }) => dev === before.link && !families.has(ip.includes(":")));
  if (address !== undefined) return { change: `it has lost its address ${address.ip}` };
  const family = before.routedFamilies.find((each) => !now.routedFamilies.includes(each));
  return family && { change: `it no longer has a usable IPv${family} default route` };
}
