import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import { NOTICES } from "../scripts/notices.ts";
import { run } from "../scripts/run.ts";
import { DESCRIPTION, type PackageOptions } from "./kinds.ts";
import { RPM_SCRIPTS } from "./steps.ts";
import { commitTime, RED_HAT, stage } from "./tree.ts";

const ARCHITECTURES = { x64: "x86_64", arm64: "aarch64" } as const;

/** Builds the .rpm and returns its path. */
export function makeRpm({ arch, executable, revision, compression, work, to }: PackageOptions): string {
  const tree = join(work, "rpm");
  const files = stage(tree, executable, RED_HAT, {
    "usr/share/licenses/dcos-net/LICENSE": { from: "LICENSE" },
    "usr/share/licenses/dcos-net/THIRD-PARTY-NOTICES": { from: NOTICES },
  });
  const spec = `Name: dcos-net
Version: ${manifest.version}
Release: ${revision}
Summary: ${manifest.description}
License: ${manifest.license}
# Depend on the soname, because the package name differs between distributions. The dependency is weak, because
# the DC/OS mode runs on systems that do not have the library.
Recommends: libnftables.so.1()(64bit)
# Encrypts the tunnel if the kernel has no WireGuard module.
Suggests: wireguard-go

%description
${DESCRIPTION}

%install
mkdir -p %{buildroot}
cp --archive --link ${tree}/. %{buildroot}

%files
%dir /etc/dcos-net
${listOwnedDirectories(files).join("\n")}
${files.map(formatFileEntry).join("\n")}

${Object.entries(RPM_SCRIPTS).map(formatScriptlet).join("\n")}`;
  writeFileSync(join(work, "dcos-net.spec"), spec);
  const macros = {
    _topdir: join(work, "rpmbuild"),
    _rpmdir: join(work, "made"),
    // Compress with xz, because rpm can unpack it on every supported distribution.
    _binary_payload: compression === 0 ? "w0.gzdio" : `w${compression}.xzdio`,
    // Disable post-processing, because strip(1) damages the program embedded in the executable.
    __os_install_post: "%{nil}",
    debug_package: "%{nil}",
    _build_id_links: "none",
    _buildhost: "localhost",
    use_source_date_epoch_as_buildtime: "1",
    clamp_mtime_to_source_date_epoch: "1",
  };
  const defines = Object.entries(macros).flatMap(([name, value]) => ["--define", `${name} ${value}`]);
  mkdirSync(join(work, "made"));
  const target = ["--target", `${ARCHITECTURES[arch]}-linux`];
  const time = `SOURCE_DATE_EPOCH=${commitTime()}`;
  run(["env", time, "rpmbuild", "--quiet", "-bb", ...target, ...defines, join(work, "dcos-net.spec")], work);
  const [builtPackage = ""] = new Bun.Glob("**/*.rpm").scanSync({ cwd: join(work, "made") });
  const file = join(to, basename(builtPackage));
  renameSync(join(work, "made", builtPackage), file);
  return file;
}

/** Lists the directories that the package owns or shares, so that rpm removes them when they become empty. */
function listOwnedDirectories(files: readonly string[]): string[] {
  const ownedPattern =
    /(?:^|\/)(?:dcos-net|cni|containers|netavark|vendor_completions\.d|site-functions|sysinit\.target\.wants)(?:\/|$)/;
  const directories = new Set<string>();
  for (const file of files) {
    for (let directory = dirname(file); directory !== "."; directory = dirname(directory)) {
      if (ownedPattern.test(directory)) directories.add(`%dir /${directory}`);
    }
  }
  return [...directories].sort();
}

function formatFileEntry(path: string): string {
  const mark = path.startsWith("etc/") ? "%config(noreplace) " : path.startsWith("usr/share/doc/") ? "%doc " : "";
  return `${mark}/${path}`;
}

/** Percent signs must be doubled in a spec file. */
function formatScriptlet([name, text]: [string, string]): string {
  return `%${name}\n${text.replace(/^#!.*\n/, "").replaceAll("%", "%%")}`;
}
