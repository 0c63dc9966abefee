import { cpSync, linkSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import manifest from "../package.json" with { type: "json" };
import { NOTICES } from "../scripts/notices.ts";
import type { Arch, PackageOptions } from "./kinds.ts";
import { datedManPages, generateCompletions, listManualFiles, packDirectory } from "./tree.ts";

// Packs the executable, the systemd units, documentation and licenses into dcos-net-VERSION-linux-ARCH.tar.gz. If you
// run this file, it packs the output of `make build` into dist.

const ROOT = join(import.meta.dir, "..");
const DIST = join(ROOT, "dist");
/** The archive has these at its top level. */
const TOP_LEVEL_FILES = [
  "packaging/dcos-net-agent.service",
  "packaging/dcos-net-dns-failover.service",
  "packaging/dcos-net-l7@.service",
  "packaging/dcos-net-quadlet.conf",
  "packaging/dcos-net.logrotate",
  "packaging/monitoring",
  "LICENSE",
  NOTICES,
];

/** Builds the archive and returns its path. */
export function makeArchive({ arch, executable, work, to }: Omit<PackageOptions, "revision" | "compression">): string {
  process.umask(0o022);
  const name = `dcos-net-${manifest.version}-linux-${arch}`;
  const prepare = (path: string): string => {
    const target = join(work, "archive", name, path);
    mkdirSync(dirname(target), { recursive: true });
    return target;
  };
  cpSync(executable, prepare("dcos-net"));
  for (const plugin of readdirSync(join(DIST, "cni"))) linkSync(prepare("dcos-net"), prepare(`cni/${plugin}`));
  for (const path of TOP_LEVEL_FILES) cpSync(join(ROOT, path), prepare(basename(path)), { recursive: true });
  for (const path of ["scripts/packages", ...listManualFiles()])
    cpSync(join(ROOT, path), prepare(path), { recursive: true });
  const { bash, zsh, fish } = generateCompletions();
  for (const [file, text] of Object.entries({ "dcos-net.bash": bash, "_dcos-net": zsh, "dcos-net.fish": fish }))
    writeFileSync(prepare(`completions/${file}`), text);
  for (const page of datedManPages()) writeFileSync(prepare(`man/${page.name}`), page.text);
  const file = join(to, `${name}.tar.gz`);
  // Of several hard links, only the first can be extracted alone, and some users need only the executable.
  const entries = new Set(["dcos-net", ...readdirSync(prepare("")).sort()]);
  packDirectory(
    join(work, "archive"),
    file,
    [...entries].map((entry) => `${name}/${entry}`),
  );
  return file;
}

if (import.meta.main) {
  const work = mkdtempSync(join(DIST, "packing-"));
  try {
    const file = makeArchive({ arch: process.arch as Arch, executable: join(DIST, "dcos-net"), work, to: DIST });
    console.log(`packed ${relative(process.cwd(), file)}`);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
