import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { readAll } from "../../kernel/system/file.ts";
import { NetError } from "../../lib/error.ts";
import { readDocuments, type StreamDocument } from "../../lib/formats/document.ts";
import { DocumentError, formatTextPosition } from "../../lib/formats/encoding.ts";
import { truncateList } from "../../lib/log.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { parsePolicy } from "../document.ts";
import { type Path, POLICY_LIMIT, PolicyError } from "../fields.ts";
import type { Policy } from "../model.ts";
import { EXAMPLE_HINT } from "./example.ts";

const MAX_FILE_BYTES = 2 * 1024 * 1024;
const MAX_ERRORS_SHOWN = 20;
const POLICY_FILE = /\.(?:ya?ml|json)$/i;
const NO_POLICY = "the file contains no policy";
const TRIED = "read the policies";

export interface SourcePolicy {
  readonly policy: Policy;
  /** Returns the file, line and column of a part of the policy. */
  locate(path: Path): string;
}

/**
 * Reads the policies in files, directories and standard input (`-`), by name. `note` receives each directory entry
 * that is skipped. Throws a NetError that lists every invalid document.
 */
export function readPolicyFiles(paths: readonly string[], note: (text: string) => void): Map<string, SourcePolicy> {
  const policies = new Map<string, SourcePolicy>();
  const errors: string[] = [];
  for (const file of new Set(paths.flatMap((path) => listFiles(path, note)))) {
    const name = file === "-" ? "standard input" : file;
    for (const { value, positionOf } of readFile(file, name, errors)) {
      const locate = (path: Path): string => `${name}, ${formatTextPosition(positionOf(path.map(String)))}`;
      try {
        const policy = parsePolicy(value);
        const first = policies.get(policy.name)?.locate(["name"]);
        if (first !== undefined) throw new PolicyError(["name"], `${policy.name} is already defined in ${first}`);
        policies.set(policy.name, { policy, locate });
      } catch (error) {
        if (!(error instanceof PolicyError)) throw error;
        errors.push(`${locate(error.path)}: ${error.message}`);
      }
    }
    if (policies.size > POLICY_LIMIT.policies) {
      throw new NetError("invalid", { tried: TRIED, reason: `the limit is ${POLICY_LIMIT.policies} policies` });
    }
  }
  if (errors.length === 0) return policies;
  const lines = errors.length === 1 ? errors : [`${errors.length} errors`, ...truncateList(errors, MAX_ERRORS_SHOWN)];
  throw new NetError("invalid", {
    tried: TRIED,
    reason: lines.join("\n  "),
    ...(errors.some((error) => error.endsWith(NO_POLICY)) && { remedy: EXAMPLE_HINT }),
  });
}

function listFiles(path: string, note: (text: string) => void): string[] {
  if (path === "-" || statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return [path];
  // Hidden entries belong to editors, version control and macOS.
  const names = readdirSync(path).filter((name) => !name.startsWith("."));
  const files = names.sort().flatMap((name) => {
    if (POLICY_FILE.test(name)) return join(path, name);
    note(`skipped ${join(path, name)}: only the .yaml, .yml and .json files directly in a directory are read`);
    return [];
  });
  if (files.length > 0) return files;
  throw new NetError("not-found", {
    tried: `read ${path}`,
    reason: "the directory has no .yaml, .yml or .json file",
    remedy: EXAMPLE_HINT,
  });
}

function readFile(file: string, name: string, errors: string[]): StreamDocument[] {
  // Standard input can be a terminal or a socket, which cannot be opened as a file.
  const content = file === "-" ? readAll(0, name, MAX_FILE_BYTES) : readTextFile(file, MAX_FILE_BYTES);
  if (content === undefined)
    throw new NetError("not-found", { tried: `read ${file}`, reason: "the file does not exist", remedy: EXAMPLE_HINT });
  try {
    const documents = readDocuments(content).flatMap(splitList);
    if (documents.length === 0) errors.push(`${name}, line 1, column 1: ${NO_POLICY}`);
    return documents;
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    errors.push(`${name}, ${error.message}`);
    return [];
  }
}

/** A document is one policy or a list of policies. */
function splitList(document: StreamDocument): StreamDocument[] {
  if (!Array.isArray(document.value)) return [document];
  return document.value.map((value, index) => ({
    value,
    positionOf: (path) => document.positionOf([String(index), ...path]),
  }));
}
