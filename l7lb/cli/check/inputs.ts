import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { readWhole } from "../../../lib/clients/stream.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { parseFileContent, syntaxForPath } from "../../../lib/formats/document.ts";
import { decodeText } from "../../../lib/formats/encoding.ts";
import { EXPORT_LIMITS } from "../../../lib/formats/limits.ts";
import { formatList } from "../../../lib/log.ts";
import { readTextFile } from "../../../lib/storage/text-file.ts";
import { type FoundDefinition, findDefinitions } from "../../check/definitions.ts";
import { redactCredentials } from "../../check/redact.ts";
import type { InputError } from "../../check/report.ts";

const MAX_BYTES = 256 << 20;
const MAX_FILES = 10_000;
const EXTENSION = /\.(?:json|ya?ml)$/i;
/** A file that has these keys is a malformed definition, not an unrelated file. */
const RELATED = /\b(?:HAPROXY_(?:GROUP|\d+_\w+)|edgelb\.expose|frontends)"?\s*:/;
const STANDARD_INPUT = "standard input";

export interface Inputs {
  readonly definitions: readonly FoundDefinition[];
  readonly errors: readonly InputError[];
  /** The files in the given directories that contain no definition, such as package options. */
  readonly ignored: readonly string[];
}

/** Reads files, directories and `-` for standard input. An unreadable file does not affect the other files. */
export async function readInputs(paths: readonly string[]): Promise<Inputs> {
  const parts: Inputs[] = [];
  for (const path of new Set(paths)) {
    try {
      if (path === "-") parts.push(parseInput(await readStandardInput(), STANDARD_INPUT, false));
      else if (statSync(path, { throwIfNoEntry: false })?.isDirectory()) {
        parts.push(...listFiles(path).map((file) => readFile(file, true)));
      } else parts.push(readFile(path, false));
    } catch (error) {
      parts.push(describeFailure(path === "-" ? STANDARD_INPUT : path, error));
    }
  }
  const { definitions, errors } = removeDuplicates(parts.flatMap((part) => part.definitions));
  return {
    definitions,
    errors: [...parts.flatMap((part) => part.errors), ...errors],
    ignored: parts.flatMap((part) => part.ignored),
  };
}

/** Waits without a deadline, because the writer may be a slow command such as `dcos marathon app list`. */
async function readStandardInput(): Promise<Uint8Array> {
  const bytes = await readWhole(Bun.stdin.stream(), MAX_BYTES);
  if (bytes !== undefined) return bytes;
  throw new NetError("exhausted", { tried: `read ${STANDARD_INPUT}`, reason: `the input exceeds ${MAX_BYTES} bytes` });
}

/** Lists JSON and YAML files recursively. Skips hidden entries and does not follow links to directories. */
function listFiles(root: string): string[] {
  const files: string[] = [];
  const directories = [root];
  for (const directory of directories) {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      if (entry.name.startsWith(".")) continue;
      if (entry.isDirectory()) directories.push(join(directory, entry.name));
      else if (EXTENSION.test(entry.name)) files.push(join(directory, entry.name));
    }
    if (files.length + directories.length > MAX_FILES) {
      const reason = `the directory contains more than ${MAX_FILES} files`;
      throw new NetError("exhausted", { tried: `read ${root}`, reason, remedy: "specify its subdirectories" });
    }
  }
  if (files.length > 0) return files.sort();
  throw new NetError("not-found", { tried: `read ${root}`, reason: "the directory contains no .json or .yaml file" });
}

function readFile(path: string, mayBeUnrelated: boolean): Inputs {
  try {
    const bytes = readTextFile(path, MAX_BYTES);
    if (bytes !== undefined) return parseInput(bytes, path, mayBeUnrelated);
    throw new NetError("not-found", { tried: `read ${path}`, reason: "the file does not exist" });
  } catch (error) {
    return describeFailure(path, error);
  }
}

function parseInput(bytes: Uint8Array, source: string, mayBeUnrelated: boolean): Inputs {
  // Without a known extension, use the YAML reader, which also accepts JSON.
  const document = parseFileContent(
    bytes,
    source,
    EXTENSION.test(source) ? syntaxForPath(source) : "yaml",
    EXPORT_LIMITS,
  );
  const { definitions, unrecognized } = findDefinitions(document, source);
  if (unrecognized.length === 0) return { definitions, errors: [], ignored: [] };
  const isRelated = definitions.length > 0 || RELATED.test(decodeText(bytes));
  if (mayBeUnrelated && !isRelated) return { definitions, errors: [], ignored: [source] };
  const places = formatList(unrecognized, 5);
  const expected = 'expected a Marathon application, pod or group with an "id", or an Edge-LB pool with a "name"';
  return {
    definitions,
    errors: [{ source, problem: places === "" ? expected : `${places}: ${expected}` }],
    ignored: [],
  };
}

function describeFailure(source: string, error: unknown): Inputs {
  const parts = error instanceof NetError ? [error.reason, error.remedy] : [messageOf(error)];
  return {
    definitions: [],
    errors: [{ source, problem: redactCredentials(parts.filter(Boolean).join("; ")) }],
    ignored: [],
  };
}

/** Keeps the first definition of each ID, because two versions of one application cannot run together. */
function removeDuplicates(all: readonly FoundDefinition[]): Pick<Inputs, "definitions" | "errors"> {
  const byId = new Map<string, FoundDefinition>();
  const errors: InputError[] = [];
  for (const definition of all) {
    const { kind, id, source, value } = definition;
    const first = byId.get(id);
    if (first === undefined) byId.set(id, definition);
    else if (!Bun.deepEquals(first.value, value)) {
      const problem = `${kind} ${id} has a different definition in ${first.source}; check each version separately`;
      errors.push({ source, problem });
    }
  }
  return { definitions: [...byId.values()], errors };
}
