import { readdirSync, readlinkSync } from "node:fs";
import type { Kernel, Link, Netns } from "../../../kernel/kernel.ts";
import { readNetnsId } from "../../../kernel/links/netns.ts";
import { listNetnsPaths, tryOpenNetns } from "../../../kernel/netns/list.ts";
import { contains, formatIp, type Prefix, parseIp } from "../../../lib/address.ts";
import { tryOr } from "../../../lib/error.ts";

/** A namespace with a display name, such as the canary's. */
export interface NamedNamespace {
  readonly name: string;
  readonly netns: string;
}

/** A namespace on one of the host's bridges. */
export interface AttachedContainer {
  readonly path: string;
  readonly id: string;
  /** Set for a {@link NamedNamespace}. */
  readonly name: string | undefined;
  readonly addresses: readonly string[];
  /** The host ends of its veth pairs. */
  readonly ports: readonly Link[];
}

/** Lists the containers on all bridges of the host, and yields after each candidate. */
export function* listAttachedContainers(
  kernel: Kernel,
  named: readonly NamedNamespace[],
): Generator<void, AttachedContainer[]> {
  const hostAddresses = kernel.addresses();
  const isDetached = ({ kind, name }: Link) =>
    kind === "veth" && !hostAddresses.some(({ dev, scope }) => dev === name && scope === "global");
  const links = kernel.links();
  const ports = links.filter((link) => link.master !== undefined || isDetached(link));
  const bridges = links.flatMap(({ kind, name }) => (kind === "bridge" ? name : []));
  const subnets = hostAddresses.flatMap(({ dev, address }) => (bridges.includes(dev) ? address : []));
  if (ports.length === 0 && named.length === 0) return [];
  const containers: AttachedContainer[] = [];
  const seen = new Set<string>();
  // Mounts come before processes, because their paths stay valid for longer.
  const others = listNetnsPaths().sort((a, b) => Number(a.startsWith("/proc/")) - Number(b.startsWith("/proc/")));
  for (const path of [...named.map(({ netns }) => netns), ...others, ...listHeldNamespaces()]) {
    yield;
    using netns = tryOpenNetns(path);
    if (netns === undefined) continue;
    if (seen.has(netns.id)) continue;
    seen.add(netns.id);
    const nsid = kernel.enter(() => readNetnsId(netns));
    const own = ports.filter(({ peerNetnsId }) => peerNetnsId !== undefined && peerNetnsId === nsid);
    const name = named.find((each) => each.netns === path)?.name;
    if (own.length === 0 && name === undefined) continue;
    const addresses = listAddresses(kernel, netns);
    if (name !== undefined || belongsToBridge(own, addresses, subnets))
      containers.push({ path, id: netns.id, name, addresses, ports: own });
  }
  return containers;
}

/** A container whose port was removed from its bridge still has an address in the bridge's subnet. */
function belongsToBridge(ports: readonly Link[], addresses: readonly string[], subnets: readonly Prefix[]): boolean {
  const isInSubnet = (address: string) => subnets.some((subnet) => contains(subnet, parseIp(address)));
  return ports.some(({ master }) => master !== undefined) || addresses.some(isInSubnet);
}

/** Lists the namespaces that this process holds open. The canary's namespace has no other path. */
function listHeldNamespaces(): string[] {
  const directory = `/proc/${process.pid}/fd`;
  // A descriptor can be closed after it was listed.
  const isNetns = (path: string): boolean => tryOr(() => readlinkSync(path).startsWith("net:"), false);
  return readdirSync(directory)
    .map((descriptor) => `${directory}/${descriptor}`)
    .filter(isNetns);
}

function listAddresses(host: Kernel, netns: Netns): string[] {
  using kernel = host.within(netns);
  return kernel.addresses().flatMap(({ scope, address }) => (scope === "global" ? formatIp(address.ip) : []));
}
