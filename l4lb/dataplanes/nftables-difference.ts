import { type Backend, joinBackends } from "../service.ts";
import {
  buildAffinityElements,
  buildBackendElement,
  buildHeaderElement,
  buildSlotElement,
  encodeServiceKey,
  type ServiceEntry,
  type SetElement,
  type SlotMap,
  toComparisonKey,
} from "./nftables-elements.ts";

/** Elements to remove and add. A modified element appears in both lists. */
export interface Difference {
  readonly remove: readonly SetElement[];
  readonly add: readonly SetElement[];
}

export function diffElements(present: readonly SetElement[], wanted: readonly SetElement[]): Difference {
  if (present.length === 0 || wanted.length === 0) return { remove: present, add: wanted };
  const have = new Set(present.map(toComparisonKey));
  const want = new Set(wanted.map(toComparisonKey));
  return {
    remove: present.filter((element) => !want.has(toComparisonKey(element))),
    add: wanted.filter((element) => !have.has(toComparisonKey(element))),
  };
}

/**
 * Compares two states of a service. Encodes only changed elements, since backends can number in the tens of thousands.
 */
export function diffServices(before: ServiceEntry, after: ServiceEntry): Difference {
  const key = encodeServiceKey(after.service);
  const [oldBackends, newBackends] = diffBackends(before.service.backends, after.service.backends);
  const { family } = after.service.ip;
  const backends = {
    remove: oldBackends.map((backend) => buildBackendElement(family, key, backend)),
    add: newBackends.map((backend) => buildBackendElement(family, key, backend)),
  };
  const parts = [
    diffElements(buildOptionElements(before), buildOptionElements(after)),
    backends,
    diffSlots(key, before, after),
  ];
  return { remove: parts.flatMap(({ remove }) => remove), add: parts.flatMap(({ add }) => add) };
}

function buildOptionElements({ service, lead: slotMap }: ServiceEntry): SetElement[] {
  return [buildHeaderElement(service), ...(slotMap === undefined ? [] : buildAffinityElements(service))];
}

/** Returns the old and new versions of the backends that differ. */
function diffBackends(before: readonly Backend[], after: readonly Backend[]): [Backend[], Backend[]] {
  const oldBackends: Backend[] = [];
  const newBackends: Backend[] = [];
  joinBackends(before, after, (from, to) => {
    const [old, next] = [before[from ?? -1], after[to ?? -1]];
    if (old?.weight === next?.weight) return;
    if (old !== undefined) oldBackends.push(old);
    if (next !== undefined) newBackends.push(next);
  });
  return [oldBackends, newBackends];
}

function diffSlots(key: string, { lead: before }: ServiceEntry, { lead: after }: ServiceEntry): Difference {
  const isSameMap = before?.set === after?.set;
  const changed = (slotMap: SlotMap | undefined, other: SlotMap | undefined): SetElement[] =>
    slotMap?.targets.flatMap((target, number) =>
      isSameMap && target === other?.targets[number] ? [] : [buildSlotElement(key, slotMap, number)],
    ) ?? [];
  return { remove: changed(before, after), add: changed(after, before) };
}
