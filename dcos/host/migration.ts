import { FIRST_JOURNAL_VERSION } from "../../history/migrations/dcos-journal.ts";
import { jsonObject } from "../../lib/formats/schema.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";

export const AGENT_UNIT = "dcos-net-agent.service";
/** The unit of the DC/OS daemon. In the DC/OS mode, the agent runs in this unit. */
export const DCOS_UNIT = "dcos-net.service";
export const UNIT_DIRECTORY = "/etc/systemd/system";

export function journalPath(stateDir: string): string {
  return `${stateDir}/migration.json`;
}

/** Returns true if the journal still has version 1, which `migrate apply` converts. */
export function hasOutdatedJournal(files: Files, stateDir: string): boolean {
  // A damaged journal must not stop the agent. `migrate` reports the damage.
  const content = new StateFile(files, journalPath(stateDir), { schema: jsonObject }).tryRead();
  return content?.["version"] === FIRST_JOURNAL_VERSION;
}
