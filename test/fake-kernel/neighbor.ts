import type { FdbEntry, Mac, Neighbor } from "../../kernel/kernel.ts";
import { macBytes } from "../../kernel/links/link.ts";
import { equalIp, formatIp, type Ip } from "../../lib/address.ts";
import { hasIpv6 } from "./local.ts";
import { KernelRefusal } from "./refusal.ts";
import type { FakeLink, FakeNeighbor } from "./state.ts";

const ZERO_MAC = "00:00:00:00:00:00";

/** `ip neighbor add` and `ip neighbor replace`. The link may be down. */
export function addNeighbor(link: FakeLink, { ip, mac, permanent }: Neighbor, replace: boolean): void {
  macBytes(mac);
  if (ip.family === 6 && !hasIpv6(link)) throw new KernelRefusal("EINVAL");
  const key = neighborKey(link, ip);
  if (!replace && link.stack.neighbors.has(key)) throw new KernelRefusal("EEXIST");
  link.stack.neighbors.set(key, { link, ip, mac: mac.toLowerCase(), permanent });
}

export function deleteNeighbor(link: FakeLink, ip: Ip): void {
  if (!link.stack.neighbors.delete(neighborKey(link, ip))) throw new KernelRefusal("ENOENT");
}

function neighborKey(link: FakeLink, ip: Ip): string {
  return `${link.index} ${formatIp(ip)}`;
}

export function reportNeighbor({ link, ip, mac, permanent }: FakeNeighbor): Neighbor {
  return { dev: link.name, ip, mac, permanent };
}

/** `bridge fdb add` and `bridge fdb replace … self permanent`. A unicast address has one remote. */
export function addFdb(link: FakeLink, { mac, remote }: FdbEntry, replace: boolean): void {
  macBytes(mac);
  if (link.vxlan !== undefined) checkRemote(link.vxlan, mac, remote, replace);
  const key = fdbKey(link, mac, remote);
  if (!replace && link.stack.fdb.has(key)) throw new KernelRefusal("EEXIST");
  link.stack.fdb.set(key, { link, mac: mac.toLowerCase(), remote });
}

/** `bridge fdb append`. The all-zeros address can have many remotes. */
export function appendFdb(link: FakeLink, { mac, remote }: FdbEntry): void {
  if (link.vxlan !== undefined) checkRemote(link.vxlan, mac, remote, false);
  link.stack.fdb.set(fdbKey(link, mac, remote), { link, mac: mac.toLowerCase(), remote });
}

function checkRemote(vxlan: NonNullable<FakeLink["vxlan"]>, mac: Mac, remote: Ip, replace: boolean): void {
  if (remote.family !== (vxlan.local?.family ?? 4)) throw new KernelRefusal("EAFNOSUPPORT");
  const [first = 0] = macBytes(mac);
  if (replace && (mac === ZERO_MAC || (first & 1) !== 0)) {
    throw new KernelRefusal("EOPNOTSUPP", "Cannot replace non-unicast fdb entries");
  }
}

/** `bridge fdb delete`. Succeeds without effect if the entry has a different remote. */
export function deleteFdb(link: FakeLink, { mac, remote }: FdbEntry): void {
  const key = fdbKey(link, mac, remote);
  const entry = link.stack.fdb.get(key);
  if (entry === undefined) throw new KernelRefusal("ENOENT");
  if (link.vxlan !== undefined && remote.family !== (link.vxlan.local?.family ?? 4))
    throw new KernelRefusal("EAFNOSUPPORT");
  if (link.vxlan === undefined || equalIp(entry.remote, remote)) link.stack.fdb.delete(key);
}

function fdbKey(link: FakeLink, mac: Mac, remote: Ip): string {
  return `${link.index} ${mac === ZERO_MAC ? formatIp(remote) : mac.toLowerCase()}`;
}

/** Returns the FDB entries that have a remote. Only VXLAN links have them. */
export function fdbOf(link: FakeLink): FdbEntry[] {
  if (link.vxlan === undefined) return [];
  const own = [...link.stack.fdb.values()].filter((entry) => entry.link === link);
  return own.map(({ mac, remote }) => ({ dev: link.name, mac, remote }));
}
