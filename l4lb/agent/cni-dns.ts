import { dirname } from "node:path";
import type { Feature } from "../../agent/feature.ts";
import { noDnsLinkMarker } from "../../cni/dns-link-marker.ts";
import type { Files } from "../../lib/storage/files.ts";

/** Passes the `l4lb_cni_dns` setting to the `dcos-l4lb` plugin. */
export const cniDnsOptOutFeature: Feature = {
  name: "cni-dns-opt-out",
  isEnabled: (config) => config.l4lb_cni_dns === "off",
  async start({ config, files, retries }) {
    await retries.attempt("apply l4lb_cni_dns", () => createMarker(files, noDnsLinkMarker(config.l4lb_cni_dir)));
    return {};
  },
  async resources({ config, files }) {
    const path = noDnsLinkMarker(config.l4lb_cni_dir);
    return files.stat(path) === undefined ? [] : [{ what: path, remove: () => removeMarker(files, path) }];
  },
};

/** The marker holds the number of parent directories that were created for it. The others can belong to DC/OS. */
function createMarker(files: Files, path: string): void {
  if (files.stat(path) !== undefined) return;
  const missing = listParents(path).filter((directory) => files.stat(directory) === undefined);
  files.makeDirectory(dirname(path));
  files.write(path, `${missing.length}\n`, 0o644);
}

function removeMarker(files: Files, path: string): void {
  const created = listParents(path).slice(0, Number(new TextDecoder().decode(files.read(path))));
  files.remove(path);
  for (const directory of created) if (files.list(directory).length === 0) files.removeDirectory(directory);
}

function listParents(path: string): string[] {
  const parent = dirname(path);
  return parent === path ? [] : [parent, ...listParents(parent)];
}
