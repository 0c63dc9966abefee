import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import type { Packing } from "./kinds.ts";
import { run } from "./runtime.ts";
import { DEB_SCRIPTS } from "./steps.ts";
import { DEBIAN, stage, timeOfTree } from "./tree.ts";

const ARCHITECTURES = { x64: "amd64", arm64: "arm64" } as const;

/** Makes the .deb below `to` and returns its name. `work` is an empty folder on the same file system as the
 *  executable. */
export function makeDeb({ arch, executable, revision, compress, work, to }: Packing): string {
  const tree = join(work, "deb");
  const version = `${manifest.version}-${revision}`;
  const file = join(to, `dcos-net_${version}_${ARCHITECTURES[arch]}.deb`);
  stage(tree, executable, arch, DEBIAN);
  mkdirSync(join(tree, "DEBIAN"));
  const control = `Package: dcos-net
Version: ${version}
Architecture: ${ARCHITECTURES[arch]}
Maintainer: dcos-net developers <dcos-net@example.org>
Installed-Size: ${Math.round(Bun.file(executable).size / 1024) + 1024}
Depends: libc6 (>= 2.17), libnftables1
Suggests: docker.io, podman, containerd, containernetworking-plugins, logrotate
Section: net
Priority: optional
Description: ${manifest.description}
 Every container gets an address that reaches all others through a VXLAN overlay,
 every task has names, and every service a virtual IP that each node balances by
 itself. One agent a node, a Docker network driver, and CNI plugins for podman,
 containerd and Mesos.
`;
  writeFileSync(join(tree, "DEBIAN/control"), control);
  writeFileSync(join(tree, "DEBIAN/conffiles"), "/etc/logrotate.d/dcos-net\n");
  for (const [name, text] of Object.entries(DEB_SCRIPTS)) {
    writeFileSync(join(tree, "DEBIAN", name), text);
    chmodSync(join(tree, "DEBIAN", name), 0o755);
  }
  // gzip: every release of Debian and Ubuntu reads it.
  const compression = compress ? "-Zgzip" : "-Znone";
  const time = `SOURCE_DATE_EPOCH=${timeOfTree()}`;
  run(["env", time, "dpkg-deb", "--root-owner-group", compression, "--build", tree, file], work);
  return file;
}
