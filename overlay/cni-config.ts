import { formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";

/** One node's part of one overlay, as its containers are to be attached. */
export interface LocalNetwork {
  readonly name: string;
  readonly bridge: string;
  /** Bytes. */
  readonly mtu: number;
  /** The lower half of the node's subnet and its gateway, one of each family that the overlay has. */
  readonly ranges: readonly { readonly subnet: Prefix; readonly gateway: Ip }[];
  /** Every overlay's addresses: packets to them keep their source address. */
  readonly inside: readonly Prefix[];
}

/** Name of the file with the list of an overlay. Runtimes other than podman take the first file that names the network,
 *  in the order of bytes, so this one has to come before `<overlay>.conf`. */
export function listFile(overlay: string): string {
  return `${overlay}-net.conflist`;
}

/** How a list begins that runtimes of all ages read: those that know only `cniVersion` take results up to 0.4.0, the
 *  others choose the highest of `cniVersions`. */
export function listHead(name: string) {
  return { cniVersion: "0.4.0", cniVersions: ["0.4.0", "1.0.0", "1.1.0"], name };
}

/** Where our mark is in a file: `"dcosNet": {"managed": true}`. */
export const MARK = { dcosNet: { managed: true } } as const;

/** What runtimes may ask of our plugin in a list. */
export const CAPABILITIES = { portMappings: true, ips: true, mac: true, bandwidth: true } as const;

/**
 * CNI configuration of these networks: file name → text. Two files for each network: `<name>.conf` is what Mesos
 * reads, one plugin and no `cniVersion`, so that results have the only shape that Mesos parses (0.2.0); the list
 * ({@link listFile}) is what podman, containerd and others read, which also lets them hand over port mappings,
 * addresses and a hardware address. Mesos skips a list, so one folder can serve both.
 *
 * `dataDir` is the folder of the address leases; the plugin's default when undefined.
 */
export function cniFiles(networks: readonly LocalNetwork[], dataDir: string | undefined): Map<string, string> {
  const files = new Map<string, string>();
  for (const network of networks) {
    const plugin = pluginConfig(network, dataDir);
    // Mesos looks for the IPAM plugin before it takes the file, and ours is there wherever `dcos` is.
    const own = { ...plugin, ipam: { ...plugin.ipam, type: "dcos-ipam" } };
    files.set(`${network.name}.conf`, json({ name: network.name, ...own, ...MARK }));
    // Several runtimes share it, and each would take the others' containers for garbage.
    files.set(
      listFile(network.name),
      json({
        ...listHead(network.name),
        disableGC: true,
        plugins: [{ ...plugin, capabilities: CAPABILITIES }],
        ...MARK,
      }),
    );
  }
  return files;
}

function pluginConfig({ bridge, mtu, ranges, inside }: LocalNetwork, dataDir: string | undefined) {
  return {
    type: "dcos",
    bridge,
    isGateway: true,
    hairpinMode: true,
    ipMasq: true,
    ipMasqExclude: inside.map(formatPrefix),
    mtu,
    ipam: {
      type: "host-local",
      ...(dataDir === undefined ? {} : { dataDir }),
      ranges: ranges.map(({ subnet, gateway }) => [{ subnet: formatPrefix(subnet), gateway: formatIp(gateway) }]),
      routes: ranges.map(({ subnet }) => ({ dst: subnet.ip.family === 4 ? "0.0.0.0/0" : "::/0" })),
    },
  };
}

function json(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}
