import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import { completions, manualFiles, pagesOfTree, timeOfTree } from "./tree.ts";

// Packs what `make build` left into dist/dcos-net-VERSION-linux-ARCH.tar.gz: the executable, its CNI names (hard links,
// so one body), the systemd unit, manual pages, scripts for tab completion, license and manual. The same tree gives the
// same bytes. A failure leaves no archive.

const ROOT = join(import.meta.dir, "..");
const NAME = `dcos-net-${manifest.version}-linux-${process.arch}`;
const ARCHIVE = `dist/${NAME}.tar.gz`;
const UNFINISHED = `${ARCHIVE}.${process.pid}.tmp`;

/** Makes a folder of texts below dist, by file name. */
function writeFolder(name: string, texts: Readonly<Record<string, string>>): void {
  const folder = join(ROOT, "dist", name);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  for (const [file, text] of Object.entries(texts)) writeFileSync(join(folder, file), text);
}

const { bash, zsh, fish } = completions();
writeFolder("completions", { "dcos-net.bash": bash, "_dcos-net": zsh, "dcos-net.fish": fish });
writeFolder("man", Object.fromEntries(pagesOfTree().map(({ name, text }) => [name, text])));

const { exitCode } = Bun.spawnSync(
  [
    "tar",
    "--create",
    "--use-compress-program=gzip -n",
    `--file=${UNFINISHED}`,
    "--sort=name",
    "--owner=0",
    "--group=0",
    "--numeric-owner",
    `--mtime=@${timeOfTree()}`,
    `--transform=s,^\\(dist\\|packaging\\)/,,;s,^,${NAME}/,`,
    "dist/dcos-net",
    "dist/cni",
    "dist/completions",
    "dist/man",
    "packaging/dcos-net-agent.service",
    "packaging/dcos-net-l7@.service",
    "packaging/dcos-net.logrotate",
    "LICENSE",
    "scripts/packages",
    ...manualFiles(),
  ],
  { cwd: ROOT, stdio: ["ignore", "inherit", "inherit"] },
);
if (exitCode === 0) {
  renameSync(join(ROOT, UNFINISHED), join(ROOT, ARCHIVE));
  console.log(`packed ${ARCHIVE}`);
} else {
  rmSync(join(ROOT, UNFINISHED), { force: true });
  process.exitCode = exitCode;
}
