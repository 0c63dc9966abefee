import type { Files } from "../../../lib/files.ts";
import { isObject } from "../../../lib/object.ts";

const PORT_MAPPER = "mesos-cni-port-mapper";
const MAX_FILE_BYTES = 64 * 1024;
/** Interface names that need no quoting in a rule. */
const SAFE_LINK_NAME = /^[\w.-]{1,15}$/;

/**
 * Lists the bridges of CNI networks that use the Mesos port mapper, such as `ucr-br0` in DC/OS. These bridges need
 * their own firewall rules, because dcos-net, unlike the DC/OS daemon, does not allow all forwarded traffic.
 */
export function listPortMapperBridges(files: Files, directory: string): string[] {
  return files.list(directory).flatMap((name) => {
    const { type, delegate } = readCniConfig(files, `${directory}/${name}`);
    const bridge = isObject(delegate) ? delegate["bridge"] : undefined;
    return type === PORT_MAPPER && typeof bridge === "string" && SAFE_LINK_NAME.test(bridge) ? bridge : [];
  });
}

/** Returns an empty object for an invalid file. Mesos reports such files itself. */
function readCniConfig(files: Files, path: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(new TextDecoder().decode(files.read(path, MAX_FILE_BYTES)));
    return isObject(value) ? value : {};
  } catch {
    return {};
  }
}
