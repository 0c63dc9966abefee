import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import type { Packing } from "./kinds.ts";
import { run } from "./runtime.ts";
import { RPM_SCRIPTS } from "./steps.ts";
import { RED_HAT, stage, timeOfTree } from "./tree.ts";

const ARCHITECTURES = { x64: "x86_64", arm64: "aarch64" } as const;

/** Makes the .rpm below `to` and returns its name. `work` is an empty folder on the same file system as the
 *  executable. */
export function makeRpm({ arch, executable, revision, compress, work, to }: Packing): string {
  const tree = join(work, "rpm");
  const files = stage(tree, executable, arch, RED_HAT);
  const spec = `Name: dcos-net
Version: ${manifest.version}
Release: ${revision}
Summary: ${manifest.description}
License: ${manifest.license}
# The library by its own name: distributions put it into packages of different names.
Requires: libnftables.so.1()(64bit)

%description
Every container gets an address that reaches all others through a VXLAN overlay,
every task has names, and every service a virtual IP that each node balances by
itself. One agent a node, a Docker network driver, and CNI plugins for podman,
containerd and Mesos.

%install
mkdir -p %{buildroot}
cp --archive --link ${tree}/. %{buildroot}

%files
%dir /etc/dcos-net
${foldersOf(files).join("\n")}
${files.map(lineOf).join("\n")}

${Object.entries(RPM_SCRIPTS).map(section).join("\n")}`;
  writeFileSync(join(work, "dcos-net.spec"), spec);
  const macros = {
    _topdir: join(work, "rpmbuild"),
    _rpmdir: join(work, "made"),
    // gzip: every release of the last ten years reads it.
    _binary_payload: compress ? "w6.gzdio" : "w0.gzdio",
    // The program carries its own code behind its end, which strip would take off.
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
  const time = `SOURCE_DATE_EPOCH=${timeOfTree()}`;
  run(["env", time, "rpmbuild", "--quiet", "-bb", ...target, ...defines, join(work, "dcos-net.spec")], work);
  const [made = ""] = new Bun.Glob("**/*.rpm").scanSync({ cwd: join(work, "made") });
  const file = join(to, basename(made));
  renameSync(join(work, "made", made), file);
  return file;
}

/** Folders that go with the last file in them. Those of other programs belong to whoever has files there; of the rest,
 *  every system has its own. */
function foldersOf(files: readonly string[]): string[] {
  const ours = /(?:^|\/)(?:dcos-net|cni|netavark|vendor_completions\.d|site-functions)(?:\/|$)/;
  const folders = new Set<string>();
  for (const file of files) {
    for (let folder = dirname(file); folder !== "."; folder = dirname(folder)) {
      if (ours.test(folder)) folders.add(`%dir /${folder}`);
    }
  }
  return [...folders].sort();
}

function lineOf(path: string): string {
  const mark = path.startsWith("etc/") ? "%config(noreplace) " : path.startsWith("usr/share/doc/") ? "%doc " : "";
  return `${mark}/${path}`;
}

/** In a spec, %% stands for a percent sign. */
function section([name, text]: [string, string]): string {
  return `%${name}\n${text.replace(/^#!.*\n/, "").replaceAll("%", "%%")}`;
}
