import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { compile } from "../scripts/compile.ts";
import { makeArchive } from "./archive.ts";
import { makeDeb } from "./deb.ts";
import { makeImage } from "./image.ts";
import { ARCHES, type Arch } from "./kinds.ts";
import { makeRpm } from "./rpm.ts";
import { fetchBunRuntime } from "./runtime.ts";
import { queryGit } from "./tree.ts";

// Builds the archive, the .deb and the .rpm, or the container image, for each architecture. Run `make build` first.
//
//   bun packaging/packages.ts [--arch x64,arm64] [--kind archive,deb,rpm,image] [--revision 7] [--to dist]
//     [--plain | --level 6]
//
// `--level` sets the compression of the packages and the image, and `--plain` disables it. The default revision is the
// number of commits, so later builds sort as newer.

const ROOT = join(import.meta.dir, "..");
const DIST = join(ROOT, "dist");
const KINDS = { archive: makeArchive, deb: makeDeb, rpm: makeRpm, image: makeImage };

const { values } = parseArgs({
  options: {
    arch: { type: "string", default: ARCHES.join(",") },
    kind: { type: "string", default: "archive,deb,rpm" },
    revision: { type: "string", default: queryGit("rev-list", "--count", "HEAD") ?? "1" },
    level: { type: "string", default: "6" },
    plain: { type: "boolean", default: false },
    to: { type: "string", default: DIST },
  },
});

function parseSelection<T extends string>(names: string, all: readonly T[]): T[] {
  const wanted = names.split(",");
  const unknown = wanted.find((name) => !all.some((known) => known === name));
  if (unknown !== undefined) throw new Error(`${JSON.stringify(unknown)} is not one of ${all.join(", ")}`);
  return all.filter((name) => wanted.includes(name));
}

/** Returns the native executable, or cross-compiles one for another architecture. */
async function prepareExecutable(arch: Arch): Promise<string> {
  if (arch === process.arch) return join(DIST, "dcos-net");
  const path = join(DIST, `dcos-net-${arch}`);
  const bun = fetchBunRuntime(arch === "arm64" ? "aarch64" : "x64");
  await compile(path, arch, { target: `bun-linux-${arch}`, executablePath: bun });
  return path;
}

const compression = values.plain ? 0 : Number(values.level);
if (!/^[1-9]$/.test(values.level)) throw new Error("--level must be a number from 1 to 9");
const to = resolve(values.to);
mkdirSync(to, { recursive: true });
for (const arch of parseSelection(values.arch, ARCHES)) {
  const executable = await prepareExecutable(arch);
  for (const kind of parseSelection(values.kind, ["archive", "deb", "rpm", "image"])) {
    const work = mkdtempSync(join(DIST, "packing-"));
    try {
      const revision = Number(values.revision);
      const file = KINDS[kind]({ arch, executable, revision, compression, work, to });
      console.log(`packed ${relative(process.cwd(), file)}`);
    } finally {
      rmSync(work, { recursive: true, force: true });
    }
  }
}
