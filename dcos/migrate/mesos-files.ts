import { resolve } from "node:path";
import type { Role } from "../../agent/config/node.ts";
import { followLink } from "../../agent/host/operator-file.ts";
import type { Files } from "../../lib/storage/files.ts";
import { ETC, readEnvironmentFile, readJsonEntries } from "./dcos-files.ts";
import type { KeyOutcome } from "./dcos-keys.ts";
import type { PlanIssue } from "./mode.ts";

// The network configuration of Mesos, and the operator's scripts. The migration changes none of these files.

const MASTER_MODULE = `${ETC}/overlay/config/master.json`;
const CNI_DIRECTORY = `${ETC}/dcos/network/cni`;
const SCRIPTS = "/opt/mesosphere/bin";
const PLUGIN_PATH = "MESOS_NETWORK_CNI_PLUGINS_DIR";

/** Returns what becomes of the files and keys that the DC/OS daemon's own configuration does not contain. */
export function listMesosKeys(files: Files, role: Role): KeyOutcome[] {
  const kept = (key: string, file: string, reader = "Mesos"): KeyOutcome => ({
    key,
    file,
    status: "kept",
    detail: `read by ${reader}`,
  });
  const carried = (key: string, file: string, detail: string): KeyOutcome => ({ key, file, status: "carried", detail });
  const scripts = [
    kept("detect_ip", `${SCRIPTS}/detect_ip`, "DC/OS; the agent uses the address that the daemon saved"),
    carried("detect_ip_public", `${SCRIPTS}/detect_ip_public`, "dns_public_command"),
    kept("detect_ip6", `${SCRIPTS}/detect_ip6`),
  ].filter(({ file }) => files.stat(file) !== undefined);
  if (role === "master") {
    const keys = readJsonEntries(files, MASTER_MODULE).map(([key]) =>
      key === "network"
        ? kept(`overlay_master.${key}`, MASTER_MODULE, "the Mesos overlay module; the agent uses its running overlays")
        : kept(`overlay_master.${key}`, MASTER_MODULE, "the Mesos overlay module"),
    );
    return [...scripts, ...keys];
  }
  const networks = ["calico.conf", "ucr-default-bridge.conf"]
    .map((name) => kept(name, `${CNI_DIRECTORY}/${name}`))
    .filter(({ file }) => files.stat(file) !== undefined);
  return [...scripts, ...networks, ...[...readCniVariables(files)].map(([key, { file }]) => kept(key, file))];
}

/** In the full mode, the CNI configuration names a plugin that exists only in the directory `plugins`. */
export function findPluginPathProblem(files: Files, plugins: string): PlanIssue | undefined {
  const variable = readCniVariables(files).get(PLUGIN_PATH);
  if (variable === undefined) return undefined;
  const directories = variable.value.split(":").filter(Boolean);
  if (directories.some((directory) => followLink(resolve(directory)) === followLink(plugins))) return undefined;
  return {
    what: `Mesos would not find the CNI plugins in ${plugins}, because ${PLUGIN_PATH} in ${variable.file} omits it`,
    remedy: `pass --cni-bin-dir ${directories[0] ?? "DIR"}`,
  };
}

/** Reads the Mesos agent's environment files in the order of its unit, in which the last assignment wins. */
function readCniVariables(files: Files): Map<string, { readonly value: string; readonly file: string }> {
  const isPublic = files.stat("/etc/mesosphere/roles/slave_public") !== undefined;
  const suffix = isPublic ? "-public" : "";
  const paths = [
    `${ETC}/mesos-slave-common`,
    `${ETC}/mesos-slave${suffix}`,
    `${ETC}/mesos-slave-common-extras`,
    "/var/lib/dcos/mesos-slave-common",
    `/run/dcos/etc/mesos-slave${suffix}`,
    `/etc/mesosphere/mesos/agent${suffix}.env`,
  ];
  return new Map(
    paths.flatMap((file) =>
      readEnvironmentFile(files, file)
        .filter(([key]) => key.startsWith("MESOS_NETWORK_CNI_"))
        .map(([key, value]) => [key, { value, file }] as const),
    ),
  );
}
