import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };
import { NOTICES } from "../scripts/notices.ts";
import { run } from "../scripts/run.ts";
import { DEBIAN_ARCHITECTURES, DESCRIPTION, type PackageOptions } from "./kinds.ts";
import { DEB_SCRIPTS } from "./steps.ts";
import { commitTime, DEBIAN, DOC, gzip, stage } from "./tree.ts";

/**
 * Debian requires a maintainer with an email address. Without DEBFULLNAME and DEBEMAIL, the package states that it has
 * none. The workflow sets both variables, possibly to empty strings.
 */
const { DEBFULLNAME, DEBEMAIL } = process.env;
const MAINTAINER = DEBEMAIL
  ? `${DEBFULLNAME || "dcos-net developers"} <${DEBEMAIL}>`
  : `${DEBFULLNAME || "Unattributed build"} <no-address@build.invalid>`;

/** Builds the .deb and returns its path. */
export function makeDeb({ arch, executable, revision, compression: level, work, to }: PackageOptions): string {
  const tree = join(work, "deb");
  const version = `${manifest.version}-${revision}`;
  const file = join(to, `dcos-net_${version}_${DEBIAN_ARCHITECTURES[arch]}.deb`);
  stage(tree, executable, DEBIAN, {
    [`${DOC}/copyright`]: { from: "packaging/copyright" },
    [`${DOC}/THIRD-PARTY-NOTICES`]: { from: NOTICES },
    [`${DOC}/changelog.gz`]: gzip(readFileSync(join(import.meta.dir, "../CHANGELOG.md"), "utf8")),
    [`${DOC}/changelog.Debian.gz`]: gzip(formatChangelog(version)),
    "usr/share/lintian/overrides/dcos-net": { from: "packaging/lintian-overrides" },
  });
  mkdirSync(join(tree, "DEBIAN"));
  const control = `Package: dcos-net
Version: ${version}
Architecture: ${DEBIAN_ARCHITECTURES[arch]}
Maintainer: ${MAINTAINER}
Installed-Size: ${Math.round(Bun.file(executable).size / 1024) + 1024}
Depends: libc6 (>= 2.17), libnftables1
Suggests: docker.io, podman, containerd, containernetworking-plugins, haproxy, logrotate, wireguard-go
Section: net
Priority: optional
Description: ${manifest.description}
${DESCRIPTION.replace(/^/gm, " ")}
`;
  writeFileSync(join(tree, "DEBIAN/control"), control);
  // Avoid changing packaging/dcos-net.logrotate, even its comments. If that file changes, dpkg prompts during the
  // upgrade on every host where the installed file differs from the version in the previous package.
  writeFileSync(join(tree, "DEBIAN/conffiles"), "/etc/logrotate.d/dcos-net\n");
  for (const [name, text] of Object.entries(DEB_SCRIPTS)) {
    writeFileSync(join(tree, "DEBIAN", name), text);
    chmodSync(join(tree, "DEBIAN", name), 0o755);
  }
  // Compress with xz, because Debian 11's dpkg cannot unpack zstd.
  const compression = level === 0 ? ["-Znone"] : ["-Zxz", `-z${level}`];
  const time = `SOURCE_DATE_EPOCH=${commitTime()}`;
  run(["env", time, "dpkg-deb", "--root-owner-group", ...compression, "--build", tree, file], work);
  return file;
}

/** Generates the Debian changelog in deb-changelog(5) format. */
function formatChangelog(version: string): string {
  const date = new Date(commitTime() * 1000).toUTCString().replace("GMT", "+0000");
  return `dcos-net (${version}) unstable; urgency=medium

  * Package dcos-net ${manifest.version}. See changelog.gz for the changes.

 -- ${MAINTAINER}  ${date}
`;
}
