import { NetError } from "../lib/error.ts";
import { selectScratchDirectory } from "../lib/storage/errors.ts";
import type { Files } from "../lib/storage/files.ts";
import { buildConfig, renderConfigFile } from "./config.ts";
import { type HaproxyEnvironment, MAPS, mapFile } from "./environment.ts";
import { listListeners } from "./listeners.ts";
import type { Pool } from "./pool.ts";
import type { Refusal } from "./refusal.ts";
import { findPartAt, type Part, type Rejection, reject, withoutParts } from "./rejection.ts";
import { buildMaps, writeMaps } from "./routes.ts";

export interface ValidationOptions {
  readonly environment: HaproxyEnvironment;
  readonly files: Files;
  /** Returns HAProxy's errors for a configuration file, or undefined if the file is valid. */
  readonly check: (file: string) => Promise<string | undefined>;
}

export interface Validation {
  /** The pool without its rejected parts. */
  readonly pool: Pool;
  readonly rejections: readonly Rejection[];
  readonly refusals: readonly Refusal[];
}

/** HAProxy's errors for a pool, and the lines that the errors refer to. */
type Check = (pool: Pool) => Promise<{ readonly errors: string; readonly lines: readonly string[] } | undefined>;

/** Distinguishes the files of concurrent validations. */
let validations = 0;

/**
 * Finds the parts of a pool that HAProxy rejects, so that invalid input affects only its own backend or frontend. Does
 * not change the installed files. Throws a NetError `invalid` if no part is reproducibly responsible.
 */
export async function validatePool(pool: Pool, { environment, files, check }: ValidationOptions): Promise<Validation> {
  const parent = selectScratchDirectory(
    files,
    environment.config.replace(/[^/]*$/, "candidates"),
    environment.spareDirectory,
  );
  const scratch = { ...environment, maps: `${parent}/${validations++}` };
  const file = `${scratch.maps}/haproxy.cfg`;
  const checkPool: Check = async (candidate) => {
    // One slot per group is enough to validate the server options.
    const text = renderConfigFile(
      buildConfig(candidate, scratch, () => 1),
      new Map(),
    );
    files.replace(file, text, 0o600);
    const errors = await check(file);
    return errors === undefined ? undefined : { errors, lines: text.split("\n") };
  };
  try {
    writeMaps(files, scratch, buildMaps(pool));
    const rejections: Rejection[] = [];
    for (;;) {
      const rest = withoutParts(pool, rejections);
      const failure = await checkPool(rest);
      if (failure === undefined) return { pool: rest, rejections, refusals: rejections.map(({ refusal }) => refusal) };
      const located = locateErrors(rest, failure.errors, failure.lines);
      const culprits = located.length > 0 ? located : [await searchCulprit(rest, failure.errors, checkPool)];
      rejections.push(...culprits.map(({ part, error }) => reject(rest, part, error)));
    }
  } finally {
    for (const path of [file, ...MAPS.map((name) => mapFile(scratch, name))]) files.remove(path);
    files.removeDirectory(scratch.maps);
  }
}

interface Culprit {
  readonly part: Part;
  readonly error: string;
}

/** Attributes errors by their line numbers. Returns the first error of each part. */
function locateErrors(pool: Pool, errors: string, lines: readonly string[]): Culprit[] {
  const culprits = errors.split(/; (?=config ?:)/).flatMap((error) => {
    const number = /\[[^\]\s]+:(\d+)\]/.exec(error)?.[1];
    const part = number === undefined ? undefined : findPartAt(pool, lines, Number(number));
    return part === undefined ? [] : [{ part, error }];
  });
  // An error in one backend's rules can invalidate a later line of a shared frontend, so omit backends first.
  const backends = culprits.filter(({ part }) => part.kind === "backend");
  const selected = backends.length > 0 ? backends : culprits;
  return [...Map.groupBy(selected, ({ part }) => `${part.kind} ${part.name}`).values()].flatMap((all) =>
    all.slice(0, 1),
  );
}

/** Finds the first part that makes the pool invalid by bisection, for errors that have no line number. */
async function searchCulprit(pool: Pool, errors: string, checkPool: Check): Promise<Culprit> {
  const { globalLines = [], defaultLines = [] } = pool;
  const parts = [
    ...[...globalLines, ...defaultLines].map((name): Part => ({ kind: "line", name })),
    ...listListeners(pool).map(({ name }): Part => ({ kind: "listener", name })),
    ...[...pool.backends.keys()].map((name): Part => ({ kind: "backend", name })),
  ];
  // The first `invalid` parts are invalid together, and the first `valid` parts are valid.
  let [valid, invalid, error] = [-1, parts.length, errors];
  while (invalid - valid > 1) {
    const count = Math.ceil((valid + invalid) / 2);
    const failure = await checkPool(withoutParts(pool, parts.slice(count)));
    if (failure === undefined) valid = count;
    else [invalid, error] = [count, failure.errors];
  }
  const part = parts[invalid - 1];
  // A check can fail by accident, for example if it is killed. That must not take a valid part out of service.
  if (part !== undefined && (await checkPool(withoutParts(pool, parts.slice(invalid))))) return { part, error };
  throw new NetError("invalid", {
    tried: "validate the HAProxy configuration",
    reason: error.slice(0, 500) || "the check failed without a message",
  });
}
