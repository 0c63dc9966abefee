import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, normalize, relative } from "node:path";
import { gzipSync } from "node:zlib";
import { COMPLETION_SCRIPTS } from "../cli/completion/scripts.ts";
import { OWN_PLUGINS } from "../containers/cni-install.ts";
import { relayPathOf } from "../scripts/relay.ts";
import { run } from "../scripts/run.ts";
import { generateManPages } from "./man-pages.ts";

const FAILOVER_UNIT = "dcos-net-dns-failover.service";
const ROOT = join(import.meta.dir, "..");
const RELAY = "lib/dcos-net/cni-relay";
export const DOC = "usr/share/doc/dcos-net";

/** Paths that differ between distributions. */
export interface Layout {
  /** The directory in which the distribution's runtimes look for CNI plugins. */
  readonly plugins: string;
  readonly zsh: string;
}

export const DEBIAN: Layout = {
  plugins: "usr/lib/cni",
  zsh: "usr/share/zsh/vendor-completions",
};
export const RED_HAT: Layout = {
  plugins: "usr/libexec/cni",
  zsh: "usr/share/zsh/site-functions",
};

/** The content of a packaged file: literal data, or a path in the source tree. */
type Content = { readonly text: string | Uint8Array } | { readonly from: string };

export function gzip(text: string): Content {
  return { text: gzipSync(text, { level: 9 }) };
}

/** Returns the Unix time of the last commit in seconds, or 0 outside a git checkout. */
export function commitTime(): number {
  return Number(queryGit("log", "-1", "--format=%ct") ?? 0);
}

/**
 * Packs a directory's content as a tar file, with gzip if the name ends in .gz. The file is reproducible, and a failure
 * leaves no partial file.
 */
export function packDirectory(
  directory: string,
  file: string,
  entries: string[] = readdirSync(directory).sort(),
): void {
  const unfinished = `${file}.${process.pid}.tmp`;
  const options = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", `--mtime=@${commitTime()}`];
  if (file.endsWith(".gz")) options.push("--use-compress-program=gzip -n");
  try {
    run(["tar", "--create", `--file=${unfinished}`, ...options, ...entries], directory);
    renameSync(unfinished, file);
  } finally {
    rmSync(unfinished, { force: true });
  }
}

/** Returns the output of a git command, or undefined if git is missing or fails. */
export function queryGit(...args: readonly string[]): string | undefined {
  if (Bun.which("git") === null) return undefined;
  const { stdout, exitCode } = Bun.spawnSync(["git", ...args], { cwd: ROOT, stderr: "ignore" });
  return exitCode === 0 ? stdout.toString().trim() : undefined;
}

/** Lists the documentation and every file that it links to, so that links also work in an installed package. */
export function listManualFiles(): string[] {
  const readmes = `{${listSourceDirectories().join()}}/**/README.md`;
  const found = new Set([
    "README.md",
    "CHANGELOG.md",
    ...[readmes, "docs/**/*"].flatMap((glob) => [...new Bun.Glob(glob).scanSync(ROOT)]),
  ]);
  for (const path of found) {
    if (!path.endsWith(".md")) continue;
    for (const [, link = ""] of readFileSync(join(ROOT, path), "utf8").matchAll(/\]\(([^)\s#:]+)(?:#[^)\s]*)?\)/g)) {
      const target = normalize(join(dirname(path), link)).replace(/\/$/, "");
      if (!statSync(join(ROOT, target)).isDirectory()) found.add(target);
      else for (const below of new Bun.Glob(`${target}/*.md`).scanSync({ cwd: ROOT })) found.add(below);
    }
  }
  return [...found].sort();
}

/** Lists the top-level directories that contain the product's source. */
function listSourceDirectories(): string[] {
  const others = new Set(["dist", "docs", "node_modules", "packaging", "scripts", "test", "bench-results"]);
  return readdirSync(ROOT, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !entry.name.startsWith(".") && !others.has(entry.name))
    .map(({ name }) => name);
}

/** Generates the completion script for each shell. */
export function generateCompletions(): Readonly<Record<"bash" | "zsh" | "fish", string>> {
  const { bash, zsh, fish } = COMPLETION_SCRIPTS;
  return { bash: `${bash}\n`, zsh: `${zsh}\n`, fish: `${fish}\n` };
}

/** Generates the man pages, dated by the last commit. */
export function datedManPages(): ReturnType<typeof generateManPages> {
  return generateManPages(new Date(commitTime() * 1000).toISOString().slice(0, 10));
}

/** Writes the package's files under `directory` and returns their relative paths. `executable` is hard-linked. */
export function stage(
  directory: string,
  executable: string,
  layout: Layout,
  extraFiles: Readonly<Record<string, Content>>,
): string[] {
  // Packaged files must be world-readable regardless of the caller's umask.
  process.umask(0o022);
  const paths = ["usr/bin/dcos-net"];
  const put = (path: string, content: Content): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), "text" in content ? content.text : readFileSync(join(ROOT, content.from)));
    paths.push(path);
  };
  mkdirSync(join(directory, "usr/bin"), { recursive: true });
  // A hard link would change the ctime of the build output, which fails a concurrent `tar` of it.
  copyFileSync(executable, join(directory, "usr/bin/dcos-net"));
  const relay = existsSync(relayPathOf(executable)) ? readFileSync(relayPathOf(executable)) : undefined;
  if (relay !== undefined) {
    put(`usr/${RELAY}`, { text: relay });
    chmodSync(join(directory, "usr", RELAY), 0o755);
  }
  const plugin = relay === undefined ? "bin/dcos-net" : RELAY;
  mkdirSync(join(directory, layout.plugins), { recursive: true });
  // The distribution's CNI plugin package owns the reference names in this directory.
  for (const name of OWN_PLUGINS) {
    symlinkSync(relative(layout.plugins, `usr/${plugin}`), join(directory, layout.plugins, name));
    paths.push(`${layout.plugins}/${name}`);
  }
  mkdirSync(join(directory, "usr/lib/netavark"), { recursive: true });
  symlinkSync("../../bin/dcos-net", join(directory, "usr/lib/netavark/dcos"));
  paths.push("usr/lib/netavark/dcos");
  put("usr/lib/systemd/system/dcos-net-agent.service", { from: "packaging/dcos-net-agent.service" });
  put("usr/lib/systemd/system/dcos-net-l7@.service", { from: "packaging/dcos-net-l7@.service" });
  put(`usr/lib/systemd/system/${FAILOVER_UNIT}`, { from: `packaging/${FAILOVER_UNIT}` });
  // Enable the DNS failover unit statically, because it must run even if the agent's unit is disabled.
  const wants = "usr/lib/systemd/system/sysinit.target.wants";
  mkdirSync(join(directory, wants));
  symlinkSync(`../${FAILOVER_UNIT}`, join(directory, wants, FAILOVER_UNIT));
  paths.push(`${wants}/${FAILOVER_UNIT}`);
  for (const kind of ["container", "kube", "network", "pod"])
    put(`usr/share/containers/systemd/${kind}.d/50-dcos-net.conf`, { from: "packaging/dcos-net-quadlet.conf" });
  put("etc/logrotate.d/dcos-net", { from: "packaging/dcos-net.logrotate" });
  mkdirSync(join(directory, "etc/dcos-net"));
  const scripts = generateCompletions();
  put("usr/share/bash-completion/completions/dcos-net", { text: scripts.bash });
  put(`${layout.zsh}/_dcos-net`, { text: scripts.zsh });
  put("usr/share/fish/vendor_completions.d/dcos-net.fish", { text: scripts.fish });
  for (const { name, text } of datedManPages()) {
    put(`usr/share/man/man${name.slice(-1)}/${name}.gz`, gzip(text));
  }
  for (const [path, content] of Object.entries(extraFiles)) put(path, content);
  for (const path of listManualFiles()) put(`${DOC}/${path}`, { from: path });
  return paths.sort();
}
