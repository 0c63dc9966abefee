import { formatPrefix, type Prefix } from "../../lib/address.ts";
import { buildConflistHeader, CAPABILITIES } from "../../overlay/cni-config.ts";
import { sampleBridgeName } from "./cni-subnet.ts";

/** The runtimes for which a sample configuration is available. */
export const RUNTIMES = ["podman", "containerd", "mesos"] as const;
export type Runtime = (typeof RUNTIMES)[number];

export interface Sample {
  /** The conventional location of the file. */
  readonly path: string;
  readonly text: string;
}

/** Returns a complete bridge network configuration for the `dcos` plugin, in the runtime's format. */
export function buildSampleConfig(
  runtime: Runtime,
  name: string,
  subnets: readonly Prefix[],
  bridge = sampleBridgeName(name),
  taskDnsFile?: string,
): Sample {
  const plugin = {
    type: "dcos",
    bridge,
    isGateway: true,
    ipMasq: true,
    hairpinMode: true,
    ipam: {
      // Mesos rejects a configuration if its IPAM plugin is missing. dcos-ipam is always installed with `dcos`.
      type: runtime === "mesos" ? "dcos-ipam" : "host-local",
      ranges: subnets.map((subnet) => [{ subnet: formatPrefix(subnet) }]),
      routes: subnets.map(({ ip }) => ({ dst: ip.family === 4 ? "0.0.0.0/0" : "::/0" })),
    },
  };
  // Mesos supports only a single plugin and passes host ports without the `portMappings` capability. Mesos can parse
  // the plugin's result only if the configuration omits `cniVersion`.
  if (runtime === "mesos")
    return {
      path: `/etc/cni/net.d/${name}.conf`,
      text: formatJson({ name, ...plugin, dcosNet: { taskDnsFile } }),
    };
  const list = { ...buildConflistHeader(name), plugins: [{ ...plugin, capabilities: CAPABILITIES }] };
  return { path: `/etc/cni/net.d/${runtime === "podman" ? "87" : "10"}-${name}.conflist`, text: formatJson(list) };
}

function formatJson(value: object): string {
  return JSON.stringify(value, null, 2);
}
