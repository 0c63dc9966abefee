import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Directory of captures from real systems. Tests that need it are skipped if it is unset. */
export const FIXTURES = process.env["DCOS_NET_FIXTURES"];

/** Reads a capture by its path relative to the fixtures directory. */
export function fixture(path: string): Uint8Array {
  return readFileSync(join(FIXTURES ?? "", path));
}

export function fixtureText(path: string): string {
  return new TextDecoder().decode(fixture(path));
}

/** Lists the files in a fixture directory whose names end in `ending`. */
export function fixtureNames(directory: string, ending: string): string[] {
  return FIXTURES === undefined
    ? []
    : readdirSync(join(FIXTURES, directory))
        .filter((name) => name.endsWith(ending))
        .sort();
}

/** Like `describe`, but skips the suite and adds the reason to its title if captures are unavailable. */
export function describeWithFixtures(name: string, body: () => void): void {
  if (FIXTURES === undefined) describe.skip(`${name} (skipped: DCOS_NET_FIXTURES is not set)`, body);
  else describe(name, body);
}
