import type { Snapshot } from "../../facts/view.ts";
import { asRecord } from "../../lib/formats/object.ts";
import { adopt } from "../allocation/adopt.ts";
import { buildRegistry, createDraft } from "../allocation/registry.ts";
import { allocationsFromView } from "../allocation/remembered.ts";
import { activeNetworkKind, allocationKind } from "../definition/kinds/allocation.ts";
import { composeKind } from "../definition/kinds/compose.ts";
import { contactKind } from "../definition/kinds/contact.ts";
import { drainKind } from "../definition/kinds/drain.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import { appointmentKind, roleKind } from "../definition/kinds/leadership.ts";
import { type DefinitionRecord, withChanges } from "../definition/record.ts";
import type { DefinitionReader } from "../definition/record-set.ts";
import {
  allocationsFromDefinition,
  heldAllocations,
  type StoredAllocations,
  sortRoutedFirst,
} from "../masters/records.ts";
import type { ClusterBackup } from "./format.ts";

/**
 * Record kinds that are left out of a backup's `definition` section. Allocations have their own section. The other
 * listed kinds describe running hosts, and would make a rebuilt cluster wait for masters and keys that no longer exist.
 */
const OMITTED_KINDS: ReadonlySet<string> = new Set(
  [allocationKind, activeNetworkKind, appointmentKind, roleKind, contactKind, drainKind, composeKind].map(
    ({ name }) => name,
  ),
);

/**
 * Returns true if a backup includes the record. Unknown kinds and node revocations are included. Pinned identity keys
 * are not, because a rebuilt host has a new key.
 */
export function belongsInBackup({ kind, value }: DefinitionRecord): boolean {
  return kind === identityKind.name ? asRecord(value)["state"] === "revoked" : !OMITTED_KINDS.has(kind);
}

/** Returns undefined if the node has not received any allocations. */
export function createBackup(definition: DefinitionReader, view: Snapshot): ClusterBackup | undefined {
  const current = currentAllocations(definition, view);
  if (current === undefined) return undefined;
  const { tunnel, ...allocations } = current;
  // With version vectors, a rebuilt cluster would report conflicts with itself.
  const records = definition.records().map((record) => withChanges(record, []));
  const sortKey = ({ kind, key }: DefinitionRecord): string => `${kind}/${key}`;
  return {
    allocations,
    tunnel,
    definition: records.filter(belongsInBackup).sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1)),
  };
}

/**
 * Returns a consistent set of allocations. Combines the cluster definition with the fact view, because the definition
 * has no allocations in a single-node cluster or in some saved states. If two nodes hold the same
 * subnet, only the node that receives the traffic is included.
 */
export function currentAllocations(definition: DefinitionReader, view: Snapshot): StoredAllocations | undefined {
  const stored = allocationsFromDefinition(definition);
  const published = publishedAllocations(view);
  const newest = (published?.epoch ?? 0) > (stored?.epoch ?? 0) ? published : stored;
  if (newest === undefined) return undefined;
  const unstored = published?.records.filter(({ id }) => definition.record(allocationKind, id) === undefined) ?? [];
  const records = sortRoutedFirst([...heldAllocations(definition), ...unstored], view);
  const draft = createDraft(buildRegistry(newest.network, []));
  for (const record of records) adopt(draft, record);
  return { ...newest, records: [...draft.records.values()] };
}

function publishedAllocations(view: Snapshot): StoredAllocations | undefined {
  const allocations = allocationsFromView(view);
  const vtep = [...view.assignments.values()].find(({ body }) => body.epoch === allocations?.epoch && body.vtep)?.body
    .vtep;
  return allocations && vtep && { ...allocations, tunnel: { vni: vtep.vni, port: vtep.port } };
}
