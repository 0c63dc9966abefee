import type { Directive } from "./directive.ts";
import { type Backend, endpointOf, type Server } from "./pool.ts";

// HAProxy 2.6 cannot safely delete a server at runtime. Each backend therefore has preallocated servers, called slots.
// Adding a task sets a free slot's address, which needs no reload. The runtime API cannot change a server's options, so
// a backend has one group of slots for each distinct set of options.

/** An occupied slot. Free slots are represented by undefined. */
export interface Slot extends Pick<Server, "ip" | "port" | "weight" | "checkPort"> {
  /** In a configuration file, starts the server with health checks but without traffic. */
  readonly isHeld?: boolean;
}
/** The ordered slots of each group, keyed by group name. */
export type Layout = ReadonlyMap<string, readonly (Slot | undefined)[]>;

/** The servers of a backend that have the same options. */
export interface SlotGroup {
  /** The backend name, followed by `/` and a hash of the options if there are any. */
  readonly name: string;
  readonly options: Directive | undefined;
  readonly servers: readonly Server[];
}

/** The minimum slot count, which leaves a small backend room for two overlapping deployments. */
const MIN_SLOTS = 8;

export function groupName(backend: string, options: Directive | undefined): string {
  return options === undefined ? backend : `${backend}/${Bun.hash.crc32(options).toString(16)}`;
}

/** Groups a backend's servers by their options. The group without options comes first and always exists. */
export function listSlotGroups(
  { name, servers, targets = [] }: Pick<Backend, "name" | "servers" | "targets">,
  additionalOptions: readonly Directive[] = [],
): SlotGroup[] {
  const byOptions = Map.groupBy(servers, ({ options }) => options);
  const sorted = [...new Set([...byOptions.keys(), ...targets.map(({ options }) => options), ...additionalOptions])]
    .filter((options) => options !== undefined)
    .sort();
  return [undefined, ...sorted].map((options) => {
    return { name: groupName(name, options), options, servers: byOptions.get(options) ?? [] };
  });
}

/** Returns the slot's HAProxy server name, such as `s1` or `s1.5e0a14c2`. */
export function slotName(group: string, index: number): string {
  const [, hash] = group.split("/");
  return hash === undefined ? `s${index + 1}` : `s${index + 1}.${hash}`;
}

/** Reverses {@link slotName}. Returns undefined for a server that is not a slot. */
export function parseSlotName(backend: string, server: string): { group: string; index: number } | undefined {
  const [, number, hash] = /^s([1-9]\d{0,6})(?:\.([0-9a-f]+))?$/.exec(server) ?? [];
  if (number === undefined) return undefined;
  return { group: hash === undefined ? backend : `${backend}/${hash}`, index: Number(number) - 1 };
}

/**
 * Returns a group's slot count. Allocates two slots per server, because a deployment starts new tasks before it stops
 * the old tasks. Keeps the current count if it is sufficient, because resizing requires a reload.
 */
export function computeSlotCount(servers: number, currentCount: number): number {
  return currentCount >= Math.max(1, servers) ? currentCount : Math.max(MIN_SLOTS, 2 * servers);
}

/** An update to one slot. */
export interface SlotStep {
  readonly index: number;
  /** The new endpoint. Absent if unchanged. */
  readonly to?: Omit<Slot, "weight">;
  /** Marks the server down until it passes a health check. */
  readonly mustProve?: boolean;
  /** A weight of 0 stops new connections. */
  readonly weight: number;
}

export interface SlotPlan {
  /** Ordered so that new servers are enabled before old servers are disabled. */
  readonly steps: readonly SlotStep[];
  readonly after: readonly (Slot | undefined)[];
  /** The number of servers that did not get a slot. */
  readonly left: number;
}

/** Plans the updates that make the slots match `servers`. Existing servers keep their slots. */
export function planSlots(slots: readonly (Slot | undefined)[], servers: Backend["servers"]): SlotPlan {
  const desired = new Set(servers.map(endpointOf));
  const indexByEndpoint = new Map<string, number>();
  for (const [index, slot] of slots.entries()) if (slot !== undefined) indexByEndpoint.set(endpointOf(slot), index);
  const free = listFreeSlots(slots, desired);
  const after = slots.map((slot) => (slot !== undefined && desired.has(endpointOf(slot)) ? slot : undefined));
  const steps: SlotStep[] = [];
  let left = 0;
  for (const { ip, port, weight, checkPort, mustProve } of servers) {
    const server = { ip, port, weight, ...(checkPort !== undefined && { checkPort }) };
    const index = indexByEndpoint.get(endpointOf(server)) ?? free.shift();
    if (index === undefined) {
      left += 1;
      continue;
    }
    const step = planSlotStep(server, index, after[index]);
    const isAdmitted = weight > 0 && (after[index]?.weight ?? 0) === 0;
    if (step !== undefined) steps.push(mustProve === true && isAdmitted ? { ...step, mustProve } : step);
    after[index] = server;
  }
  // Disable the slots of removed servers, unless they were reassigned.
  const idle = slots.flatMap((slot, index) => {
    return slot !== undefined && slot.weight > 0 && after[index] === undefined ? [{ index, weight: 0 }] : [];
  });
  const [enabling, disabling] = [steps.filter(({ weight }) => weight > 0), steps.filter(({ weight }) => weight === 0)];
  return { steps: [...enabling, ...disabling, ...idle], after, left };
}

/** Returns undefined if the slot is already up to date. */
function planSlotStep({ weight, ...to }: Slot, index: number, before: Slot | undefined): SlotStep | undefined {
  if (before === undefined || before.checkPort !== to.checkPort) return { index, to, weight };
  return before.weight === weight ? undefined : { index, weight };
}

/** Lists unused slots first, then the slots of removed servers. */
function listFreeSlots(slots: readonly (Slot | undefined)[], desired: ReadonlySet<string>): number[] {
  const indexes = slots.map((_, index) => index);
  const isGone = (index: number): boolean => {
    const slot = slots[index];
    return slot !== undefined && !desired.has(endpointOf(slot));
  };
  return [...indexes.filter((index) => slots[index] === undefined), ...indexes.filter(isGone)];
}
