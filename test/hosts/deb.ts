import { join } from "node:path";

const PACKAGES = join(import.meta.dir, "../../packaging/packages.ts");

/** Packs the output of `make build` as an uncompressed .deb in an empty directory, and returns its path. */
export async function buildDeb(directory: string, revision?: number): Promise<string> {
  const options = ["--arch", process.arch, ...(revision === undefined ? [] : ["--revision", `${revision}`])];
  await Bun.$`${process.execPath} ${PACKAGES} ${options} --kind deb --plain --to ${directory}`.quiet();
  const [deb] = new Bun.Glob("*.deb").scanSync({ cwd: directory, absolute: true });
  if (deb === undefined) throw new Error(`no package was built in ${directory}`);
  return deb;
}
