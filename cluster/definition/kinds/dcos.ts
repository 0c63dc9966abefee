import * as v from "valibot";
import type { RecordKind } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";

export const DCOS_OVERLAYS_KEY = "mesos";

/** The names of the overlays that the Mesos overlay module manages. Its only key is {@link DCOS_OVERLAYS_KEY}. */
export const dcosOverlaysKind: RecordKind<readonly string[]> = {
  name: "dcos-overlays",
  schema: v.array(v.pipe(v.string(), v.maxLength(64))),
};

/**
 * Marks a host that was unmigrated when the publishers were stopped. The DC/OS daemon on any other host has started
 * later, and has no routes to the migrated hosts. Key: the node ID.
 */
export const earlyHostKind: RecordKind<true> = { name: "dcos-early-host", schema: v.literal(true) };

/**
 * Returns true if DC/OS defines the overlay and allocates its subnets. Until a leader has read the state of the Mesos
 * overlay module, every overlay is assumed to belong to DC/OS.
 */
export function isDcosOverlay(definition: DefinitionReader, name: string): boolean {
  return definition.get(dcosOverlaysKind, DCOS_OVERLAYS_KEY)?.includes(name) ?? true;
}
