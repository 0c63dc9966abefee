import type { LocalNetwork } from "../cluster/networks/applied.ts";
import { formatIp, formatPrefix, type Prefix } from "../lib/address.ts";
import type { MesosAgentPort } from "../lib/dcos/mesos-agent-port.ts";
import { formatJson } from "../lib/storage/json-file.ts";

/** The node's services that containers use. */
export interface ContainerServices {
  /** The directory in which the plugin records Podman and nerdctl containers. */
  readonly recordDirectory: string;
  /** The DNS servers that resolve short names. Empty if short names are disabled. */
  readonly nameservers: readonly string[];
  /** The DNS and virtual IP ranges, which an internal network reaches without a default route. */
  readonly ranges: readonly Prefix[];
  /** The file from which the plugin reads the name servers for Mesos tasks. */
  readonly taskDnsFile?: string;
  readonly mesosAgent?: MesosAgentPort | undefined;
  /** True if each host-side veth needs a clsact qdisc for the flow cache. */
  readonly clsact?: boolean;
}

/** Higher than the kernel's default metrics, so that the default route of an open network takes precedence. */
const CLOSED_ROUTE_METRIC = 2048;
const EXECUTOR_ROUTE_METRIC = 8192;

/**
 * Returns the conflist file name. It must sort before `<overlay>.conf`, because runtimes other than Podman use the
 * first matching file in byte order.
 */
export function conflistFileName(overlay: string): string {
  return `${overlay}-net.conflist`;
}

/**
 * Returns the conflist header. Old runtimes read `cniVersion` and support up to 0.4.0; newer runtimes select the
 * highest supported version in `cniVersions`.
 */
export function buildConflistHeader(name: string) {
  return { cniVersion: "0.4.0", cniVersions: ["0.4.0", "1.0.0", "1.1.0"], name };
}

/** The ownership marker in generated files. */
export const OWNERSHIP_MARKER = { dcosNet: { managed: true } } as const;

/** The capabilities that the plugin advertises in a conflist. */
export const CAPABILITIES = { portMappings: true, ips: true, mac: true, bandwidth: true } as const;

/**
 * Generates two CNI files per network and returns their contents by file name.
 * `<name>.conf` is for Mesos. It has one plugin and omits `cniVersion`, because Mesos parses only 0.2.0 results. The
 * conflist ({@link conflistFileName}) is for Podman, containerd and others, and lets them pass port mappings, IP
 * addresses and a MAC address. Mesos ignores conflists, so both files can share a directory.
 * `dataDir` overrides the plugin's default lease directory. `directory` is the destination of the files.
 */
export function generateCniFiles(
  networks: readonly LocalNetwork[],
  dataDir: string | undefined,
  services?: ContainerServices,
  directory?: string,
): Map<string, string> {
  const files = new Map<string, string>();
  for (const local of networks) {
    if (local.isDockerOnly) continue;
    const source = directory && `${directory}/${local.name}.conf`;
    const network = local.guard ? { ...local, guard: { ...local.guard, source } } : local;
    const plugin = buildPluginConfig(network, dataDir, services?.ranges ?? []);
    const routes = [...plugin.ipam.routes, ...buildExecutorRoutes(network, services)];
    // Mesos accepts the file only if the IPAM plugin exists, and `dcos-ipam` is always installed with `dcos`.
    const mesosPlugin = { ...plugin, ipam: { ...plugin.ipam, type: "dcos-ipam", routes } };
    const dcosNet = {
      ...OWNERSHIP_MARKER.dcosNet,
      ...plugin.dcosNet,
      taskDnsFile: services?.taskDnsFile,
      ...(services?.clsact && { clsact: true }),
    };
    files.set(`${network.name}.conf`, formatJson({ name: network.name, ...mesosPlugin, dcosNet }));
    // Disable GC: runtimes share this network and would collect each other's containers.
    files.set(
      conflistFileName(network.name),
      formatJson({
        ...buildConflistHeader(network.name),
        disableGC: true,
        plugins: [{ ...plugin, capabilities: CAPABILITIES, ...(services && buildNameSettings(network, services)) }],
        ...OWNERSHIP_MARKER,
      }),
    );
  }
  return files;
}

function buildNameSettings(
  { access, guard }: LocalNetwork,
  { recordDirectory: directory, nameservers, clsact }: ContainerServices,
) {
  return {
    capabilities: { ...CAPABILITIES, aliases: true },
    dcosNet: {
      names: { directory, nameservers },
      ...(access && { closed: true }),
      ...(guard && { guard }),
      ...(clsact && { clsact }),
    },
  };
}

/** A closed network needs a route to its own range, because the default route can belong to another network. */
function buildRoutes({ ranges, overlayRanges, access }: LocalNetwork, serviceRanges: readonly Prefix[]) {
  const families = ranges.map(({ subnet }) => subnet.ip.family);
  const defaults = buildDefaultRoutes(ranges);
  if (access === undefined) return defaults;
  const toRoutes = (prefixes: readonly Prefix[]) =>
    prefixes.filter(({ ip }) => families.includes(ip.family)).map((prefix) => ({ dst: formatPrefix(prefix) }));
  const shared = access === "internal" ? toRoutes(serviceRanges) : defaults;
  return [...toRoutes(overlayRanges), ...shared.map((route) => ({ ...route, priority: CLOSED_ROUTE_METRIC }))];
}

/**
 * Leads the executors on an internal network to their node, whose rules accept or record the connection. A route to
 * only the Mesos agent's address would take precedence over the default route of a task's other network.
 */
function buildExecutorRoutes({ ranges, access }: LocalNetwork, services: ContainerServices | undefined) {
  if (access !== "internal" || services?.mesosAgent === undefined) return [];
  return buildDefaultRoutes(ranges).map((route) => ({ ...route, priority: EXECUTOR_ROUTE_METRIC }));
}

function buildDefaultRoutes(ranges: LocalNetwork["ranges"]): { dst: string }[] {
  return ranges.map(({ subnet }) => ({ dst: subnet.ip.family === 4 ? "0.0.0.0/0" : "::/0" }));
}

function buildPluginConfig(network: LocalNetwork, dataDir: string | undefined, serviceRanges: readonly Prefix[]) {
  const { bridge, mtu, ranges, overlayRanges, guard } = network;
  return {
    type: "dcos",
    bridge,
    isGateway: true,
    hairpinMode: true,
    ipMasq: true,
    ipMasqExclude: overlayRanges.map(formatPrefix),
    mtu,
    ipam: {
      type: "host-local",
      ...(dataDir === undefined ? {} : { dataDir }),
      ranges: ranges.map(({ subnet, gateway }) => [{ subnet: formatPrefix(subnet), gateway: formatIp(gateway) }]),
      routes: buildRoutes(network, serviceRanges),
    },
    ...(guard && { dcosNet: { guard } }),
  };
}
