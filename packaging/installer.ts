import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export const CHECKSUMS = "SHA256SUMS";
/** These characters need no quoting in a shell script. */
const PLAIN_URL = /^https:\/\/[\w.:/+%@~-]+$/;

/** Returns the install script. `baseUrl` becomes the default of its `--base-url`. */
export function formatInstaller(baseUrl?: string): string {
  const script = readFileSync(join(import.meta.dir, "install.sh"), "utf8");
  if (baseUrl === undefined) return script;
  if (!PLAIN_URL.test(baseUrl)) throw new Error(`${JSON.stringify(baseUrl)} is not a plain HTTPS URL`);
  return script.replace(/^base_url=''$/m, `base_url='${baseUrl}'`);
}

/** Adds the install script to a directory of release files, and then the checksums of all files. */
export function addInstaller(directory: string, baseUrl?: string): void {
  writeFileSync(join(directory, "install.sh"), formatInstaller(baseUrl), { mode: 0o755 });
  const names = readdirSync(directory).filter((name) => name !== CHECKSUMS);
  const lines = names.sort().map((name) => `${Bun.SHA256.hash(readFileSync(join(directory, name)), "hex")}  ${name}\n`);
  writeFileSync(join(directory, CHECKSUMS), lines.join(""));
}
