import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { replaceDurably } from "../../../lib/storage/durable.ts";

type StateHost = { readonly config: Pick<Host["config"], "state_dir"> } & Pick<Host, "files">;

const MAX_FILE_BYTES = 4096;

/**
 * Returns true for a z-base-32 string that fits in a DNS label. A DC/OS cluster's ID has 52 characters. The DC/OS
 * daemon writes the letter `l` where the standard alphabet has the digit `1`.
 */
export function isClusterId(text: string | undefined): text is string {
  return /^[13-9a-uw-z]{1,63}$/.test(text ?? "");
}

/** Returns undefined if the file is missing or invalid. The agent then learns the ID again. */
export function readClusterId(host: StateHost): string | undefined {
  if ((host.files.stat(getPath(host))?.size ?? 0) > MAX_FILE_BYTES) return undefined;
  const text = new TextDecoder().decode(host.files.read(getPath(host), MAX_FILE_BYTES)).trim();
  return isClusterId(text) ? text : undefined;
}

/** Stores the ID, because its source disappears with the last DC/OS daemon. */
export function saveClusterId(host: StateHost, clusterId: string): Promise<void> {
  return replaceDurably(host.files, getPath(host), `${clusterId}\n`);
}

export function clusterIdResources(host: StateHost): ManagedResource[] {
  const path = getPath(host);
  return host.files.stat(path) === undefined
    ? []
    : [{ what: `file ${path}`, remove: () => void host.files.remove(path) }];
}

function getPath({ config }: StateHost): string {
  return `${config.state_dir}/dcos-cluster-id`;
}
