import { existsSync, readFileSync, readlinkSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { conflistFileName } from "../../../overlay/cni-config.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import type { NodeNumber } from "./cells.ts";
import { type Container, HOST_RESOLVER } from "./workloads.ts";

// Calls the plugins for the runtimes that identify their containers in `CNI_ARGS`.

export interface Conflist {
  readonly name: string;
  readonly cniVersion: string;
  readonly plugins: readonly {
    readonly type: string;
    readonly ipam?: object;
    readonly dcosNet?: object;
    readonly capabilities?: { readonly portMappings?: boolean };
  }[];
}

interface Attachment {
  readonly id: string;
  readonly args: string;
  readonly portMappings: readonly object[];
}

interface Result {
  readonly ips: readonly { readonly address: string }[];
  readonly dns?: { readonly nameservers?: readonly string[] };
}

/** Returns the lab's plugin directory, with the plugins that dcos-net adds on Nomad hosts. */
export function preparePlugins(lab: ClusterLab): string {
  const bin = join(lab.labs.root, "lab", "bin");
  for (const name of ["bridge", "firewall", "host-local", "portmap"])
    if (!existsSync(join(bin, name))) symlinkSync(readlinkSync(join(bin, "dcos")), join(bin, name));
  return bin;
}

export function readOverlayConflist(lab: ClusterLab, node: NodeNumber): Conflist {
  return JSON.parse(readFileSync(lab.path(node, `cni/${conflistFileName("dcos")}`), "utf8"));
}

/** Runs a plugin in a node's network namespace, and parses its output. */
export async function runPlugin<T>(
  lab: ClusterLab,
  node: NodeNumber,
  command: string[],
  env: Record<string, string | undefined>,
  input: object,
): Promise<T> {
  const stdin = new Blob([JSON.stringify(input)]);
  const plugin = lab.host(node).enter(() => Bun.spawn(command, { env, stdin, stderr: "pipe" }));
  const [output, errors] = await Promise.all([plugin.stdout.text(), plugin.stderr.text()]);
  if ((await plugin.exited) !== 0) throw new Error(`${command.join(" ")} failed: ${output}${errors}`);
  return JSON.parse(output);
}

/** Attaches a new namespace. If the result has no name server, both runtimes copy the host's resolv.conf. */
export async function attachWithArguments(
  lab: ClusterLab,
  node: NodeNumber,
  { name, cniVersion, plugins }: Conflist,
  { id, args, portMappings }: Attachment,
): Promise<Container> {
  const { kernel, path } = lab.createNamespace(id);
  const bin = preparePlugins(lab);
  const target = { CNI_CONTAINERID: id, CNI_NETNS: path, CNI_IFNAME: "eth0" };
  const env = { CNI_COMMAND: "ADD", CNI_PATH: bin, CNI_ARGS: args, ...target };
  let prevResult: Result | undefined;
  for (const plugin of plugins) {
    prevResult = await runPlugin<Result>(lab, node, [join(bin, plugin.type)], env, {
      ...plugin,
      name,
      cniVersion,
      prevResult,
      dcosNet: { ...plugin.dcosNet, logFile: lab.path(node, "cni.log") },
      ...(plugin.ipam && { ipam: { dataDir: lab.path(node, "leases"), ...plugin.ipam } }),
      ...(plugin.capabilities?.portMappings && { runtimeConfig: { portMappings } }),
    });
  }
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  const address = dirname(prevResult?.ips[0]?.address ?? "no address/0");
  return { kernel, address, resolver: prevResult?.dns?.nameservers?.[0] ?? HOST_RESOLVER };
}
