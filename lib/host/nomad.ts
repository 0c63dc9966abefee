import { tryOr } from "../error.ts";
import type { Files } from "../storage/files.ts";

const USUAL_PATHS = ["/etc/nomad.d", "/usr/bin/nomad", "/usr/local/bin/nomad"];

/** `searchPath` is the value of PATH, if the program may be elsewhere. */
export function isNomadInstalled(files: Pick<Files, "stat">, searchPath?: string): boolean {
  const programs = searchPath?.split(":").map((directory) => `${directory}/nomad`) ?? [];
  return [...USUAL_PATHS, ...programs].some((path) => tryOr(() => files.stat(path), undefined) !== undefined);
}
