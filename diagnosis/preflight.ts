import { release } from "node:os";
import { type Check, type CheckResult, withPackets } from "../agent/cli/preflight-check.ts";
import type { MigrationMode } from "../agent/config/dcos.ts";
import { buildAddCommands } from "../firewall/commands.ts";
import { buildRequiredRules, findBlockingChains, type RequiredPorts } from "../firewall/host/closed.ts";
import { buildMasqueradeEntries } from "../firewall/masquerade.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, type HostPortsRequest } from "../firewall/portmap-rules.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { ScratchNamespaces } from "../kernel/netns/scratch.ts";
import { CLIENT, GATEWAY, SERVER, SERVER_PORT, type TrialNetwork } from "../kernel/netns/trial-network.ts";
import { OTHER_HOOKS } from "../kernel/packet-path/hooks.ts";
import { AGENT_TABLE } from "../kernel/packet-path/identifiers.ts";
import { addDormantTable, addTable, applyCommands, buildChain } from "../kernel/packet-path/rules/commands.ts";
import { SOURCE_MAC } from "../kernel/packet-path/rules/fields.ts";
import { drop, is } from "../kernel/packet-path/rules/statements.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { tryDataplane } from "../l4lb/agent/trial.ts";
import { openIpvsDataplane } from "../l4lb/dataplanes/ipvs.ts";
import { openNftablesDataplane } from "../l4lb/dataplanes/nftables.ts";
import { parseIp, parsePrefix } from "../lib/address.ts";
import { systemClock } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import { isReleaseAtLeast, type KernelVersion } from "../lib/host/kernel-release.ts";
import { listDcosVipChecks } from "./preflight-dcos.ts";

/** Returns the nftables commands that publish a container's host port. */
function buildHostPortCommands(number: number, address: string, overrides: Partial<HostPortsRequest>): Command[] {
  const entries = buildHostPortEntries({
    owner: { network: "preflight", containerId: `preflight-${number}`, ifname: "eth0" },
    addresses: [parsePrefix(address)],
    mappings: [{ hostPort: number, containerPort: SERVER_PORT, protocol: "tcp" }],
    ...DEFAULT_NAT_OPTIONS,
    ...overrides,
  });
  return entries.flatMap((entry) => buildAddCommands(entry, undefined));
}

const CONDITIONS_OF_HOST_PORTS = "conditions of host ports";
const LIBNFTABLES = "libnftables";
/** Optional checks that a DC/OS host must pass in the full mode, or its containers and virtual IPs stop working. */
export const NEEDED_FOR_MIGRATION: readonly string[] = [CONDITIONS_OF_HOST_PORTS, LIBNFTABLES];

const MIN_KERNEL: Readonly<Record<MigrationMode, KernelVersion>> = { dcos: [3, 10], full: [5, 2] };
/** Red Hat's 4.18 kernels contain later nftables versions, so only the feature checks can judge them. */
const BACKPORTED_RELEASE = /^4\.18\..*\.el8/;

/** Both modes need these features. */
const OVERLAY_CHECKS: readonly Check[] = [
  {
    name: "veth pairs",
    needed: "links between containers and their host",
    required: true,
    remedy: "load or build the kernel module veth",
    attempt: (kernel) =>
      kernel.apply([{ do: "link.add", link: { kind: "veth", name: "pf-veth0", peer: { name: "pf-veth1" } } }]),
  },
  {
    name: "bridges",
    needed: "traffic between containers on one host",
    required: true,
    remedy: "load or build the kernel module bridge",
    attempt: (kernel) => kernel.apply([{ do: "link.add", link: { kind: "bridge", name: "pf-bridge", up: true } }]),
  },
  {
    name: "VXLAN",
    needed: "traffic between hosts",
    required: true,
    remedy: "load or build the kernel module vxlan",
    attempt: withPackets(tryTunnel),
  },
  {
    name: "policy routing",
    needed: "tunneled traffic from containers to other hosts' addresses",
    required: true,
    remedy: "use a kernel with CONFIG_IP_MULTIPLE_TABLES",
    attempt: (kernel) =>
      kernel.apply([{ do: "rule.add", rule: { family: 4, from: parsePrefix("192.0.2.0/24"), table: AGENT_TABLE } }]),
  },
  {
    name: "IPv4 forwarding",
    needed: "container traffic beyond the bridge",
    required: true,
    remedy: "allow writing net.ipv4.ip_forward; if dcos-net runs in a container, make the container privileged",
    attempt: (kernel) => kernel.setSysctl("net/ipv4/ip_forward", "1"),
  },
  {
    name: "IPv6",
    needed: "overlays with IPv6 addresses",
    required: false,
    remedy: "start the kernel without ipv6.disable=1",
    attempt: (kernel) => kernel.setSysctl("net/ipv6/conf/all/forwarding", "1"),
  },
];

const FULL_MODE_CHECKS: readonly Check[] = [
  {
    name: "nftables",
    needed: "host ports, masquerade, isolated overlays",
    required: true,
    remedy: "install the package libnftables1; load or build the kernel module nf_tables",
    attempt: (kernel) => applyCommands(kernel.nftables, [addTable({ family: "inet", name: "pf_table" })]),
  },
  {
    name: LIBNFTABLES,
    needed: "isolated overlays, the nftables data plane and source NAT for IPVS",
    required: false,
    remedy: "install the package libnftables1 or nftables",
    // Only the library can parse this command. Simpler commands are sent directly over netlink.
    attempt: (kernel) => applyCommands(kernel.nftables, [addDormantTable({ family: "inet", name: "pf_library" })]),
  },
  {
    name: "masquerade",
    needed: "container traffic that leaves the overlays",
    required: true,
    remedy: "load or build the kernel modules nft_masq and nf_nat",
    attempt: withPackets(tryMasquerade),
  },
  {
    name: "destination translation by map",
    needed: "host ports",
    required: true,
    remedy: "load or build the kernel modules nft_nat and nft_fib_inet",
    attempt: withPackets(tryHostPort),
  },
  {
    name: CONDITIONS_OF_HOST_PORTS,
    needed: "host ports with the Mesos port mapper",
    required: false,
    remedy: "install libnftables 1.0.6 or newer",
    attempt: (kernel) =>
      applyCommands(kernel.nftables, buildHostPortCommands(8081, "198.18.0.2/24", { excludeDevices: ["pf-bridge"] })),
  },
  {
    name: "conditions in the language of nft",
    needed: "the CNI keys conditionsV4 and conditionsV6",
    required: false,
    remedy: "install libnftables 1.0.6 or newer",
    attempt: withPackets((network) => tryHostPort(network, { conditions: { 4: "ip ttl > 1", 6: undefined } })),
  },
  {
    name: "connection tracking list",
    needed: "immediate redirection of UDP host ports to a new container",
    required: false,
    remedy: "load or build the kernel module nf_conntrack_netlink",
    attempt: (kernel) => void kernel.conntrack.list(4),
  },
  {
    name: "virtual IPs by nftables",
    needed: "the nftables data plane of the layer 4 load balancer",
    required: false,
    remedy:
      "install libnftables 1.0.2 or newer and load nft_nat, nft_numgen and nft_hash; or set l4lb to socket or ipvs",
    attempt: withPackets((network) => tryDataplane(network, (kernel) => openNftablesDataplane(kernel, systemClock))),
  },
  {
    name: "virtual IPs by IPVS",
    needed: "the IPVS data plane of the layer 4 load balancer",
    required: false,
    remedy: "load or build the kernel module ip_vs, or set l4lb to nftables or socket",
    attempt: withPackets((network) =>
      tryDataplane(network, (kernel) => openIpvsDataplane(kernel, { release: release(), random: Math.random })),
    ),
  },
  {
    name: "bridge filter tables",
    needed: "the CNI key macspoofchk",
    required: false,
    remedy: "load or build the kernel module nft_meta_bridge, or do not use macspoofchk",
    attempt: tryBridgeFilter,
  },
  {
    name: "bridge VLAN filtering",
    needed: "the CNI key vlan",
    required: false,
    remedy: "use a kernel with CONFIG_BRIDGE_VLAN_FILTERING, or do not use vlan",
    attempt: (kernel) =>
      kernel.apply([
        { do: "link.add", link: { kind: "bridge", name: "pf-vlans", vlanFiltering: true } },
        { do: "vlan.add", dev: "pf-vlans", vid: 7, pvid: false, untagged: false },
      ]),
  },
];

/** Uses static neighbor and forwarding entries, as the overlay does. */
function tryTunnel(network: TrialNetwork): void {
  const dev = "pf-vxlan";
  const client = { kernel: network.client, underlay: CLIENT, ip: "203.0.113.1", mac: "02:00:00:00:00:01" };
  const server = { kernel: network.server, underlay: SERVER, ip: "203.0.113.2", mac: "02:00:00:00:00:02" };
  for (const [{ kernel, ip, mac }, peer] of [
    [client, server],
    [server, client],
  ] as const) {
    kernel.apply([
      { do: "link.add", link: { kind: "vxlan", name: dev, mac, vni: 1024, port: 64_000, learning: false, up: true } },
      { do: "address.add", address: { dev, address: parsePrefix(`${ip}/24`) } },
      { do: "neighbor.add", neighbor: { dev, ip: parseIp(peer.ip), mac: peer.mac, permanent: true } },
      { do: "fdb.add", entry: { dev, mac: peer.mac, remote: parseIp(peer.underlay) } },
    ]);
  }
  network.connect(server.ip, SERVER_PORT);
}

function tryBridgeFilter({ nftables }: Kernel): void {
  const table = { family: "bridge", name: "pf_mac" } as const;
  const rules = [[is(SOURCE_MAC, "02:00:00:00:00:01"), drop]];
  applyCommands(nftables, [addTable(table), ...buildChain(table, "incoming", rules, OTHER_HOOKS.preflight)]);
}

function tryMasquerade(network: TrialNetwork): void {
  // Without a default route, the server can reply only if the source address was masqueraded.
  network.server.apply([{ do: "route.delete", route: { dst: parsePrefix("0.0.0.0/0") } }]);
  const owner = { network: "preflight", containerId: "client", ifname: "eth0" };
  const entries = buildMasqueradeEntries({ owner, addresses: [parsePrefix(`${CLIENT}/24`)], excludes: [] });
  applyCommands(
    network.host.nftables,
    entries.flatMap((entry) => buildAddCommands(entry, undefined)),
  );
  network.connect(SERVER, SERVER_PORT);
}

function tryHostPort(network: TrialNetwork, overrides: Partial<HostPortsRequest> = {}): void {
  applyCommands(network.host.nftables, buildHostPortCommands(8080, `${SERVER}/24`, overrides));
  network.connect(GATEWAY, 8080);
}

export interface PreflightOptions {
  /** False if the layer 4 load balancer is disabled. The DC/OS mode then does not require IPVS or ipset. */
  readonly hasVips?: boolean;
  /** Defaults to the release of the running kernel. */
  readonly kernelRelease?: string;
}

/**
 * Runs the checks of a mode in temporary namespaces without changing the host. Hosts without DC/OS need the full mode's
 * features. Throws a NetError if a namespace cannot be created.
 *
 * If the kernel is too old for the mode, that is the only result. The other checks would bury the cause under its
 * consequences, and would load nftables modules that the host cannot use.
 */
export function preflight(
  kernel: Kernel,
  mode: MigrationMode = "full",
  { hasVips = true, kernelRelease = release() }: PreflightOptions = {},
): CheckResult[] {
  const version = runCheck(buildReleaseCheck(mode, kernelRelease), kernel);
  if (!version.works) return [version];
  using scratch = new ScratchNamespaces(kernel);
  const inside = scratch.namespace().kernel;
  const checks = [...OVERLAY_CHECKS, ...(mode === "dcos" ? listDcosVipChecks(hasVips) : FULL_MODE_CHECKS)];
  return [version, ...checks.map((check) => runCheck(check, inside))];
}

function buildReleaseCheck(mode: MigrationMode, kernelRelease: string): Check {
  const minimum = MIN_KERNEL[mode].join(".");
  return {
    name: `Linux ${minimum} or later`,
    needed: mode === "dcos" ? "the DC/OS mode" : "NAT with nftables",
    required: true,
    remedy: `upgrade the kernel${mode === "dcos" ? "" : "; on a DC/OS host, you can use the DC/OS mode instead"}`,
    attempt() {
      if (isReleaseAtLeast(kernelRelease, MIN_KERNEL[mode]) || BACKPORTED_RELEASE.test(kernelRelease)) return;
      throw new Error(`this host runs Linux ${kernelRelease}`);
    },
  };
}

/** Checks whether the host firewall blocks container traffic. Does not modify the firewall. */
export function checkFirewall(kernel: Kernel, isAgentOpening: boolean, ports: RequiredPorts): CheckResult {
  const check = {
    name: "this host's firewall",
    needed: "DNS for containers, and traffic between nodes and between containers",
    required: true,
  };
  let blockingChains: ReturnType<typeof findBlockingChains>;
  try {
    blockingChains = findBlockingChains(kernel, isAgentOpening);
  } catch (error) {
    return { ...check, works: false, problem: messageOf(error), remedy: "load or build the kernel module nf_tables" };
  }
  return {
    ...check,
    works: blockingChains.length === 0,
    problem:
      blockingChains.length === 0
        ? undefined
        : `traffic is dropped by default in ${blockingChains.map(({ family, table, chain }) => `chain ${chain} of table ${family} ${table}`).join(" and ")}`,
    remedy: [
      "add rules like these to the running firewall and to its configuration file:",
      ...blockingChains.flatMap((chain) => buildRequiredRules(chain, ports)),
      "these rules allow only the cluster's own traffic; outbound access and published ports need your own rules",
    ].join("\n           "),
  };
}

function runCheck({ attempt, ...check }: Check, kernel: Kernel): CheckResult {
  try {
    attempt(kernel);
    return { ...check, works: true, problem: undefined };
  } catch (error) {
    return { ...check, works: false, problem: messageOf(error) };
  }
}
