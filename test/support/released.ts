import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { skipBecause } from "./needs-root.ts";

export const FIRST_RELEASE = "eb7dac5";
/** The last release without the cluster definition, peer RPC, policies, encryption and closed networks. */
export const SECOND_RELEASE = "a5a9f4e";
export const RELEASES_BEFORE_0_3: readonly string[] = [FIRST_RELEASE, SECOND_RELEASE];
/** The last release without hosts behind NAT, connection counts for drains, and a rollback command. */
export const THIRD_RELEASE = "12614479";
export const RELEASES_BEFORE_0_4: readonly string[] = [...RELEASES_BEFORE_0_3, THIRD_RELEASE];

export const PREVIOUS_RELEASE = "6e4488a2";

/** The git revision of every release, oldest first. */
export const RELEASES: readonly string[] = [...RELEASES_BEFORE_0_4, "a8c58f30", PREVIOUS_RELEASE];

const TREE = join(import.meta.dir, "../..");

/** Skips the suite if the repository lacks the release, as a shallow clone does. */
export function requireRelease(context: Mocha.Context, release: string): void {
  const { success } = Bun.spawnSync(["git", "cat-file", "-e", `${release}^{tree}`], { cwd: TREE, stderr: "ignore" });
  if (!success) skipBecause(context, `the git history does not contain release ${release}`);
}

/** Returns the path of the release's executable, which is named `dcos-net`. */
export function releasedExecutable(release: string): Promise<string> {
  return buildOnce(release, "");
}

/** Returns a directory with the release's source code. */
export async function releasedSource(release: string): Promise<string> {
  const cached = join(TREE, ".cache/released", release, "source");
  if (existsSync(cached)) return cached;
  mkdirSync(dirname(cached), { recursive: true });
  const cwd = mkdtempSync(join(dirname(cached), "source-"));
  await Bun.$`git -C ${TREE} archive ${release} | tar --extract --exclude=test --exclude=biome.json --directory ${cwd}`.quiet();
  renameSync(cwd, cached);
  return cached;
}

export function releasedArchive(release: string): Promise<string> {
  return buildOnce(release, ".tar.gz", ["scripts/package.ts", "packaging/archive.ts"]);
}

/** The first release had no .deb. */
export function releasedDeb(release: string): Promise<string> {
  const options = ["--arch", process.arch, "--kind", "deb", "--revision", "1", "--plain"];
  return buildOnce(release, ".deb", ["scripts/packages.ts", "packaging/packages.ts"], options);
}

/** Builds an artifact with the release's own scripts and caches it. `packers` lists the paths that the packaging script
 *  has had. Concurrent builds are safe, because each works in its own directory and renames the result. */
async function buildOnce(
  release: string,
  extension: string,
  packers: readonly string[] = [],
  options: readonly string[] = [],
): Promise<string> {
  const cached = join(TREE, ".cache/released", release, `dcos-net${extension}`);
  if (existsSync(cached)) return cached;
  mkdirSync(dirname(cached), { recursive: true });
  const cwd = mkdtempSync(join(dirname(cached), "build-"));
  try {
    await Bun.$`git -C ${TREE} archive ${release} | tar --extract --directory ${cwd}`.quiet();
    symlinkSync(join(TREE, "node_modules"), join(cwd, "node_modules"));
    await Bun.$`${process.execPath} scripts/build.ts`.cwd(cwd).quiet();
    const packer = packers.find((path) => existsSync(join(cwd, path)));
    if (packer !== undefined) await Bun.$`${process.execPath} ${packer} ${options}`.cwd(cwd).quiet();
    const [artifact] = new Bun.Glob(`dist/dcos-net*${extension}`).scanSync({ cwd, absolute: true });
    if (artifact === undefined) throw new Error(`release ${release} did not produce dcos-net${extension}`);
    renameSync(artifact, cached);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
  return cached;
}
