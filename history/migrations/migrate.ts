import type { Settings } from "../../agent/config/config.ts";
import { isRunDirLocked } from "../../agent/run-dir.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { applyEdit, type FileEdit, readContent, readJournal, writeJournal } from "../journal.ts";
import type { MigrationHost } from "./host.ts";
import { findLastRelease } from "./last-release.ts";
import { planOneRecord } from "./object-facts.ts";
import { planOneBehavior } from "./one-behavior.ts";
import { undoRollbacks } from "./undo-rollback.ts";

/** Returns the edits without changing anything. `release` is undefined on a host that has run no agent. */
export type Migration = (host: MigrationHost, release: string | undefined) => readonly FileEdit[];

/** The number in `state_dir/format` counts the migrations that have run. Only append to this list. */
const MIGRATIONS: readonly Migration[] = [planOneBehavior, planOneRecord];

/** Holds the earlier version of each file that a migration has changed. */
export function migrationCopyPath(stateDir: string, format: number): string {
  return `${stateDir}/before-format-${format}.json`;
}

/**
 * Brings the stored data to the current format. Call it before the agent loads its settings. Rejects if the data is
 * newer than this program, or if the state directory cannot be changed.
 */
export async function migrate(
  { load, ...host }: Omit<MigrationHost, "settings"> & { readonly load: () => Settings },
  migrations = MIGRATIONS,
): Promise<void> {
  const { files, log } = host;
  const { config } = load();
  // The holder of the lock is `rollback` or another agent, and this agent will fail to start.
  if (isRunDirLocked(files, config.run_dir)) return;
  const current = readFormat(files, config.state_dir, migrations.length);
  await undoRollbacks(files, config.state_dir, log).catch((error: unknown) =>
    // The converted files are valid, so the node can run with them. The next start tries again.
    log.error("files not restored after a rollback", { problem: messageOf(error) }),
  );
  // With invalid settings, the paths can be wrong, and the agent does not start.
  if (load().problems.length > 0) return;
  for (const [index, migration] of migrations.entries())
    if (index >= current) await run({ ...host, settings: load() }, migration, index + 1);
}

/** The saved plan lets the next start complete an interrupted migration, whose edits can erase their own input. */
async function run(host: MigrationHost, migration: Migration, format: number): Promise<void> {
  const { files, log } = host;
  const { config } = host.settings;
  const path = migrationCopyPath(config.state_dir, format);
  let journal = readJournal(files, path);
  files.makeDirectory(config.state_dir, 0o700);
  // If an agent has rewritten one of its files since, only the number was lost, and the saved plan is outdated.
  if (journal?.edits.some((edit) => edit.path.startsWith(`${config.state_dir}/`) && isOutdated(files, edit)))
    journal = undefined;
  if (journal === undefined) {
    const release = findLastRelease(files, config);
    journal = { release: release ?? "", edits: [...migration(host, release)] };
    if (release !== undefined || journal.edits.length > 0) await writeJournal(files, path, journal);
  }
  for (const edit of journal.edits) {
    // An operator's file can be read-only, and the agent tolerates what remains in it.
    if (edit.path.startsWith(`${config.state_dir}/`)) await applyEdit(files, edit);
    else await applyEdit(files, edit).catch((error) => log.warn("file not migrated", { problem: messageOf(error) }));
  }
  await replaceDurably(files, formatPath(config.state_dir), `${format}\n`);
  if (journal.edits.length > 0) log.info("stored data migrated", { format, copy: path });
}

function isOutdated(files: Files, { path, before, after }: FileEdit): boolean {
  const current = readContent(files, path);
  return !Bun.deepEquals(current, before) && !Bun.deepEquals(current, after);
}

/** Migrations leave current data alone, so a damaged number only repeats them. */
function readFormat(files: Files, stateDir: string, latest: number): number {
  const text = new TextDecoder().decode(files.read(formatPath(stateDir))).trim();
  const format = /^\d+$/.test(text) ? Number(text) : 0;
  if (format <= latest) return format;
  throw new NetError("invalid", {
    tried: `open ${stateDir}`,
    reason: `the stored data has format ${format}, but this release reads only formats up to ${latest}`,
    remedy: "install the newer release again, and run its `dcos-net rollback` before you downgrade",
  });
}

function formatPath(stateDir: string): string {
  return `${stateDir}/format`;
}
