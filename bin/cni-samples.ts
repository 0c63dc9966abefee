import { formatPrefix, type Prefix } from "../lib/address.ts";
import { CAPABILITIES, listHead } from "../overlay/cni-config.ts";
import { bridgeOf } from "./cni-subnet.ts";

/** Who reads a CNI configuration. */
export const CONSUMERS = ["podman", "containerd", "mesos"] as const;
export type Consumer = (typeof CONSUMERS)[number];

export interface Sample {
  /** Where the text usually goes. */
  readonly path: string;
  readonly text: string;
}

/** A complete configuration of one bridge network with our plugin, in the form that the consumer reads. */
export function sampleConfig(consumer: Consumer, name: string, subnets: readonly Prefix[]): Sample {
  const plugin = {
    type: "dcos",
    bridge: bridgeOf(name),
    isGateway: true,
    ipMasq: true,
    hairpinMode: true,
    ipam: {
      // Mesos takes a configuration only when it finds this plugin, too, and ours is there wherever `dcos` is.
      type: consumer === "mesos" ? "dcos-ipam" : "host-local",
      ranges: subnets.map((subnet) => [{ subnet: formatPrefix(subnet) }]),
      routes: subnets.map(({ ip }) => ({ dst: ip.family === 4 ? "0.0.0.0/0" : "::/0" })),
    },
  };
  // Mesos hands over host ports by itself, reads a single plugin, and parses only the result of configurations without
  // a version.
  if (consumer === "mesos") return { path: `<network_cni_config_dir>/${name}.conf`, text: pretty({ name, ...plugin }) };
  const list = { ...listHead(name), plugins: [{ ...plugin, capabilities: CAPABILITIES }] };
  return { path: `/etc/cni/net.d/${consumer === "podman" ? "87" : "10"}-${name}.conflist`, text: pretty(list) };
}

function pretty(value: object): string {
  return JSON.stringify(value, null, 2);
}
