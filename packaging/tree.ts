import {
  chmodSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, normalize } from "node:path";
import { gzipSync } from "node:zlib";
import { createApp } from "../bin/app.ts";
import { commandTree } from "../bin/cli.ts";
import { bashCompletion, fishCompletion, zshCompletion } from "../bin/completion.ts";
import { OWN_PLUGINS } from "../host/cni-install.ts";
import { compileRelay } from "../scripts/relay.ts";
import { manPages } from "./man-pages.ts";

const ROOT = join(import.meta.dir, "..");
const RELAY = "lib/dcos-net/cni-relay";
const DOC = "usr/share/doc/dcos-net";
/** The reference plugins bring a loopback of their own, which runtimes want even where no container uses ours. */
const PLUGINS = OWN_PLUGINS.filter((name) => name !== "loopback");

/** What differs between the distributions of the two kinds of packages. */
export interface Places {
  /** Where the distribution's own runtimes look for plugins. */
  readonly plugins: string;
  readonly zsh: string;
  /** The file of the license. */
  readonly license: string;
}

export const DEBIAN: Places = {
  plugins: "usr/lib/cni",
  zsh: "usr/share/zsh/vendor-completions",
  license: `${DOC}/copyright`,
};
export const RED_HAT: Places = {
  plugins: "usr/libexec/cni",
  zsh: "usr/share/zsh/site-functions",
  license: "usr/share/licenses/dcos-net/LICENSE",
};

/** A file below the root of a host: its text, or a file of the tree. */
type Content = { readonly text: string | Uint8Array } | { readonly from: string };

/** Time of the last commit, in seconds since 1970; 0 where the tree isn't a checkout or git isn't installed. */
export function timeOfTree(): number {
  return Number(gitSays("log", "-1", "--format=%ct") ?? 0);
}

/** What git answers in this tree; undefined where the tree isn't a checkout or git isn't installed. */
export function gitSays(...args: readonly string[]): string | undefined {
  if (Bun.which("git") === null) return undefined;
  const { stdout, exitCode } = Bun.spawnSync(["git", ...args], { cwd: ROOT, stderr: "ignore" });
  return exitCode === 0 ? stdout.toString().trim() : undefined;
}

/** The README, those of the rooms, the documents of `docs`, and every file of the tree that one of them leads to: a
 *  link that works in the tree works in a package. */
export function manualFiles(): string[] {
  const rooms = `{${shippedFolders().join()}}/**/README.md`;
  const found = new Set([
    "README.md",
    ...[rooms, "docs/**/*"].flatMap((glob) => [...new Bun.Glob(glob).scanSync(ROOT)]),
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

/** The rooms of the program: every folder at the root but those that only developers need. */
function shippedFolders(): string[] {
  const others = new Set(["dist", "docs", "node_modules", "packaging", "scripts", "test", "bench-results"]);
  return readdirSync(ROOT, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !entry.name.startsWith(".") && !others.has(entry.name))
    .map(({ name }) => name);
}

/** The scripts for tab completion, by the shell's name. */
export function completions(): Readonly<Record<"bash" | "zsh" | "fish", string>> {
  const tree = commandTree(createApp({ line: () => {}, note: () => {} }, {}));
  return {
    bash: `${bashCompletion(tree)}\n`,
    zsh: `${zshCompletion(tree)}\n`,
    fish: `${fishCompletion(tree)}\n`,
  };
}

/** The manual pages, with the date of the tree. */
export function pagesOfTree(): ReturnType<typeof manPages> {
  return manPages(new Date(timeOfTree() * 1000).toISOString().slice(0, 10));
}

/** Puts everything that a package holds below `directory`, as it is to be below the root of a host. `executable` is
 *  linked, not copied. Returns the paths of the files, without the folders. */
export function stage(directory: string, executable: string, arch: string, places: Places): string[] {
  // Everybody may read what packages hold, whatever this process keeps for itself.
  process.umask(0o022);
  const paths = ["usr/bin/dcos-net"];
  const put = (path: string, content: Content): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), "text" in content ? content.text : readFileSync(join(ROOT, content.from)));
    paths.push(path);
  };
  mkdirSync(join(directory, "usr/bin"), { recursive: true });
  linkSync(executable, join(directory, "usr/bin/dcos-net"));
  const relay = compileRelay(arch);
  if (relay !== undefined) {
    put(`usr/${RELAY}`, { text: relay });
    chmodSync(join(directory, "usr", RELAY), 0o755);
  }
  const plugin = relay === undefined ? "bin/dcos-net" : RELAY;
  mkdirSync(join(directory, places.plugins), { recursive: true });
  for (const name of PLUGINS) {
    symlinkSync(`../../${plugin}`, join(directory, places.plugins, name));
    paths.push(`${places.plugins}/${name}`);
  }
  mkdirSync(join(directory, "usr/lib/netavark"), { recursive: true });
  symlinkSync("../../bin/dcos-net", join(directory, "usr/lib/netavark/dcos"));
  paths.push("usr/lib/netavark/dcos");
  put("usr/lib/systemd/system/dcos-net-agent.service", { from: "packaging/dcos-net-agent.service" });
  put("usr/lib/systemd/system/dcos-net-l7@.service", { from: "packaging/dcos-net-l7@.service" });
  put("etc/logrotate.d/dcos-net", { from: "packaging/dcos-net.logrotate" });
  mkdirSync(join(directory, "etc/dcos-net"));
  const scripts = completions();
  put("usr/share/bash-completion/completions/dcos-net", { text: scripts.bash });
  put(`${places.zsh}/_dcos-net`, { text: scripts.zsh });
  put("usr/share/fish/vendor_completions.d/dcos-net.fish", { text: scripts.fish });
  for (const { name, text } of pagesOfTree()) {
    put(`usr/share/man/man${name.slice(-1)}/${name}.gz`, { text: gzipSync(text, { level: 9 }) });
  }
  put(places.license, { from: "LICENSE" });
  for (const path of manualFiles()) put(`${DOC}/${path}`, { from: path });
  return paths.sort();
}
