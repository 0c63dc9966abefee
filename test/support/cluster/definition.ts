import { ClusterDefinition, type DefinitionOptions } from "../../../cluster/definition/definition.ts";
import type { Log } from "../../../lib/log.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { fakeClock } from "../fake-clock.ts";

export const SILENT_LOG: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

/** Returns a cluster definition on an in-memory disk, without replication. */
export function memoryDefinition(self: string, options: Partial<DefinitionOptions> = {}): ClusterDefinition {
  const defaults = { stateDir: "/state", files: new FakeDisk().files(), clock: fakeClock(), log: SILENT_LOG };
  return new ClusterDefinition({ self, ...defaults, ...options });
}
