import { type Backend, endpointOf, type Server } from "./pool.ts";

// HAProxy 2.6 can't safely forget a server that it has. So every backend has more of them than it needs, *slots*, and a
// task gets one by its address: no reload when tasks come and go.

/** What a slot has; undefined: free. */
export type Slot = Omit<Server, "task" | "mustProve">;
/** The slots of each backend, in their order. */
export type Layout = ReadonlyMap<string, readonly (Slot | undefined)[]>;

/** Slots of a backend at least, so that a small one can be deployed anew twice at a time. */
const MINIMUM = 8;

/** The name of a slot in HAProxy. */
export function slotName(index: number): string {
  return `s${index + 1}`;
}

/** How many slots a backend gets: as many again as it has servers, for those that a deployment starts before the old
 *  ones end. One that has enough keeps what it has, since another number takes a reload. */
export function slotsFor(servers: number, present: number): number {
  return servers <= present ? present : Math.max(MINIMUM, 2 * servers);
}

/** One step for one slot. */
export interface SlotStep {
  readonly index: number;
  /** Where the slot leads from now on; absent when that stays. */
  readonly to?: Omit<Slot, "weight">;
  /** It counts as down until its first good check. */
  readonly mustProve?: boolean;
  /** 0: no new connections. */
  readonly weight: number;
}

export interface SlotPlan {
  /** In this order: what is new serves before what is old stops. */
  readonly steps: readonly SlotStep[];
  readonly after: readonly (Slot | undefined)[];
  /** Servers for which there is no slot. */
  readonly left: number;
}

/** The way from what the slots have to what the servers of a backend are. A server stays in its slot. */
export function planSlots(slots: readonly (Slot | undefined)[], servers: Backend["servers"]): SlotPlan {
  const wanted = new Set(servers.map(endpointOf));
  const held = new Map<string, number>();
  for (const [index, slot] of slots.entries()) if (slot !== undefined) held.set(endpointOf(slot), index);
  const free = freeSlots(slots, wanted);
  const after = slots.map((slot) => (slot !== undefined && wanted.has(endpointOf(slot)) ? slot : undefined));
  const steps: SlotStep[] = [];
  let left = 0;
  for (const { task: _, mustProve, ...server } of servers) {
    const index = held.get(endpointOf(server)) ?? free.shift();
    if (index === undefined) {
      left += 1;
      continue;
    }
    const step = stepTo(server, index, after[index]);
    if (step !== undefined) steps.push(mustProve === true && step.to !== undefined ? { ...step, mustProve } : step);
    after[index] = server;
  }
  // Those of servers that are gone, unless a new one has them.
  const idle = slots.flatMap((slot, index) => {
    return slot !== undefined && slot.weight > 0 && after[index] === undefined ? [{ index, weight: 0 }] : [];
  });
  const [starts, ends] = [steps.filter(({ weight }) => weight > 0), steps.filter(({ weight }) => weight === 0)];
  return { steps: [...starts, ...ends, ...idle], after, left };
}

/** Undefined when the slot has the server already, as it is to be. */
function stepTo({ weight, ...to }: Slot, index: number, before: Slot | undefined): SlotStep | undefined {
  if (before === undefined || before.checkPort !== to.checkPort) return { index, to, weight };
  return before.weight === weight ? undefined : { index, weight };
}

/** Those that nobody has, then those of servers that are gone. */
function freeSlots(slots: readonly (Slot | undefined)[], wanted: ReadonlySet<string>): number[] {
  const indexes = slots.map((_, index) => index);
  const isGone = (index: number): boolean => {
    const slot = slots[index];
    return slot !== undefined && !wanted.has(endpointOf(slot));
  };
  return [...indexes.filter((index) => slots[index] === undefined), ...indexes.filter(isGone)];
}
