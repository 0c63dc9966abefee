import { containerMac, hostMac } from "../firewall/mac.ts";
import type { Kernel, Link, Mac, Netns, Operation, Route } from "../kernel/kernel.ts";
import { SCOPE_NUMBER } from "../kernel/routing/address.ts";
import { broadcastAddress, contains, type Family, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { Attachment } from "./attachment.ts";
import type { BridgeConfig } from "./bridge-config.ts";
import type { Call, Host } from "./protocol.ts";
import type { Result, ResultRoute } from "./result.ts";

/** One interface of one container on one network. */
export interface NetworkAttachment extends Attachment {
  readonly network: string;
}

/** Maximum attempts to find a free host-side veth name. Names are 32-bit hashes, so collisions are rare. */
const NAME_TRIES = 10;
/** IFALIASZ is 256 bytes, including the terminating NUL. */
const ALIAS_BYTES = 255;

/**
 * Returns the alias that identifies a host-side veth's container in `ip link` output. GC uses the alias to find the
 * veth. DEL also uses the alias if the container's namespace is gone.
 */
export function attachmentAlias({ network, containerId, ifname }: NetworkAttachment): string {
  return `${networkAlias(network)}${containerId} ${ifname}`.slice(0, ALIAS_BYTES);
}

/** The inverse of {@link attachmentAlias}. Returns undefined for any other alias, and for one that may be truncated. */
export function parseAttachmentAlias(alias = ""): NetworkAttachment | undefined {
  const [, network, containerId, ifname] = /^dcos-net (\S+) (\S+) (\S+)$/.exec(alias) ?? [];
  return network && containerId && ifname && alias.length < ALIAS_BYTES ? { network, containerId, ifname } : undefined;
}

/** Returns the alias prefix that is unique to a network's host-side veths. */
export function networkAlias(network: string): string {
  return `dcos-net ${network} `;
}

/** Returns an unsigned 64-bit hash of the attachment. */
export function attachmentHash({ network, containerId, ifname }: NetworkAttachment): bigint {
  return Bun.hash.wyhash(`${network}\0${containerId}\0${ifname}`);
}

/** Returns the lower 32 bits of the {@link attachmentHash}. */
export function attachmentNumber(attachment: NetworkAttachment): number {
  return Number(attachmentHash(attachment) & 0xffffffffn);
}

/**
 * Returns the host-side veth name: `veth` followed by the {@link attachmentNumber} as eight hex digits. Deriving the
 * name avoids stored state. Increase `attempt` after a collision.
 */
export function hostLinkName(attachment: NetworkAttachment, attempt = 0): string {
  const number = (attachmentNumber(attachment) + attempt) % 2 ** 32;
  return `veth${number.toString(16).padStart(8, "0")}`;
}

/**
 * Returns the {@link attachmentNumber} of a host-side veth whose ADD was killed before setting the alias, or undefined
 * for any other link.
 */
export function parseUnaliasedVethNumber({ name, kind, mac, alias }: Link): number | undefined {
  if (kind !== "veth" || alias !== undefined || mac !== hostMac(name)) return undefined;
  return Number.parseInt(name.slice(4), 16);
}

/** A veth pair. The plugin chooses both MAC addresses so that it need not read them back for the result. */
export interface VethPair {
  readonly name: string;
  readonly mac: string;
  readonly containerMac: string;
}

/**
 * Creates the veth pair between the host and the container. Fails if the container already has the requested interface.
 * `now` (Unix time in ms) gives identically named containers on different hosts distinct MAC addresses.
 */
export function createVethPair(
  host: Kernel,
  container: Kernel,
  netns: Netns,
  attachment: NetworkAttachment,
  mtu: number,
  wantedMac: Mac | undefined,
  now: number,
): VethPair {
  const { ifname } = attachment;
  const peer = {
    name: ifname,
    mtu,
    netns,
    mac: wantedMac ?? containerMac(`${attachmentAlias(attachment)} ${netns.id} ${now}`),
  };
  for (let attempt = 0; ; attempt++) {
    const name = hostLinkName(attachment, attempt);
    const mac = hostMac(name);
    const [error] = host.attempt([{ do: "link.add", link: { kind: "veth", name, mac, mtu, peer } }]);
    if (error === undefined) return { name, mac, containerMac: peer.mac };
    if (!hasErrno(error, "EEXIST") || attempt + 1 === NAME_TRIES) throw error;
    rejectDuplicateInterface(container, netns, ifname);
  }
}

/**
 * Throws if the container already has the interface. This query is needed because EEXIST does not indicate which end of
 * the veth pair has the conflicting name.
 */
function rejectDuplicateInterface(container: Kernel, netns: Netns, ifname: string): void {
  if (container.link(ifname) === undefined) return;
  throw new NetError("already-exists", {
    tried: `add interface ${ifname} to ${netns.path}`,
    reason: `container veth name (${JSON.stringify(ifname)}) already exists`,
    remedy: "run CNI DEL for the existing attachment first",
  });
}

/**
 * Sets the host-side veth's alias, attaches the veth to the bridge, applies the port settings and brings the veth up.
 * If the bridge has no active ports, first sets the bridge's current MAC address explicitly, so that the bridge does
 * not adopt the new port's address.
 */
export function joinBridge(
  host: Kernel,
  dev: string,
  attachment: NetworkAttachment,
  bridge: Link,
  config: BridgeConfig,
  alias = attachmentAlias(attachment),
): void {
  const port = {
    ...(config.hairpinMode ? { hairpin: true } : {}),
    ...(config.portIsolation ? { isolated: true } : {}),
  };
  const operations: Operation[] = [];
  if (bridge.bridge?.active !== true) operations.push({ do: "link.set", dev: bridge.name, set: { mac: bridge.mac } });
  const label = { alias, master: bridge.name, up: true };
  operations.push({ do: "link.set", dev, set: label });
  if (Object.keys(port).length > 0) operations.push({ do: "port.set", dev, set: port });
  host.apply(operations);
  if (config.vlan !== 0 || config.vlanTrunk.length > 0) host.apply(buildVlanOperations(host, dev, config));
}

/**
 * Returns the operations that set the VLANs of `dev`. The link must already be a bridge port, because it gets the
 * default VLAN when it joins the bridge, and that VLAN may need to be removed.
 */
export function buildVlanOperations(host: Kernel, dev: string, config: BridgeConfig): Operation[] {
  const { vlan, vlanTrunk, preserveDefaultVlan } = config;
  const removals = preserveDefaultVlan
    ? []
    : host
        .vlans(dev)
        .filter(({ vid }) => vid !== vlan)
        .map(({ vid }) => ({ do: "vlan.delete", dev, vid }) as const);
  const tagged = vlanTrunk.map((vid) => ({ do: "vlan.add", dev, vid, pvid: false, untagged: false }) as const);
  // As in the reference plugin, untagged frames on a trunk-only port belong to VLAN 1.
  const nativeVlan = { do: "vlan.add", dev, vid: vlan === 0 ? 1 : vlan, pvid: true, untagged: true } as const;
  return [...removals, ...tagged, nativeVlan];
}

/**
 * Adds addresses and routes to the container interface and brings it up. Routes are appended because another network
 * may have installed a default route.
 */
export function configureInterface(container: Kernel, dev: string, result: Result, config: BridgeConfig): void {
  const families = new Set(result.ips.map(({ address }) => address.ip.family));
  if (families.has(6)) enableIpv6(container, dev, config);
  const addresses = result.ips.map(({ address }) => {
    const noDad = address.ip.family === 6 && !config.enabledad;
    const broadcast = broadcastAddress(address);
    return {
      do: "address.add",
      address: { dev, address, ...(noDad && { noDad }), ...(broadcast && { broadcast }) },
    } as const;
  });
  const up = { do: "link.set", dev, set: { up: true, ...(families.has(4) ? { arpNotify: true } : {}) } } as const;
  const routes = result.routes.map(
    (route) => ({ do: "route.append", route: toKernelRoute(route, dev, result) }) as const,
  );
  if (!config.enabledad || !families.has(6)) {
    container.apply([...addresses, up, ...routes]);
    return;
  }
  container.apply([...addresses, up]);
  awaitDad(container, dev);
  container.apply(routes);
}

/**
 * Triggers gratuitous ARP and unsolicited neighbor advertisements by setting the interface's current MAC address again.
 * Call this only after the bridge port is forwarding. Otherwise neighbors miss these packets and keep using a stale MAC
 * address for many seconds. A packet socket would also work, but closing it blocks for at least 10 ms.
 */
export function notifyNeighbors(container: Kernel, dev: string, mac: string): void {
  container.apply([{ do: "link.set", dev, set: { mac } }]);
}

/**
 * Enables IPv6 on the interface, because some runtimes disable IPv6 in new namespaces. The ndisc_notify sysctl enables
 * unsolicited neighbor advertisements (RFC 4861 section 7.2.6), the equivalent of gratuitous ARP.
 */
function enableIpv6(container: Kernel, dev: string, config: BridgeConfig): void {
  for (const link of ["lo", dev]) container.setSysctl(`net/ipv6/conf/${link}/disable_ipv6`, "0");
  container.setSysctl(`net/ipv6/conf/${dev}/ndisc_notify`, "1");
  // Keep the addresses if an operator briefly sets the link down.
  container.setSysctl(`net/ipv6/conf/${dev}/keep_addr_on_down`, "1");
  if (config.enabledad) container.setSysctl(`net/ipv6/conf/${dev}/enhanced_dad`, "1");
}

const DAD_POLL_MS = 20;
const DAD_WAIT_MS = 5000;

/** Waits for duplicate address detection (RFC 4862 section 5.4). Throws if another host has the address. */
function awaitDad(container: Kernel, dev: string): void {
  for (let waited = 0; ; waited += DAD_POLL_MS) {
    const addresses = container.addresses(dev).filter(({ address }) => address.ip.family === 6);
    const duplicate = addresses.find(({ dadFailed }) => dadFailed);
    const tried = `finish duplicate address detection on ${dev}`;
    if (duplicate !== undefined) {
      const reason = `another host has ${formatPrefix(duplicate.address)}`;
      throw new NetError("conflict", {
        tried,
        reason,
        remedy: "remove the address from the IPAM ranges or from the other host",
      });
    }
    if (!addresses.some(({ tentative }) => tentative)) return;
    if (waited >= DAD_WAIT_MS) {
      const reason = `an address is still tentative after ${DAD_WAIT_MS} ms`;
      throw new NetError("timeout", {
        tried,
        reason,
        remedy: "check that the bridge is up and inspect `ip -6 address`",
      });
    }
    Bun.sleepSync(DAD_POLL_MS);
  }
}

/**
 * Converts a result route to a kernel route. A route without a gateway uses the result's first gateway of the same
 * address family. A gateway outside the container's subnets, as with a /32 address, requires the onlink flag.
 */
function toKernelRoute(route: ResultRoute, dev: string, { ips }: Result): Route {
  const { scope } = route;
  // The kernel rejects a gateway for a destination that is on the link or nearer.
  const gateway = route.gw ?? ((scope ?? 0) >= SCOPE_NUMBER.link ? undefined : gatewayFor(route.dst.ip.family, ips));
  const needsOnlink = gateway !== undefined && !ips.some(({ address }) => contains(address, gateway));
  return {
    dst: route.dst,
    dev,
    ...(gateway === undefined ? {} : { gateway }),
    ...(needsOnlink ? { onlink: true } : {}),
    ...(route.mtu === undefined ? {} : { mtu: route.mtu }),
    ...(route.advmss === undefined ? {} : { advmss: route.advmss }),
    ...(route.priority === undefined ? {} : { priority: route.priority }),
    ...(route.table === undefined ? {} : { table: route.table }),
    ...(scope === undefined ? {} : { scope }),
  };
}

/** Returns the gateway of the first address in `ips` that belongs to `family` and has a gateway. */
export function gatewayFor(family: Family, ips: Result["ips"]): Ip | undefined {
  return ips.find(({ address, gateway }) => address.ip.family === family && gateway !== undefined)?.gateway;
}

const PORT_WAITS_MS = [1, 2, 5, 10, 50, 100, 500, 1000, 1000];

/** Waits until the bridge port is forwarding, which STP or a slow host can delay. Throws on timeout. */
export function awaitForwarding(host: Kernel, dev: string): void {
  for (const wait of [...PORT_WAITS_MS, 0]) {
    const link = host.link(dev);
    if (link === undefined)
      throw new NetError("not-found", { tried: `find bridge port ${dev}`, reason: "the port was deleted" });
    if (link.bridgePort?.forwarding === true) return;
    if (wait > 0) Bun.sleepSync(wait);
  }
  throw new NetError("timeout", {
    tried: `bring bridge port ${dev} into forwarding state`,
    reason: "the port is still blocked",
    remedy: "check `bridge link show`; spanning tree on the bridge delays new ports",
  });
}

/**
 * Deletes the container interface, or the host-side veth if the namespace is gone. Succeeds if neither exists, because
 * DEL may be repeated or arrive without an ADD.
 */
export function deleteVethPair(
  host: Pick<Host, "kernel" | "deleteLink">,
  container: Kernel | undefined,
  attachment: NetworkAttachment,
): void {
  const kernel = container ?? host.kernel();
  const dev = container === undefined ? findHostVeth(kernel, attachment) : attachment.ifname;
  if (dev === undefined) return;
  try {
    if (host.deleteLink === undefined) kernel.apply([{ do: "link.delete", dev }]);
    else host.deleteLink(kernel, dev);
  } catch (error) {
    if (!hasErrno(error, "ENODEV")) throw error;
  }
}

/**
 * Returns true if the call comes from DC/OS's Mesos and another plugin may have connected the container. Calls from
 * other runtimes cost no system call.
 */
export function mayPredateMigration(call: Call, host: Host): boolean {
  if (!call.path.some((directory) => directory.startsWith("/opt/mesosphere/"))) return false;
  return findHostVeth(host.kernel(), call) === undefined;
}

function findHostVeth(host: Kernel, attachment: NetworkAttachment): string | undefined {
  for (let attempt = 0; attempt < NAME_TRIES; attempt++) {
    const link = host.link(hostLinkName(attachment, attempt));
    if (link === undefined || link.alias === attachmentAlias(attachment)) return link?.name;
  }
  return undefined;
}

/** Returns each gateway address with the prefix length of its subnet. */
export function gatewayPrefixes(ips: Result["ips"]): Prefix[] {
  return ips.flatMap(({ address, gateway }) =>
    gateway === undefined ? [] : [{ ip: gateway, length: address.length }],
  );
}
