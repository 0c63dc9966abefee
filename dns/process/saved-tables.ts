import type { Files } from "../../lib/files.ts";
import { forEachSliced } from "../../lib/time-slice.ts";
import type { Update } from "./tables.ts";

// The DNS process saves its tables in the run directory, for its own restart and for its successor. The first line of
// the file is a header. Each further line is a batch of updates as JSON, compressed because the run directory is
// usually in memory.

/** Increase this number if a table's entries change incompatibly. A process ignores a file of another version. */
const VERSION = 1;
const MAX_FILE_BYTES = 1 << 28;

export interface SavedTables {
  /** False if no agent had finished sending the records. */
  readonly isComplete: boolean;
  readonly batches: Iterable<readonly Update[]>;
}

/** Replaces the file atomically, and lets queries run between batches. */
export async function saveTables(files: Files, path: string, { isComplete, batches }: SavedTables): Promise<void> {
  const part = `${path}.${process.pid}.part`;
  try {
    files.write(part, JSON.stringify({ version: VERSION, isComplete }));
    await forEachSliced(batches, (batch) => {
      files.append(part, `\n${Bun.gzipSync(JSON.stringify(batch), { level: 1 }).toBase64()}`);
    });
    files.rename(part, path);
  } finally {
    files.remove(part);
  }
}

/** Returns undefined if no file of this version exists. Reading, or iterating over the batches, throws on damage. */
export function readTables(files: Files, path: string): SavedTables | undefined {
  const bytes = files.read(path, MAX_FILE_BYTES);
  if (bytes === undefined) return undefined;
  const decoder = new TextDecoder();
  const [header = "", ...lines] = decoder.decode(bytes).split("\n");
  const { version, isComplete } = JSON.parse(header);
  const decode = (line: string): Update[] => JSON.parse(decoder.decode(Bun.gunzipSync(Uint8Array.fromBase64(line))));
  return version === VERSION ? { isComplete: isComplete === true, batches: lines.values().map(decode) } : undefined;
}
