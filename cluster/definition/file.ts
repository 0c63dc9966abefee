import * as v from "valibot";
import { upgradeRecords } from "../../history/migrations/records.ts";
import { tryOr } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatCount } from "../../lib/text/count.ts";
import { hashText, recordSchema } from "./record.ts";
import { type DefinitionReader, RecordSet } from "./record-set.ts";

// The file has a JSON header line and then one line per record: the record's hash, a space and its JSON text. Damage
// to one line therefore loses only one record.

const FORMAT = 1;
const MAX_FILE_BYTES = 128 * 1024 * 1024;

const formatSchema = v.object({ format: v.number() });
const headerSchema = v.object({ format: v.literal(FORMAT), records: v.number(), hasSynced: v.boolean() });

export interface DefinitionFile {
  readonly records: RecordSet;
  /** True if this copy has ever been merged with the rest of the cluster. */
  readonly hasSynced: boolean;
  /** Describes why some or all records could not be read. */
  readonly damage?: string;
}

export function definitionPath(stateDir: string): string {
  return `${stateDir}/definition`;
}

/** Returns the path at which the agent preserves a file that it could not read completely. */
export function unreadableDefinitionPath(stateDir: string): string {
  return `${definitionPath(stateDir)}.unreadable`;
}

/** Reads the stored definition without changing any file. If there is no file, the definition is empty. */
export function readDefinition(files: Files, stateDir: string): DefinitionReader {
  return loadDefinitionFile(files, stateDir).records;
}

/** Returns every intact record of the file. Throws a NetError only if the file system fails. */
export function loadDefinitionFile(files: Files, stateDir: string): DefinitionFile {
  const path = definitionPath(stateDir);
  let records = new RecordSet();
  const damaged = (damage: string): DefinitionFile => ({ records, hasSynced: false, damage });
  if ((files.stat(path)?.size ?? 0) > MAX_FILE_BYTES) return damaged("the file is too large");
  const content = files.read(path, MAX_FILE_BYTES);
  if (content === undefined) return { records, hasSynced: false };
  const [firstLine = "", ...lines] = new TextDecoder().decode(content).split("\n");
  const format = parseLine(formatSchema, firstLine)?.format ?? FORMAT;
  if (format > FORMAT) return damaged(`a newer release wrote the file in format ${format}`);
  const stored = [...new Set(lines)].flatMap((line) => {
    const json = line.slice(line.indexOf(" ") + 1);
    return (line.startsWith(hashText(json)) ? parseLine(recordSchema, json) : undefined) ?? [];
  });
  records = RecordSet.from(upgradeRecords(stored));
  const header = parseLine(headerSchema, firstLine);
  if (header === undefined) return damaged("the file header is corrupt");
  if (header.records === stored.length) return { records, hasSynced: header.hasSynced };
  return damaged(`the file is corrupt: ${stored.length} of ${formatCount(header.records, "record")} could be read`);
}

export function formatDefinitionFile({ records, hasSynced }: DefinitionFile): string {
  const header = JSON.stringify({ format: FORMAT, records: records.size, hasSynced });
  return [header, ...records.entries().map(({ hash, json }) => `${hash} ${json}`), ""].join("\n");
}

function parseLine<T>(schema: v.GenericSchema<unknown, T>, line: string): T | undefined {
  return tryOr(() => v.parse(schema, JSON.parse(line)), undefined);
}
