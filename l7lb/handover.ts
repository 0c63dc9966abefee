import { type Config, readSlotGroups } from "./config.ts";
import { slotReference } from "./control.ts";
import { endpointOf, type Server } from "./pool.ts";
import type { BackendState, SlotState } from "./server-state.ts";
import { groupName, type Layout, planSlots, type Slot } from "./slots.ts";

/** Carries server state from the current worker to the next one, which would consider every server healthy. */
export interface Handover {
  /** The initial slots. Servers keep their slots, and servers that are not known to work are held. */
  readonly layout: Layout;
  /** The endpoints that are down, by backend. */
  readonly down: ReadonlyMap<string, ReadonlySet<string>>;
  /** Commands for the new worker, which would otherwise mark a healthy server down after one failed check. */
  readonly commands: readonly string[];
}

export interface CurrentWorker {
  readonly config: Config;
  readonly backends: ReadonlyMap<string, BackendState>;
}

export function planHandover(
  next: Config,
  current: CurrentWorker | undefined,
  serversOf: (backend: string) => readonly Server[],
): Handover {
  const layout = new Map<string, (Slot | undefined)[]>();
  const down = new Map<string, Set<string>>();
  const commands: string[] = [];
  const unchanged = new Set(current?.config.sections);
  const backends = new Set(next.sections.flatMap(readSlotGroups).map(({ backend }) => backend));
  // A backend's name includes its service port, so a server can move to a backend with another name.
  const moved = indexEnabledSlots(
    [...(current?.backends ?? [])].flatMap(([name, old]) => (backends.has(name) ? [] : [old])),
  );
  for (const section of next.sections) {
    for (const { backend, name, count } of readSlotGroups(section)) {
      const groups = current?.backends.get(backend);
      const known = groups === undefined ? moved : indexEnabledSlots([groups]);
      const servers = serversOf(backend).filter(({ options }) => groupName(backend, options) === name);
      const unproven = new Set(servers.filter(({ mustProve }) => mustProve).map(endpointOf));
      const before = Array.from({ length: count }, (_, index) => groups?.get(name)?.slots[index]);
      const slots = planSlots(before, servers).after.map((slot, index) => {
        if (slot === undefined || slot.weight === 0) return slot;
        const state = known.get(endpointOf(slot));
        if (state?.isDown) down.set(backend, (down.get(backend) ?? new Set<string>()).add(endpointOf(slot)));
        if (state?.hasPassed && unchanged.has(section))
          commands.push(`set server ${slotReference(name, index)} health up`);
        return { ...slot, isHeld: state?.isDown ?? unproven.has(endpointOf(slot)) };
      });
      layout.set(name, slots);
    }
  }
  return { layout, down, commands };
}

function indexEnabledSlots(backends: readonly BackendState[]): Map<string, SlotState> {
  const slots = backends.flatMap((groups) => [...groups.values()].flatMap((group) => group.slots));
  return new Map(slots.flatMap((slot) => (slot !== undefined && slot.weight > 0 ? [[endpointOf(slot), slot]] : [])));
}
