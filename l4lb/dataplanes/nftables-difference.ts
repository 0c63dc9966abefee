import { type Backend, joinBackends } from "../service.ts";
import {
  affinityElements,
  backendElement,
  headElement,
  identity,
  ownerKey,
  type ServiceEntry,
  type SetElement,
  type SlotMap,
  slotElement,
} from "./nftables-elements.ts";

/** Elements to remove and add. A modified element appears in both lists. */
export interface Difference {
  readonly remove: readonly SetElement[];
  readonly add: readonly SetElement[];
}

export function elementDifference(present: readonly SetElement[], wanted: readonly SetElement[]): Difference {
  if (present.length === 0 || wanted.length === 0) return { remove: present, add: wanted };
  const have = new Set(present.map(identity));
  const want = new Set(wanted.map(identity));
  return {
    remove: present.filter((placed) => !want.has(identity(placed))),
    add: wanted.filter((placed) => !have.has(identity(placed))),
  };
}

/**
 * Compares two states of a service. Encodes only changed elements, since backends can number in the tens of thousands.
 */
export function serviceDifference(before: ServiceEntry, after: ServiceEntry): Difference {
  const key = ownerKey(after.service);
  const [had, has] = changedBackends(before.service.backends, after.service.backends);
  const { family } = after.service.ip;
  const backends = {
    remove: had.map((backend) => backendElement(family, key, backend)),
    add: has.map((backend) => backendElement(family, key, backend)),
  };
  const parts = [
    elementDifference(optionElements(before), optionElements(after)),
    backends,
    slotDifference(key, before, after),
  ];
  return { remove: parts.flatMap(({ remove }) => remove), add: parts.flatMap(({ add }) => add) };
}

function optionElements({ service, lead }: ServiceEntry): SetElement[] {
  return [headElement(service), ...(lead === undefined ? [] : affinityElements(service))];
}

/** Returns the old and new versions of the backends that differ. */
function changedBackends(before: readonly Backend[], after: readonly Backend[]): [Backend[], Backend[]] {
  const had: Backend[] = [];
  const has: Backend[] = [];
  joinBackends(before, after, (from, to) => {
    const [old, next] = [before[from ?? -1], after[to ?? -1]];
    if (old?.weight === next?.weight) return;
    if (old !== undefined) had.push(old);
    if (next !== undefined) has.push(next);
  });
  return [had, has];
}

function slotDifference(key: string, { lead: before }: ServiceEntry, { lead: after }: ServiceEntry): Difference {
  const isSameMap = before?.set === after?.set;
  const changed = (lead: SlotMap | undefined, other: SlotMap | undefined): SetElement[] =>
    lead?.targets.flatMap((target, number) =>
      isSameMap && target === other?.targets[number] ? [] : [slotElement(key, lead, number)],
    ) ?? [];
  return { remove: changed(before, after), add: changed(after, before) };
}
