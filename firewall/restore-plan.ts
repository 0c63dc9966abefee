import type { NftOutline } from "../kernel/nft/nftables.ts";
import { sameItems } from "../lib/collections/memo.ts";
import {
  chainMarker,
  elementIdentity,
  elementTarget,
  type FirewallElement,
  type FirewallTable,
  type OwnedElement,
  type RecordedChain,
  recordChain,
  tableRef,
} from "./commands.ts";
import type { Holders } from "./holder.ts";
import { describeHolder, isOwnerComment } from "./owner.ts";
import type { FirewallRecord } from "./records.ts";

/** One table's state in the kernel and in the records. */
export interface TableState {
  readonly table: FirewallTable;
  /** Undefined if the table is missing. */
  readonly outline: NftOutline | undefined;
  readonly existingElements: readonly OwnedElement[];
  /** Records by owner comment. An invalid record is undefined. */
  readonly records: ReadonlyMap<string, FirewallRecord | undefined>;
  readonly holders: Holders;
  /** Reads a shared chain from the kernel. */
  readonly readChain: (name: string) => RecordedChain;
}

export interface RestorePlan {
  /** Owners whose records are obsolete. */
  readonly obsolete: readonly string[];
  /** New records for running containers that have rules but no record. */
  readonly adopted: ReadonlyMap<string, FirewallRecord>;
  /** The desired shared chains. */
  readonly chains: readonly RecordedChain[];
  /** The desired elements. */
  readonly elements: readonly OwnedElement[];
  readonly needsRebuild: boolean;
  /** Desired elements that are missing, or that have no effect because the table is damaged. */
  readonly restored: readonly OwnedElement[];
  /** Elements that the rebuild removes. */
  readonly removed: readonly OwnedElement[];
  /** Descriptions of the rules that cannot be restored. */
  readonly problems: readonly string[];
}

/** Computes the desired content of a table and compares it with the kernel's state. Changes nothing. */
export function planRestore(state: TableState): RestorePlan {
  const { table, existingElements } = state;
  const present = new Set(existingElements.map(ownedIdentity));
  const isPresent = (element: OwnedElement) => present.has(ownedIdentity(element));
  const current = selectCurrentRecords(state, isPresent);
  const recorded = [...current].flatMap(([owner, record]) => ownedElements(owner, record));
  const adopted = adoptUnrecorded(state, current, recorded);
  // If a new container took a port while the previous owner's rule was missing, the new container keeps the port.
  const { elements, problems } = resolveConflicts(table, [
    ...recorded.filter(isPresent),
    ...recorded.filter((element) => !isPresent(element)),
    ...[...adopted].flatMap(([owner, record]) => ownedElements(owner, record)),
  ]);
  const chains = selectChains([...current.values(), ...adopted.values()], elements);
  for (const { name } of chains.filter(({ rules }) => rules.length === 0)) {
    problems.push(
      `chain ${name} in table ${tableRef(table)} was flushed before its rules were recorded; restart its containers`,
    );
  }
  const desired = new Set(elements.map(ownedIdentity));
  const surplus = existingElements.filter((element) => !desired.has(ownedIdentity(element)));
  const restored = hasStructure(state, chains) ? elements.filter((element) => !isPresent(element)) : elements;
  const isEmpty = state.outline !== undefined && existingElements.length === 0;
  const needsRebuild = isEmpty || restored.length > 0 || surplus.some(({ comment }) => isOwnerComment(comment));
  const obsolete = [...state.records.keys()].filter((owner) => !current.has(owner));
  return {
    obsolete,
    adopted,
    chains,
    elements,
    needsRebuild,
    restored,
    removed: needsRebuild ? surplus : [],
    problems,
  };
}

/**
 * Selects the records that still apply. If a container disappeared without DEL, its record applies only while its rules
 * are intact. Its rules therefore stay until the container is released, but are not restored after a flush.
 */
function selectCurrentRecords(
  { records, holders }: TableState,
  isPresent: (element: OwnedElement) => boolean,
): Map<string, FirewallRecord> {
  const current = new Map<string, FirewallRecord>();
  for (const [owner, record] of records) {
    if (record === undefined) continue;
    if (ownedElements(owner, record).every(isPresent) || isAttached(holders, owner, record)) current.set(owner, record);
  }
  return current;
}

function isAttached(holders: Holders, owner: string, { elements, linkIndex }: FirewallRecord): boolean {
  return (linkIndex === undefined || holders.hasLink(linkIndex)) && !holders.isGone(owner, elements);
}

/**
 * Creates records for running containers that have rules but no record. Skips unrecorded rules that conflict with
 * recorded rules, because such rules are stale: another program has loaded them from an old copy of the ruleset.
 */
function adoptUnrecorded(
  { existingElements, holders, readChain }: TableState,
  current: ReadonlyMap<string, FirewallRecord>,
  recorded: readonly OwnedElement[],
): Map<string, FirewallRecord> {
  const adopted = new Map<string, FirewallRecord>();
  const recordedKeys = new Set(recorded.map(elementKey));
  for (const [owner, owned] of Map.groupBy(existingElements, ({ comment }) => comment)) {
    if (!isOwnerComment(owner) || current.has(owner) || holders.isGone(owner, owned)) continue;
    if (owned.some((element) => recordedKeys.has(elementKey(element)))) continue;
    adopted.set(owner, {
      chains: [...new Set(owned.flatMap(elementTarget))].map(readChain),
      elements: owned.map(({ set, key, data }) => ({ set, key, data })),
    });
  }
  return adopted;
}

/** Keeps the first element for each key. */
function resolveConflicts(
  table: FirewallTable,
  candidates: readonly OwnedElement[],
): { elements: OwnedElement[]; problems: string[] } {
  const byKey = new Map<string, OwnedElement>();
  const problems: string[] = [];
  for (const element of candidates) {
    const first = byKey.getOrInsert(elementKey(element), element);
    if (first === element) continue;
    problems.push(
      `${describeHolder(element.comment)} lost ${table.describe(element)} to ${describeHolder(first.comment)}; stop one of the containers`,
    );
  }
  return { elements: [...byKey.values()], problems };
}

/** Returns the first definition of each chain that an element uses, preferring a definition that has rules. */
function selectChains(records: readonly FirewallRecord[], elements: readonly FirewallElement[]): RecordedChain[] {
  const used = new Set(elements.flatMap(elementTarget));
  const byName = new Map<string, RecordedChain>();
  for (const chain of records.flatMap(({ chains }) => chains)) {
    if (used.has(chain.name) && (byName.get(chain.name)?.rules.length ?? 0) === 0) byName.set(chain.name, chain);
  }
  return [...byName.values()];
}

/**
 * Returns true if the table is active and all its chains are intact. Sets need no check, because a set cannot be
 * deleted while a rule refers to it.
 */
function hasStructure({ table, outline }: TableState, shared: readonly RecordedChain[]): boolean {
  if (outline === undefined || outline.dormant) return false;
  const present = new Map(outline.chains.map((chain) => [chain.name, chain]));
  return [...table.listChains().map(recordChain), ...shared].every((chain) => {
    const found = present.get(chain.name);
    if (found === undefined || found.dropping || found.isAltered || !present.has(chainMarker(chain))) return false;
    // `isAltered` applies only to a chain with the same comments as before.
    return sameItems(found.rules, chain.rules.map(findComment));
  });
}

/** Only a rule that was adopted from the kernel can have a comment. */
function findComment(rule: string): string | undefined {
  return / comment "([^"]*)"$/.exec(rule)?.[1];
}

function ownedElements(comment: string, { elements }: FirewallRecord): OwnedElement[] {
  return elements.map((element) => ({ ...element, comment }));
}

function elementKey({ set, key }: FirewallElement): string {
  return `${set} ${key.join(" ")}`;
}

function ownedIdentity(element: OwnedElement): string {
  return `${elementIdentity(element)} ${element.comment}`;
}
