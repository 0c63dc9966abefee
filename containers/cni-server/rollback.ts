import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { tryOr } from "../../lib/error.ts";
import { isBefore } from "../../lib/releases.ts";
import { listContainerLinks } from "../cleanup/containers.ts";
import { DEFAULT_PLUGIN_DIR, listProvidedPlugins, restoreEarlierLayout } from "../cni-install.ts";
import { hasOuterBackups } from "../plugin-backups.ts";

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  const dir = DEFAULT_PLUGIN_DIR;
  // A damaged manifest must not prevent a rollback.
  const provided = tryOr(() => listProvidedPlugins(dir), []).filter((name) => name !== "loopback");
  if (!isBefore(context.release, "0.5.0") || (provided.length === 0 && !hasOuterBackups(dir))) return [];
  const isUsed = listContainerLinks(context).some(({ alias }) => alias?.startsWith("dcos-net nomad "));
  const loss = `the plugins for Nomad's bridge mode (${provided.join(", ")}); install the reference plugins`;
  return [
    {
      resource: {
        since: "0.5.0",
        what: `the added plugins and the separate backup directory of ${dir}`,
        remove: () => restoreEarlierLayout(context.files, dir),
      },
      ...(isUsed && provided.length > 0 && { loss }),
    },
  ];
}
