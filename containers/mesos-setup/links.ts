import { readlinkSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Host } from "../../agent/cleanup/host.ts";

type Place = Pick<Host, "files"> & { readonly config: Pick<Host["config"], "cni_dir"> };

/**
 * Returns the directory for `--network_cni_config_dir`. It has a link to each CNI file that Mesos can read. Clusterd's
 * Docker executor would run the plugin of a regular file, although Docker has attached the container, and then fail.
 */
export function linkDirectory({ cni_dir: cniDir }: Place["config"]): string {
  return join(dirname(cniDir), "mesos.d");
}

/** Lists the names of the files in `cni_dir` that Mesos can read. It cannot read a list of plugins. */
export function listMesosFiles({ config, files }: Place): string[] {
  return files.list(config.cni_dir).filter((name) => name.endsWith(".conf"));
}

/** Lists the paths of the links that lead to `cni_dir`. Any other entry belongs to the operator. */
export function listLinks({ config, files }: Place): string[] {
  const directory = linkDirectory(config);
  return files.list(directory).flatMap((name) => {
    const path = join(directory, name);
    return files.stat(path)?.type === "symlink" && readlinkSync(path) === join(config.cni_dir, name) ? path : [];
  });
}

export function syncLinks(place: Place): void {
  const { config, files } = place;
  const directory = linkDirectory(config);
  const wanted = new Map(listMesosFiles(place).map((name) => [join(directory, name), join(config.cni_dir, name)]));
  files.makeDirectory(directory);
  for (const path of listLinks(place)) if (!wanted.has(path)) files.remove(path);
  for (const [path, target] of wanted) if (files.stat(path) === undefined) symlinkSync(target, path);
}
