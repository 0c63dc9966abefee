import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import type { Config } from "../../agent/config/config.ts";
import type { Files } from "../../lib/storage/files.ts";
import { PathHistory } from "../../lib/storage/path-history.ts";
import { RESOLVER_PORT } from "../resolv-conf.ts";
import { ResolvConfFile, type ResolvConfPaths } from "../resolv-conf-file.ts";
import { parseDnsSettings } from "../settings.ts";
import { removeDropIn } from "./resolved-drop-in.ts";
import { resetResolved } from "./systemd-resolved.ts";

/**
 * Restores the original resolv.conf and removes the dcos-net name servers from systemd-resolved. Returns false if
 * dcos-net does not manage the file.
 */
export async function restoreResolvConf(paths: ResolvConfPaths): Promise<boolean> {
  const isRestored = new ResolvConfFile(paths).restore();
  if (isRestored) await resetResolved(paths.path);
  return isRestored;
}

/**
 * Restores each resolv.conf that the agent managed under previous settings. The history does not record a file that the
 * operator wrote with `dns resolvconf --apply`, so such a file is left unchanged.
 */
export async function releasePreviousResolvConf(config: Config, files: Files): Promise<void> {
  const { resolvConf, port } = parseDnsSettings(config);
  const current = resolvConf.isEnabled && port === RESOLVER_PORT ? resolvConf.path : undefined;
  const history = openResolvConfHistory(config, files);
  if (current !== undefined) history.add(current);
  const restored: string[] = [];
  history.release(current, (path) => {
    const file = new ResolvConfFile({ ...resolvConf, path });
    if (file.isManaged() && file.restore()) restored.push(path);
  });
  for (const path of restored) await resetResolved(path);
  if (current === undefined) await removeDropIn(files);
}

/** Lists the managed resolv.conf files at the currently configured path and at previously configured paths. */
export function resolvConfResources(config: Config, files: Files): ManagedResource[] {
  const { resolvConf } = parseDnsSettings(config);
  return [resolvConf.path, ...openResolvConfHistory(config, files).previous(resolvConf.path)].flatMap((path) => {
    const paths = { ...resolvConf, path };
    return new ResolvConfFile(paths).isManaged()
      ? [{ what: `our ${path}`, remove: async () => void (await restoreResolvConf(paths)) }]
      : [];
  });
}

export function openResolvConfHistory(config: Pick<Config, "state_dir">, files: Files): PathHistory {
  return new PathHistory(files, config.state_dir, "dns_resolv_conf");
}
