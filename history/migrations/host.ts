import type { Settings } from "../../agent/config/config.ts";
import type { Log } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";

export interface MigrationHost {
  readonly files: Files;
  /** The settings as they are before the migration. */
  readonly settings: Settings;
  readonly configFile: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly log: Log;
}
