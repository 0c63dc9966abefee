import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { run } from "../scripts/run.ts";
import { type Arch, DEBIAN_ARCHITECTURES } from "./kinds.ts";

const PRIVATE_APT = join(import.meta.dir, "../scripts/private-apt");
const SUITES = "trixie trixie-security";
/** dcos-net runs /bin/sh, and Marathon runs an application's `cmd` with it. */
const PACKAGES = ["base-files", "ca-certificates", "coreutils", "dash", "haproxy"];

/** The files that the maintainer scripts of the packages would create. */
const FILES = {
  "etc/passwd": `root:x:0:0::/root:/bin/sh
haproxy:x:99:99::/var/lib/haproxy:/usr/sbin/nologin
nobody:x:65534:65534::/nonexistent:/usr/sbin/nologin
`,
  "etc/group": "root:x:0:\nhaproxy:x:99:\nnogroup:x:65534:\n",
  "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
};

/**
 * Unpacks HAProxy and its dependencies from Debian into `root`. No maintainer script runs, so any machine can build
 * either architecture, without root or an emulator.
 */
export function unpackDebian(root: string, arch: Arch, work: string): void {
  const apt = join(work, "apt");
  const download = ["install", "--yes", "--download-only", "--no-install-recommends", ...PACKAGES];
  run([PRIVATE_APT, apt, SUITES, DEBIAN_ARCHITECTURES[arch], ...download], work);
  const debs = listFiles(apt, "cache/archives/*.deb");
  mkdirSync(root);
  for (const deb of debs) run(["dpkg-deb", "--extract", deb, root], work);
  for (const [path, text] of Object.entries(FILES)) writeFileSync(join(root, path), text);
  const authorities = listFiles(root, "usr/share/ca-certificates/**/*.crt").map((path) => readFileSync(path, "utf8"));
  writeFileSync(join(root, "etc/ssl/certs/ca-certificates.crt"), authorities.join("\n"));
  // Vulnerability scanners read the package database.
  const records = debs.map((deb) => `${execFileSync("dpkg-deb", ["--field", deb])}Status: install ok installed\n`);
  writeFileSync(join(root, "var/lib/dpkg/status"), records.join("\n"));
  run(
    ["sh", "-c", "rm -rf usr/share/locale usr/share/man usr/share/info && find . -type f -exec chmod ug-s {} +"],
    root,
  );
}

/** Writes the files that the image adds to Debian. */
export function stageProgram(root: string, executable: string, documents: readonly string[]): void {
  for (const path of ["usr/bin", "usr/share/doc/dcos-net", "etc/dcos-net"])
    mkdirSync(join(root, path), { recursive: true });
  copyFileSync(executable, join(root, "usr/bin/dcos-net"));
  for (const path of documents) copyFileSync(path, join(root, "usr/share/doc/dcos-net", basename(path)));
}

function listFiles(cwd: string, pattern: string): string[] {
  return [...new Bun.Glob(pattern).scanSync({ cwd, absolute: true })].sort();
}
