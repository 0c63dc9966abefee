import type { Files } from "../../lib/files.ts";
import { isObject } from "../../lib/object.ts";

const PORT_MAPPER = "mesos-cni-port-mapper";
const MAX_FILE = 64 * 1024;
/** Names of links that need no quoting in a rule. */
const LINK = /^[\w.-]{1,15}$/;

/** Bridges of the networks in a folder of CNI configurations whose host ports our port mapper opens. DC/OS has one
 *  beside its overlays, `ucr-br0`, and its daemon had the host's firewall forward everything. */
export function mappedBridges(files: Files, folder: string): string[] {
  return files.list(folder).flatMap((name) => {
    const { type, delegate } = configurationIn(files, `${folder}/${name}`);
    const bridge = isObject(delegate) ? delegate["bridge"] : undefined;
    return type === PORT_MAPPER && typeof bridge === "string" && LINK.test(bridge) ? bridge : [];
  });
}

/** Nothing of what is no configuration: Mesos says so of such a file. */
function configurationIn(files: Files, path: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(new TextDecoder().decode(files.read(path, MAX_FILE)));
    return isObject(value) ? value : {};
  } catch {
    return {};
  }
}
