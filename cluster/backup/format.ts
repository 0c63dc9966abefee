import * as v from "valibot";
import { asNetError, NetError } from "../../lib/error.ts";
import { EXPORT_LIMITS, findJsonExcess } from "../../lib/formats/limits.ts";
import { validateJson } from "../../lib/formats/schema.ts";
import type { Files } from "../../lib/storage/files.ts";
import { type Allocations, parseBackup, serializeBackup } from "../allocation/backup.ts";
import type { Tunnel } from "../allocation/fact-body.ts";
import { unreadableDataError } from "../allocation/stored.ts";
import { type DefinitionRecord, recordSchema } from "../definition/record.ts";

const MAX_BACKUP_BYTES = 128 * 1024 * 1024;
/**
 * The highest record version that a backup may contain. The limit is far above any real version. It is also far below
 * 2^53, so an edited backup cannot exhaust the version numbers.
 */
const MAX_VERSION = 2 ** 48;

export interface ClusterBackup {
  readonly allocations: Allocations;
  /** Absent in some backups. */
  readonly tunnel?: Tunnel | undefined;
  readonly definition: readonly DefinitionRecord[];
  /** The `join_defaults` setting, which holds the settings of the cluster's preset. Absent if it is empty. */
  readonly joinDefaults?: string | undefined;
}

const integerUpTo = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(max));

/** The fields that a backup has in addition to the stored allocations. */
const additionsSchema = v.object({
  tunnel: v.optional(v.object({ vni: integerUpTo(0xff_ff_ff), port: integerUpTo(0xff_ff) })),
  joinDefaults: v.optional(v.pipe(v.string(), v.maxLength(65_536))),
  definition: v.optional(
    v.array(
      v.pipe(
        recordSchema,
        v.check(({ version }) => version <= MAX_VERSION, "the version is too high"),
      ),
    ),
    [],
  ),
});

export function formatClusterBackup({ allocations, ...additions }: ClusterBackup): string {
  return serializeBackup(allocations, additions);
}

/** Throws a NetError `not-found`, or the errors of {@link parseBackup}. */
export function readClusterBackup(files: Pick<Files, "read">, path: string): ClusterBackup {
  const bytes = files.read(path, MAX_BACKUP_BYTES);
  if (bytes !== undefined) return parseClusterBackup(bytes, path);
  const remedy = "create a backup on any node with: dcos-net backup FILE";
  throw new NetError("not-found", { tried: `read ${path}`, reason: "the file does not exist", remedy });
}

export function parseClusterBackup(bytes: Uint8Array, source: string): ClusterBackup {
  try {
    const excess = findJsonExcess(new TextDecoder().decode(bytes), EXPORT_LIMITS);
    if (excess !== undefined) throw unreadableDataError(source, excess.reason);
    const allocations = parseBackup(bytes, source);
    return { allocations, ...validateJson(additionsSchema, bytes, (reason) => unreadableDataError(source, reason)) };
  } catch (error) {
    const { code, reason } = asNetError(error);
    if (code === "unsupported") throw error;
    // The parser also reads the allocation store, so its suggested fixes describe a damaged store.
    throw new NetError(code, {
      tried: `read ${source}`,
      reason: `the content is not a valid backup (${reason})`,
      remedy: "use a file that `dcos-net backup` created; nothing was changed",
      cause: error,
    });
  }
}

/** The CLI passes a backup to the agent in this file, because a backup can exceed the API's request limit. */
export function stagedBackupPath(stateDir: string, id: string): string {
  return `${stateDir}/restore-${id}.json`;
}
