import { readFileSync } from "node:fs";
import { join } from "node:path";

/** Maintainer scripts. dpkg passes the action as the first argument and the other version, if any, as the second. */
export const DEB_SCRIPTS = buildScripts("deb-steps.sh", {
  preinst: 'case "$1" in install) before_first_install; [ -z "$2" ] || touch "$reinstall_marker" ;; esac',
  postinst: `case "$1" in
  configure) register_unit; after_install; resume_after_reinstall ;;
  abort-remove) start_if_enabled ;;
  abort-upgrade) rm -f "$rollback_program" ;;
esac`,
  prerm: 'case "$1" in remove) disable_local_unit; before_removal ;; upgrade) before_replacement "$2" ;; esac',
  postrm:
    'case "$1" in remove) after_removal ;; purge) purge_unit; after_purge ;; upgrade) after_replacement "$2" ;; esac',
});

/** RPM scriptlets. The first argument is the number of package versions that remain installed after the transaction. */
export const RPM_SCRIPTS = buildScripts("rpm-steps.sh", {
  pre: '[ "$1" -gt 1 ] || before_first_install',
  post: "after_install",
  preun: '[ "$1" -gt 0 ] || { disable_unit; before_removal; }',
  postun: '[ "$1" -gt 0 ] || after_removal',
});

/**
 * Builds the scripts. Each script embeds all shell functions, because some scripts run while the package's files are
 * not installed.
 */
function buildScripts(formatSteps: string, calls: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  const steps = ["steps.sh", formatSteps].map((file) => readFileSync(join(import.meta.dir, file), "utf8")).join("\n");
  return Object.fromEntries(
    Object.entries(calls).map(([name, call]) => [name, `#!/bin/sh\nset -e\n${steps}\n${call}\n`]),
  );
}
