import type { Kernel } from "../kernel/kernel.ts";
import { readStart } from "../lib/clients/stream.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { MAX_STEP_MS } from "./limit.ts";

/** The runtime's record of a container's connection to one network. */
export interface RuntimeRecord {
  readonly containerId: string;
  /** Path of the container's network namespace. */
  readonly netns: string;
  readonly ifname: string;
  /** Complete plugin configurations, in ADD order. */
  readonly plugins: readonly PluginConfig[];
}

export type PluginConfig = Readonly<Record<string, unknown>> & { readonly type: string };

/** An entry of the `portMappings` capability (CNI conventions). */
export interface PortMapping {
  readonly hostPort: number;
  readonly containerPort: number;
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly hostIP?: string;
}

/** The part of a CNI result (spec 1.0.0, "ADD success") that the lab shows. */
export interface AttachResult {
  readonly ips?: readonly { readonly address: string; readonly gateway?: string }[];
}

export interface PluginHost {
  /** The kernel in the namespace of the host, where the plugins run. */
  readonly kernel: Kernel;
  /** Directory of the plugins. */
  readonly bin: string;
}

const PATH = "/usr/sbin:/usr/bin:/sbin:/bin";

/**
 * Expands a network configuration list (CNI spec 1.0.0, section 1) into plugin configurations. Adds the list's name and
 * version, supported capability arguments and the log path. Throws `invalid` if the list has no plugins.
 */
export function buildPluginConfigs(
  conflist: string,
  source: string,
  portMappings: readonly PortMapping[],
  logFile: string,
): PluginConfig[] {
  const list = JSON.parse(conflist) as { cniVersion?: string; name?: string; plugins?: readonly PluginConfig[] };
  if (!Array.isArray(list.plugins) || list.plugins.length === 0) {
    throw new NetError("invalid", {
      tried: `use ${source}`,
      reason: "the file is not a network configuration list",
      remedy: "delete the file so that the agent regenerates it",
    });
  }
  return list.plugins.map((plugin: PluginConfig) => {
    const { capabilities, ...rest } = plugin;
    const offered = capabilities as { portMappings?: boolean } | undefined;
    const guard = (plugin["dcosNet"] as { guard?: unknown } | undefined)?.guard;
    const passesPorts = portMappings.length > 0 && offered?.portMappings === true;
    return {
      ...rest,
      type: plugin.type,
      cniVersion: list.cniVersion,
      name: list.name,
      ...(passesPorts ? { runtimeConfig: { portMappings } } : {}),
      dcosNet: { logFile, ...(guard !== undefined && { guard }) },
    };
  });
}

/** Runs ADD on each plugin in order, passing along the previous result. */
export async function attach(host: PluginHost, attachment: RuntimeRecord): Promise<AttachResult> {
  let result: unknown;
  for (const plugin of attachment.plugins) {
    const config = result === undefined ? plugin : { ...plugin, prevResult: result };
    result = JSON.parse(await callPlugin(host, "ADD", attachment, config));
  }
  return result as AttachResult;
}

/** Runs DEL on each plugin in reverse order. Succeeds even if the container is not attached. */
export async function detach(host: PluginHost, attachment: RuntimeRecord): Promise<void> {
  for (const plugin of attachment.plugins.toReversed()) await callPlugin(host, "DEL", attachment, plugin);
}

async function callPlugin(
  host: PluginHost,
  verb: string,
  attachment: RuntimeRecord,
  config: PluginConfig,
): Promise<string> {
  const { containerId, netns, ifname } = attachment;
  const child = host.kernel.enter(() =>
    Bun.spawn([`${host.bin}/${config.type}`], {
      cwd: "/",
      env: {
        CNI_COMMAND: verb,
        CNI_CONTAINERID: containerId,
        CNI_NETNS: netns,
        CNI_IFNAME: ifname,
        CNI_PATH: host.bin,
        PATH,
      },
      stdio: [new Blob([JSON.stringify(config)]), "pipe", "pipe"],
      timeout: MAX_STEP_MS,
      killSignal: "SIGKILL",
    }),
  );
  const [output, errors] = await Promise.all([readStart(child.stdout), readStart(child.stderr), child.exited]);
  if (child.exitCode === 0) return output;
  throw new NetError("unavailable", {
    tried: `run CNI ${verb} with plugin ${config.type} for container ${containerId}`,
    reason:
      parsePluginError(output) ??
      (errors.trim() || `the plugin exited with ${child.signalCode ?? `status ${child.exitCode}`}`),
  });
}

/** Extracts the message from a plugin's error response (CNI spec 1.0.0, "Error"). */
function parsePluginError(output: string): string | undefined {
  try {
    const { code, msg, details } = JSON.parse(output) as { code?: number; msg?: string; details?: string };
    return `${msg ?? "no message"} (code ${code})${details ? `: ${details}` : ""}`;
  } catch (error) {
    return output.trim() === "" ? undefined : `${messageOf(error)} in ${output.trim().slice(0, 200)}`;
  }
}
