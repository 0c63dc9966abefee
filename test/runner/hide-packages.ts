import { linkSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { findUnlistedPackages, type Package } from "./package-closure.ts";

// Usage: hide-packages.ts DIRECTORY PURPOSE, run by `scripts/with-packages --only`.
// Writes an overlay layer that hides unlisted Debian packages under /usr and programs in /usr/local, so that an
// incomplete package list fails as it would on a fresh machine. The base system, the prerequisites of `make` and the
// named list (see scripts/packages) stay visible, with their dependencies.

const LISTS = join(import.meta.dir, "../../scripts/packages");
const LOCAL_PROGRAMS = "/usr/local/bin";
const NODE_PROGRAMS = ["node", "npm"];
const FIELDS = ["Package", "Essential", "Priority", "Provides", "Pre-Depends", "Depends"] as const;

function installed(): Package[] {
  const format = `${FIELDS.map((field) => `\${${field}}`).join("\t")}\t\${db:Status-Status}\n`;
  const { stdout } = Bun.spawnSync(["dpkg-query", "-W", "-f", format]);
  const rows = stdout.toString().trimEnd().split("\n");
  return rows
    .map((row) => row.split("\t"))
    .filter((row) => row.at(-1) === "installed")
    .map(([name = "", essential, priority, provides = "", before = "", depends = ""]) => ({
      name,
      always: essential === "yes" || priority === "required" || name === "apt",
      provides,
      depends: `${before}, ${depends}`,
    }));
}

/** Returns the packages' paths under /usr. Paths in /bin, /sbin and /lib* are mapped to their merged-/usr form. */
function pathsOf(packages: readonly string[]): string[] {
  if (packages.length === 0) return [];
  const { stdout } = Bun.spawnSync(["dpkg-query", "-L", ...packages]);
  return stdout
    .toString()
    .split("\n")
    .map((path) => path.replace(/^\/(bin|sbin|lib\w*)(?=\/|$)/, "/usr/$1"))
    .filter((path) => path.startsWith("/usr/"));
}

function listed(name: string): string[] {
  return [...new Bun.Glob(`**/${name}.txt`).scanSync(LISTS)]
    .flatMap((file) => readFileSync(join(LISTS, file), "utf8").split("\n"))
    .flatMap((line) => line.replace(/#.*/, "").split("|"))
    .map((name) => name.trim())
    .filter((name) => name !== "");
}

const [layer = "", purpose = ""] = process.argv.slice(2);
const packages = installed();
const unlisted = findUnlistedPackages(packages, ["nodejs", ...["bare", purpose].flatMap(listed)]);
const kept = new Set(["/usr", ...pathsOf(packages.map(({ name }) => name).filter((name) => !unlisted.includes(name)))]);
const hiddenPaths = new Set(["/usr/local/sbin"]);
for (const name of readdirSync(LOCAL_PROGRAMS)) {
  if (!NODE_PROGRAMS.includes(name)) hiddenPaths.add(join(LOCAL_PROGRAMS, name));
}
// Hiding a directory also hides its contents.
for (const path of pathsOf(unlisted)) if (!kept.has(path) && kept.has(dirname(path))) hiddenPaths.add(path);

// overlayfs treats a character device numbered 0:0 as a deleted file (a whiteout).
const whiteout = join(layer, "whiteout");
Bun.spawnSync(["mknod", whiteout, "c", "0", "0"]);
for (const path of hiddenPaths) {
  const whiteoutPath = join(layer, path);
  mkdirSync(dirname(whiteoutPath), { recursive: true });
  linkSync(whiteout, whiteoutPath);
}
