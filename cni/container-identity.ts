import { arrayOf, asText, type ConfigObject, child, optional, readList } from "../lib/formats/go-json.ts";
import { CONTAINERD_BUNDLES, type ContainerRecord } from "../lib/host/container-records.ts";
import type { Files } from "../lib/storage/files.ts";
import { parseArguments } from "./arguments.ts";
import { parseObject } from "./config.ts";
import type { Call } from "./protocol.ts";

/** A container's names on one network. */
export interface ContainerIdentity
  extends Pick<ContainerRecord, "id" | "name" | "runtime" | "group" | "network" | "aliases"> {
  /** The container's resolv.conf, if the runtime ignores the result's DNS settings and the user chose no server. */
  readonly resolvConf?: string | undefined;
}

const PODMAN_NAME = "K8S_POD_NAME";
const POD_NAMESPACE = "K8S_POD_NAMESPACE";
const NERDCTL_HOSTNAME = "NERDCTL_CNI_DHCP_HOSTNAME";
const SHORT_ID_LENGTH = 12;
/** nerdctl's CNI_CONTAINERID consists of the containerd namespace and the container ID. */
const NERDCTL_ID = /^(\w[\w.-]*)-([0-9a-f]{64})$/;

/** Returns undefined for Mesos, Kubernetes and other callers that have their own service discovery or no names. */
export function identifyContainer(call: Call, files: Files): ContainerIdentity | undefined {
  const args = parseArguments(`${call.args}${call.args === "" ? "" : ";"}IgnoreUnknown=1`, [
    PODMAN_NAME,
    POD_NAMESPACE,
    NERDCTL_HOSTNAME,
  ]);
  const hostname = args.get(NERDCTL_HOSTNAME);
  if (hostname !== undefined) return identifyNerdctlContainer(call, files, hostname);
  const name = args.get(PODMAN_NAME);
  // Podman sends only the name, and Kubernetes always sends the namespace too.
  return name && !args.has(POD_NAMESPACE) ? identifyPodmanContainer(call, name) : undefined;
}

/** Podman lists the aliases under its own name for the network. */
function identifyPodmanContainer(call: Call, name: string): ContainerIdentity {
  const id = call.containerId.slice(0, SHORT_ID_LENGTH);
  const { fields, at } = child(child(call.config, "runtimeConfig"), "aliases");
  const [network, aliases] = Object.entries(fields)[0] ?? [call.network, []];
  const names = listAliases(name, [id, ...arrayOf(asText)(aliases, `${at}.${network}`)]);
  return { id, name, runtime: "podman", network, aliases: names };
}

/** nerdctl sends only the hostname, which `nerdctl compose` sets to the service name. The rest is in the OCI bundle. */
function identifyNerdctlContainer(call: Call, files: Files, hostname: string): ContainerIdentity | undefined {
  const [, namespace, fullId] = NERDCTL_ID.exec(call.containerId) ?? [];
  if (fullId === undefined) return undefined;
  const id = fullId.slice(0, SHORT_ID_LENGTH);
  const annotations = readAnnotations(call, files, `${CONTAINERD_BUNDLES}/${namespace}/${fullId}`);
  const read = (key: string) => annotations && optional(annotations, `nerdctl/${key}`, asText);
  const name = read("name") || hostname || id;
  const stateDir = read("state-dir");
  if (stateDir === undefined)
    call.note(
      "cannot find nerdctl's bundle: only the container's hostname is published, and its resolv.conf is unchanged",
    );
  const dns = { at: "nerdctl/dns", fields: parseObject(read("dns") ?? "{}", "the annotation nerdctl/dns") };
  const hasOwnServers = readList(dns, "DNSServers", asText).length > 0;
  const resolvConf = stateDir === undefined || hasOwnServers ? undefined : `${stateDir}/resolv.conf`;
  return {
    id,
    name,
    runtime: "nerdctl",
    ...(namespace !== undefined && namespace !== "default" && { group: namespace }),
    network: call.network,
    aliases: listAliases(name, [id, hostname]),
    resolvConf,
  };
}

/** If containerd has another state directory, uses the fact that runc starts the container in the bundle's `rootfs`. */
function readAnnotations({ netnsPath }: Call, files: Files, bundle: string): ConfigObject | undefined {
  const pid = /^\/proc\/(\d+)\/ns\/net$/.exec(netnsPath)?.[1];
  const bytes =
    files.read(`${bundle}/config.json`) ??
    (pid === undefined ? undefined : files.read(`/proc/${pid}/cwd/../config.json`));
  if (bytes === undefined) return undefined;
  return child({ at: "", fields: parseObject(new TextDecoder().decode(bytes), "the OCI bundle") }, "annotations");
}

function listAliases(name: string, candidates: readonly string[]): string[] {
  return [...new Set(candidates)].filter((alias) => alias !== "" && alias !== name).sort();
}
