import { bootId } from "../../agent/host/process.ts";
import type { Host } from "../../cni/protocol.ts";
import { serve } from "../../cni/serve.ts";
import { podmanFilePath } from "../../inventory/adapters/file/podman-files.ts";
import { contains, parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/formats/object.ts";
import { recordDirectory } from "../../lib/host/container-records.ts";
import { executeCall, pluginFor } from "../plugins.ts";
import { holdBridge, releaseBridge } from "./bridge.ts";
import { listPresentNameServers, type PluginConfig, type PluginHost } from "./host.ts";
import { buildCniConfig, overlayNameOption, type PodmanNetwork } from "./network.ts";
import { buildRoutes } from "./routes.ts";

/** The input of netavark's `setup` and `teardown` calls. */
export interface NetavarkCall {
  readonly container_id: string;
  readonly container_name: string;
  readonly port_mappings?: readonly PortMapping[] | null;
  readonly network: PodmanNetwork;
  readonly network_options: {
    readonly interface_name: string;
    readonly static_ips?: readonly string[] | null;
    readonly static_mac?: string | null;
    readonly aliases?: readonly string[] | null;
    readonly options?: Readonly<Record<string, string>> | null;
  };
}

interface PortMapping {
  readonly container_port: number;
  readonly host_port: number;
  readonly host_ip?: string;
  /** A comma-separated list. */
  readonly protocol?: string;
  /** The number of consecutive ports to map. */
  readonly range?: number;
}

/** The parts of a CNI result that Podman needs. */
export interface Attached {
  readonly mac: string;
  readonly ips: readonly { readonly address: string; readonly gateway?: string }[];
  /** Has a server unless DNS is disabled, or the network is an overlay without short names. */
  readonly dns?: { readonly nameservers?: readonly string[]; readonly search?: readonly string[] };
}

/**
 * Attaches the container through the `dcos` CNI plugin, so that leases, host ports, cleanup and call logging work as
 * they do for any other container.
 */
export function attach(app: PluginHost, config: PluginConfig, attachment: NetavarkCall, netns: string): Attached {
  const output = holdBridge(app, attachment.network, () => callPlugin("ADD", app, config, attachment, netns));
  const result = JSON.parse(output) as {
    readonly interfaces: readonly { readonly name: string; readonly mac: string; readonly sandbox?: string }[];
  } & Omit<Attached, "mac">;
  const containerInterface = result.interfaces.find(({ sandbox }) => sandbox === netns);
  return { mac: containerInterface?.mac ?? "", ips: result.ips, ...(result.dns && { dns: result.dns }) };
}

export function detach(app: PluginHost, config: PluginConfig, attachment: NetavarkCall, netns: string): void {
  callPlugin("DEL", app, config, attachment, netns);
  releaseBridge(app, attachment.network);
}

function callPlugin(
  verb: "ADD" | "DEL",
  app: PluginHost,
  config: PluginConfig,
  attachment: NetavarkCall,
  netns: string,
): string {
  const { container_id: container, network, network_options: options } = attachment;
  const cni = buildCniConfig(widenRanges(network, options.static_ips ?? []), app.files, config.cni_dir);
  const dcosNet = isObject(cni["dcosNet"]) ? cni["dcosNet"] : {};
  const taskFile = podmanFilePath(config.task_dir, bootId(), container);
  const input = {
    ...cni,
    ipam: { ...(isObject(cni["ipam"]) && cni["ipam"]), routes: buildRoutes(network, cni) },
    dcosNet: { ...dcosNet, names: buildNameSettings(app, config, network, dcosNet["names"]), taskFile },
    runtimeConfig: {
      portMappings: (attachment.port_mappings ?? []).flatMap(expandPortMapping),
      ips: options.static_ips ?? [],
      aliases: { [network.name]: options.aliases ?? [] },
      ...(options.static_mac ? { mac: options.static_mac } : {}),
    },
  };
  let output = "";
  const host: Host = {
    env: {
      CNI_COMMAND: verb,
      CNI_CONTAINERID: container,
      CNI_NETNS: netns,
      CNI_IFNAME: options.interface_name,
      CNI_PATH: "/opt/cni/bin",
      // The plugin records the container if the arguments look like those of Podman 4.
      CNI_ARGS: `IgnoreUnknown=1;K8S_POD_NAME=${attachment.container_name}`,
    },
    readStdin: () => new TextEncoder().encode(JSON.stringify(input)),
    writeStdout: (text) => {
      output += text;
    },
    writeStderr: (text) => app.out.note(text.trimEnd()),
    kernel: () => app.kernel,
    files: app.files,
    clock: systemClock,
  };
  const status = serve({ name: "dcos", load: () => ({ plugin: pluginFor("dcos"), answer: executeCall }) }, host);
  if (status === 0) return output;
  const { msg, details } = JSON.parse(output) as { readonly msg: string; readonly details?: string };
  const tried = verb === "ADD" ? "connect the container to" : "disconnect the container from";
  throw new NetError("kernel", { tried: `${tried} ${network.name}`, reason: details ? `${msg} (${details})` : msg });
}

/** In Podman, `--ip-range` limits only dynamic addresses. The CNI plugin would also apply it to `--ip`. */
function widenRanges(network: PodmanNetwork, staticIps: readonly string[]): PodmanNetwork {
  const subnets = (network.subnets ?? []).map((each) =>
    staticIps.some((ip) => contains(parsePrefix(each.subnet), parseIp(ip))) ? { ...each, lease_range: null } : each,
  );
  return { ...network, subnets };
}

/** Returns the plugin's `dcosNet.names`. `given` is the value in the overlay's configuration. */
function buildNameSettings(app: PluginHost, config: PluginConfig, network: PodmanNetwork, given: unknown): unknown {
  const directory = recordDirectory(config.run_dir);
  const local = overlayNameOption(network) === undefined;
  if (network.dns_enabled === false) return { directory, local, unnamed: true };
  return local ? { directory, local, nameservers: listPresentNameServers(app, config) } : given;
}

function expandPortMapping({ container_port, host_port, host_ip, protocol, range }: PortMapping) {
  const protocols = (protocol || "tcp").split(",");
  return Array.from({ length: Math.max(range ?? 1, 1) }, (_, offset) =>
    protocols.map((word) => ({
      hostPort: host_port + offset,
      containerPort: container_port + offset,
      protocol: word.trim(),
      ...(host_ip ? { hostIP: host_ip } : {}),
    })),
  ).flat();
}
