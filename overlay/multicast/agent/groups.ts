import type { Kernel, Link } from "../../../kernel/kernel.ts";
import { inNamespace } from "../../../kernel/netns/in-namespace.ts";
import { contains, formatIp, type Ip, ipFromBytes, parsePrefix } from "../../../lib/address.ts";
import { readText } from "../../../lib/storage/text-file.ts";

/** The groups that the kernel joins without a program's request, and those that never leave an interface. */
const AUTOMATIC_GROUPS = [
  "224.0.0.1/32",
  "ff01::/16",
  "ff02::1/128",
  "ff02::2/128",
  "ff02::1:ff00:0/104",
  "ff05::2/128",
].map(parsePrefix);

export interface Membership {
  readonly dev: string;
  readonly group: Ip;
}

export interface JoinedGroups {
  /** The addresses of the container's interface. */
  readonly addresses: readonly string[];
  readonly groups: readonly string[];
}

/** Reads the groups of the container behind a bridge port. Returns undefined if its namespace is gone. */
export function readJoinedGroups(kernel: Kernel, port: Link, netns: string): JoinedGroups | undefined {
  return inNamespace(kernel, netns, (inner) => {
    const dev = inner.linkAt(port.peer ?? 0)?.name;
    if (dev === undefined) return undefined;
    // A kernel without IPv6 has no second file.
    const read = (file: string): string => inner.enter(() => readText(`/proc/thread-self/net/${file}`) ?? "");
    const memberships = parseMemberships(read("igmp"), read("igmp6")).filter((membership) => membership.dev === dev);
    return {
      addresses: inner.addresses(dev).map(({ address }) => formatIp(address.ip)),
      groups: memberships.map(({ group }) => formatIp(group)),
    };
  });
}

/** Parses /proc/net/igmp and /proc/net/igmp6, and omits the automatic groups. */
export function parseMemberships(igmp: string, igmp6: string): Membership[] {
  const memberships: Membership[] = [];
  let dev = "";
  for (const line of igmp.split("\n")) {
    dev = /^\d+\t([^\s:]+)\s*:/.exec(line)?.[1] ?? dev;
    const digits = /^\t+([0-9A-F]{8}) /.exec(line)?.[1];
    // The kernel prints the address as a number in the host's byte order, which is little-endian on both platforms.
    if (digits !== undefined) memberships.push({ dev, group: ipFromBytes(Uint8Array.fromHex(digits).reverse()) });
  }
  for (const [, name = "", digits = ""] of igmp6.matchAll(/^\d+ +(\S+) +([0-9a-f]{32}) /gm))
    memberships.push({ dev: name, group: ipFromBytes(Uint8Array.fromHex(digits)) });
  return memberships.filter(({ group }) => !AUTOMATIC_GROUPS.some((prefix) => contains(prefix, group)));
}
