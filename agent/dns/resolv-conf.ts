import { ResolvConfFile, type ResolvConfPaths } from "../../dns/resolv-conf-file.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import type { Config } from "../../host/config.ts";
import type { Files } from "../../lib/files.ts";
import { PathHistory } from "../../lib/path-history.ts";
import { resetResolved } from "./systemd-resolved.ts";

/** resolv.conf cannot specify a port. */
const RESOLVER_PORT = 53;

/** Restores the original file and removes our servers from systemd-resolved. Returns false if it is not managed. */
export function restoreResolvConf(paths: ResolvConfPaths): boolean {
  const isRestored = new ResolvConfFile(paths).restore();
  if (isRestored) resetResolved(paths.path);
  return isRestored;
}

/** Restores a resolv.conf that the agent managed under previous settings. A file that the operator wrote with
 *  `dns resolvconf --apply` is not recorded, so it is left alone. */
export function releasePreviousResolvConf(config: Config, files: Files): void {
  const { resolvConf, port } = parseDnsSettings(config);
  const current = resolvConf.isKept && port === RESOLVER_PORT ? resolvConf.path : undefined;
  const history = openHistory(config, files);
  if (current !== undefined) history.add(current);
  history.release(current, (path) => {
    const paths = { ...resolvConf, path };
    if (new ResolvConfFile(paths).isManaged()) restoreResolvConf(paths);
  });
}

/** Lists the managed resolv.conf files, at the configured path and at previous ones. */
export function resolvConfResources(config: Config, files: Files): ManagedResource[] {
  const { resolvConf } = parseDnsSettings(config);
  return [resolvConf.path, ...openHistory(config, files).previous(resolvConf.path)].flatMap((path) => {
    const paths = { ...resolvConf, path };
    return new ResolvConfFile(paths).isManaged()
      ? [{ what: `our ${path}`, remove: () => void restoreResolvConf(paths) }]
      : [];
  });
}

function openHistory(config: Config, files: Files): PathHistory {
  return new PathHistory(files, config.state_dir, "dns_resolv_conf");
}
