import { readFileSync } from "node:fs";
import { join } from "node:path";

const STEPS = readFileSync(join(import.meta.dir, "./steps.sh"), "utf8");

/** Scripts that dpkg calls with what it is about to do as their first argument (deb-preinst(5) and so on). */
export const DEB_SCRIPTS: Readonly<Record<string, string>> = {
  preinst: script('case "$1" in install) before_first_install ;; esac'),
  postinst: script('case "$1" in configure) after_install ;; esac'),
  prerm: script('case "$1" in remove) before_removal ;; esac'),
  postrm: script('case "$1" in remove) after_removal ;; purge) after_purge ;; esac'),
};

/** Scripts that rpm calls with the number of versions that are installed afterwards as their first argument. */
export const RPM_SCRIPTS: Readonly<Record<string, string>> = {
  pre: script('[ "$1" -gt 1 ] || before_first_install'),
  post: script("after_install"),
  preun: script('[ "$1" -gt 0 ] || before_removal'),
  postun: script('[ "$1" -gt 0 ] || after_removal'),
};

function script(call: string): string {
  return `#!/bin/sh\nset -e\n${STEPS}\n${call}\n`;
}
