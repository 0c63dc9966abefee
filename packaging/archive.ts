import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import { NOTICES } from "../scripts/notices.ts";
import { commitTime, datedManPages, generateCompletions, listManualFiles } from "./tree.ts";

// Packs the output of `make build`, the systemd units, documentation and licenses into
// dist/dcos-net-VERSION-linux-ARCH.tar.gz. The archive is reproducible, and a failure leaves no partial file.

const ROOT = join(import.meta.dir, "..");
const NAME = `dcos-net-${manifest.version}-linux-${process.arch}`;
const ARCHIVE = `dist/${NAME}.tar.gz`;
const UNFINISHED = `${ARCHIVE}.${process.pid}.tmp`;

/** Recreates a directory under dist. `texts` maps file names to their content. */
function writeDirectory(name: string, texts: Readonly<Record<string, string>>): void {
  const directory = join(ROOT, "dist", name);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  for (const [file, text] of Object.entries(texts)) writeFileSync(join(directory, file), text);
}

const { bash, zsh, fish } = generateCompletions();
writeDirectory("completions", { "dcos-net.bash": bash, "_dcos-net": zsh, "dcos-net.fish": fish });
writeDirectory("man", Object.fromEntries(datedManPages().map(({ name, text }) => [name, text])));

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
    `--mtime=@${commitTime()}`,
    `--transform=s,^\\(dist\\|packaging\\)/,,;s,^,${NAME}/,`,
    "dist/dcos-net",
    "dist/cni",
    "dist/completions",
    "dist/man",
    "packaging/dcos-net-agent.service",
    "packaging/dcos-net-dns-failover.service",
    "packaging/dcos-net-l7@.service",
    "packaging/dcos-net-quadlet.conf",
    "packaging/dcos-net.logrotate",
    "LICENSE",
    NOTICES,
    "scripts/packages",
    ...listManualFiles(),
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
