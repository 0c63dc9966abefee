import type { Change } from "../dataplane.ts";
import { type Backend, backendName, compareBackends, joinBackends, type Service, serviceName } from "../service.ts";
import { buildEqualWeightSlot, usesRandomSelection } from "./socket-choice.ts";
import {
  decodeService,
  decodeSlot,
  type ServiceValue,
  serviceKey,
  slotKey,
  writeService,
  writeSlot,
} from "./socket-layout.ts";
import { bindWriter, endpointWriter, MapWrites, pairWriter, slotKeyWriter, u32Writer } from "./socket-map-writes.ts";
import { readAffinityTotal } from "./socket-read.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** Minimum backend count for in-place updates. Rewriting a smaller service takes only about a millisecond. */
const MIN_LARGE_BACKENDS = 200;
/** Maximum backend additions plus removals in an in-place update. A weight change counts as both. */
const MAX_PATCH = 64;

/** A service as last written to the maps. */
interface SlotLayout {
  readonly service: Service;
  readonly value: ServiceValue;
  /** Backends in slot order. */
  readonly slots: readonly Backend[];
}

interface Patch {
  readonly before: SlotLayout;
  readonly after: SlotLayout;
  readonly removed: readonly Backend[];
  readonly added: readonly Backend[];
  /** Indexes of the added, removed and changed slots. */
  readonly touched: readonly number[];
}

/**
 * Updates large services in place by moving the last slots into the gaps that removed backends leave. This requires
 * random selection and equal weights, so that no slot refers to another slot through its `alias`. During an update,
 * clients always get a backend from either the old or the new state.
 */
export class LargeServices {
  readonly #slotLayouts = new Map<string, SlotLayout>();

  /** Records a service after a full write. */
  written(service: Service, value: ServiceValue): void {
    if (!isPatchable(service)) return;
    const slots = service.backends.toSorted((a, b) => b.weight - a.weight);
    this.#slotLayouts.set(serviceName(service), { service, value, slots });
  }

  /**
   * Applies a change in place. Returns undefined if the service must be rewritten completely instead. Otherwise,
   * reports whether a removed backend had connections.
   */
  patch(maps: SocketMaps, change: Change): { readonly orphansConnections: boolean } | undefined {
    const name = serviceName(change.do === "put" ? change.service : change.key);
    const known = this.#slotLayouts.get(name);
    this.#slotLayouts.delete(name);
    // If the service was found damaged in the kernel, the change has no `before`.
    if (known === undefined || change.do !== "put" || change.before === undefined) return undefined;
    const patch = planPatch(known, change.service);
    const totals = patch && readTotals(maps, patch);
    if (patch === undefined || totals === undefined || !writePatch(maps, patch, totals)) return undefined;
    this.#slotLayouts.set(name, patch.after);
    return {
      orphansConnections: subtractBackends(patch.removed, patch.added).some(
        (backend) => totals.get(backendName(backend)) !== 0n,
      ),
    };
  }
}

function isPatchable({ scheduler, backends }: Service): boolean {
  if (backends.length < MIN_LARGE_BACKENDS || !usesRandomSelection(scheduler)) return false;
  const commonWeight = backends.find(({ weight }) => weight > 0)?.weight;
  return commonWeight !== undefined && backends.every(({ weight }) => weight === commonWeight || weight === 0);
}

function planPatch(before: SlotLayout, service: Service): Patch | undefined {
  const { scheduler, affinity, backends } = before.service;
  if (service.scheduler !== scheduler || service.affinity !== affinity || !isPatchable(service)) return undefined;
  const removed: Backend[] = [];
  const added: Backend[] = [];
  joinBackends(backends, service.backends, (from = -1, to = -1) => {
    const [old, next] = [backends[from], service.backends[to]];
    if (old?.weight === next?.weight) return;
    if (old !== undefined) removed.push(old);
    if (next !== undefined) added.push(next);
  });
  const count = removed.length + added.length;
  if (count === 0 || count > MAX_PATCH) return undefined;
  const { slots, choices } = rearrangeSlots(before, removed, added);
  const touched: number[] = [];
  for (let number = 0; number < Math.max(slots.length, before.slots.length); number++) {
    if (slots[number] !== before.slots[number]) touched.push(number);
  }
  const value = { ...before.value, choices, backends: slots.length };
  return { before, after: { service, value, slots }, removed, added, touched };
}

/** Keeps active backends in the first slots. Each addition or removal moves at most two other backends. */
function rearrangeSlots(before: SlotLayout, removed: readonly Backend[], added: readonly Backend[]) {
  const slots = [...before.slots];
  let { choices } = before.value;
  const move = (from: number, to: number) => slots.copyWithin(to, from, from + 1);
  for (const backend of removed) {
    let gap = slots.findIndex((each) => compareBackends(each, backend) === 0);
    if (gap < choices) {
      move(--choices, gap);
      gap = choices;
    }
    move(slots.length - 1, gap);
    slots.pop();
  }
  for (const backend of added) {
    slots.push(backend);
    if (backend.weight === 0) continue;
    move(choices, slots.length - 1);
    slots[choices++] = backend;
  }
  return { slots, choices };
}

/** Returns the connection totals of moved and removed backends, or undefined if the maps have drifted. */
function readTotals(maps: SocketMaps, { before, removed, touched }: Patch): ReadonlyMap<string, bigint> | undefined {
  const { service, value, slots } = before;
  const present = maps.services.get(serviceKey(service));
  if (present === undefined || !Bun.deepEquals(decodeService(new DataView(present.buffer), 0), value)) return undefined;
  const totals = new Map(removed.map((backend) => [backendName(backend), readAffinityTotal(maps, service, backend)]));
  for (const number of touched) {
    const expected = slots[number];
    if (expected === undefined) continue;
    const bytes = maps.slots.get(slotKey(value.version, number));
    const slot = bytes && decodeSlot(new DataView(bytes.buffer), 0);
    if (slot === undefined || compareBackends(slot.backend, expected) !== 0) return undefined;
    totals.set(backendName(expected), slot.total + (totals.get(backendName(expected)) ?? 0n));
  }
  return totals;
}

/** Returns false if the kernel rejects a write. */
function writePatch(maps: SocketMaps, patch: Patch, totals: ReadonlyMap<string, bigint>): boolean {
  const { before, after, removed, added, touched } = patch;
  const { service, value } = after;
  const refusals: (Error | undefined)[] = [];
  const writes = new MapWrites(maps, refusals);
  const setSlots = (from: number, to: number): void => {
    for (const number of touched) {
      const backend = after.slots[number];
      if (backend === undefined || number < from || number >= to) continue;
      const slot = { ...buildEqualWeightSlot(backend, number), total: totals.get(backendName(backend)) ?? 0n };
      writes.set("slots", 0, slotKeyWriter(value.version, number), bindWriter(writeSlot, slot));
    }
  };
  const trim = ({ slots }: SlotLayout, members: readonly Backend[]): void => {
    for (const number of touched)
      if (number >= slots.length) writes.delete("slots", slotKeyWriter(value.version, number));
    for (const backend of members) writes.delete("members", pairWriter(service, backend));
    writes.flush();
  };
  // Start with the writes that need map space. Clients cannot select these entries yet.
  for (const backend of added) writes.set("members", 0, pairWriter(service, backend), u32Writer(backend.weight));
  setSlots(before.slots.length, value.backends);
  writes.flush();
  if (refusals.length > 0) {
    trim(before, subtractBackends(added, removed));
    return false;
  }
  const steps = [
    () => setSlots(0, Math.min(value.choices, before.slots.length)),
    () => writes.set("services", 0, endpointWriter(service), bindWriter(writeService, value)),
    () => setSlots(value.choices, before.slots.length),
  ];
  for (const step of steps) {
    step();
    writes.flush();
    if (refusals.length > 0) return false;
  }
  trim(after, subtractBackends(removed, added));
  return true;
}

function subtractBackends(backends: readonly Backend[], others: readonly Backend[]): Backend[] {
  return backends.filter((backend) => !others.some((other) => compareBackends(backend, other) === 0));
}
