import { type Config, inspectConfig } from "../../agent/config/config.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { Journal, type SettingValues } from "./journal.ts";
import { readSettingValues } from "./settings-file.ts";
import type { UndoContext } from "./step.ts";
import type { MigrationHost } from "./survey.ts";

/**
 * Returns the migration that has started on this host, if any. Reads only the journal and the settings file, and
 * tolerates invalid settings, so that a broken host can still be rolled back.
 */
export function openMigration(host: UndoContext["host"], env: MigrationHost["env"]): UndoContext | undefined {
  const readValues = (path: string): SettingValues => {
    return tryOr(() => readSettingValues(host.files, path), {});
  };
  const parse = (values: SettingValues): Config =>
    inspectConfig(host.schema, { text: JSON.stringify(values), file: "settings.json", env }).config;
  const journal = Journal.open(host.files, parse(readValues(host.configFile)).state_dir);
  if (journal === undefined) return undefined;
  const { configFile = host.configFile, derived, unverified } = journal.notes;
  // An interrupted undo may already have removed the derived settings from the file.
  const config = parse({ ...derived, ...unverified, ...readValues(configFile) });
  return { host: { ...host, configFile }, config, journal };
}

/** Throws a NetError `conflict` if the command asks for another mode or settings file than the migration uses. */
export function rejectChangedChoices(host: MigrationHost): void {
  const migration = openMigration(host, host.env);
  if (migration === undefined) return;
  const { mode } = migration.journal;
  if (host.mode !== "auto" && host.mode !== mode) {
    throw new NetError("conflict", {
      tried: `migrate this host in the ${host.mode} mode`,
      reason: `the host was migrated in the ${mode} mode`,
      remedy: "to change the mode, run `dcos-net migrate undo` first",
    });
  }
  const { configFile } = migration.host;
  if (configFile === host.configFile) return;
  throw new NetError("conflict", {
    tried: `migrate this host with the settings in ${host.configFile}`,
    reason: `the host was migrated with the settings in ${configFile}`,
    remedy: `add --config ${configFile}`,
  });
}
