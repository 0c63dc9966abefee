import { readFileSync } from "node:fs";
import { join } from "node:path";
import { currentPublicInterface, type PublicInterface } from "../golden/public-interface.ts";
import { METRICS, RULES } from "../support/agent/features.ts";

const TREE = join(import.meta.dir, "../..");
/** The first argument of a logging call: a string literal, or a conditional between two. */
const LOG_CALL =
  /(?:(?<!console|self)\.(?:debug|info|warn|error)|(?<!\.)\blog)\(\s*(?:[^"(),]+\?\s*"([^"]+)"\s*:\s*)?"([^"]+)"/g;
const RPC_METHOD = /defineMethod\(\{\s*name: "([^"]+)"|"records\.\w+": "([^"]+)"/g;

/** The names that other programs depend on. Early recordings lack the optional lists. */
export interface Surface extends PublicInterface {
  /** Name, type and label names. */
  readonly metrics?: readonly string[];
  readonly findings?: readonly string[];
  readonly logEvents?: readonly string[];
  readonly rpcMethods?: readonly string[];
}

/** Reads the surface from this source tree. */
export function currentSurface(): Required<Surface> {
  return {
    ...currentPublicInterface(),
    metrics: METRICS.map(({ name, type, labels }) => [name, type, ...labels.toSorted()].join(" ")).sort(),
    findings: [...new Set(RULES.map(({ kind }) => kind))].sort(),
    logEvents: findInSource(LOG_CALL),
    rpcMethods: findInSource(RPC_METHOD),
  };
}

/** Returns the distinct captures of `pattern` in the product's source files. */
function findInSource(pattern: RegExp): string[] {
  const list = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.ts", ":!test", ":!scripts"];
  const paths = Bun.spawnSync(list, { cwd: TREE }).stdout.toString().trim().split("\n");
  const calls = paths.flatMap((path) => [...readFileSync(join(TREE, path), "utf8").matchAll(pattern)]);
  return [...new Set(calls.flatMap(([, ...names]) => names.filter((name) => name !== undefined)))].sort();
}
