import { inhabitedNetns, netnsIdentity } from "../../host/process.ts";
import type { Kernel, Link, Netns } from "../../kernel/kernel.ts";
import { linkLeadsTo } from "../../kernel/link-netns.ts";
import { SocketDiag, type WaitingSocket } from "../../kernel/socket-diag.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";

/** A container on a local bridge, as seen from inside its network namespace. */
export interface ContainerLook {
  /** Container ID from the link alias, or the link name if another program created the link. */
  readonly id: string;
  /** PID of any process in the container. */
  readonly pid: number;
  /** Shell-safe interface name; see {@link shellSafeLinkName}. */
  readonly link: string;
  /** Global addresses of all interfaces. */
  readonly addresses: readonly { readonly ip: string; readonly prefix: string; readonly dev: string }[];
  /** Listening sockets. */
  readonly sockets: readonly WaitingSocket[];
}

/**
 * Inspects each network namespace that has a process and is attached to one of the bridges. Yields after each namespace
 * so that the caller can keep the event loop responsive.
 */
export function* containersOn(kernel: Kernel, bridges: readonly string[]): Generator<readonly ContainerLook[]> {
  const links = kernel.links();
  const masters = new Set(links.filter(({ name }) => bridges.includes(name)).map(({ index }) => index));
  const ports = new Map(
    links.filter(({ master }) => master !== undefined && masters.has(master)).map((port) => [port.index, port]),
  );
  if (ports.size === 0) return;
  const own = netnsIdentity("/proc/self/ns/net");
  const home = kernel.netns();
  try {
    for (const { identity, path, pid } of inhabitedNetns()) {
      if (identity !== own) yield lookInto(kernel, home, { path, pid, ports });
    }
  } finally {
    home.close();
  }
}

interface Place {
  readonly path: string;
  readonly pid: number;
  /** Bridge ports by interface index. */
  readonly ports: ReadonlyMap<number, Link>;
}

function lookInto(kernel: Kernel, home: Netns, { path, pid, ports }: Place): ContainerLook[] {
  const netns = kernel.openNetns(path);
  if (netns === undefined) return [];
  const inside = kernel.within(netns);
  try {
    const links = inside.links();
    const own = links.find(({ index, peer }) => peer !== undefined && ports.get(peer)?.peer === index);
    const port = own?.peer === undefined ? undefined : ports.get(own.peer);
    if (own === undefined || port === undefined || !inside.enter(() => linkLeadsTo(own.index, home))) return [];
    const addresses = inside.addresses().filter(({ scope }) => scope === "global");
    const words = new Map(links.map((link) => [link.name, linkWord(link)]));
    return [
      {
        id: port.alias?.split(" ")[2] ?? port.name,
        pid,
        link: linkWord(own),
        addresses: addresses.map(({ address, dev }) => {
          return { ip: formatIp(address.ip), prefix: formatPrefix(address), dev: words.get(dev) ?? "" };
        }),
        sockets: inside.enter(waitingSockets),
      },
    ];
  } finally {
    inside.close();
    netns.close();
  }
}

/**
 * Returns a link name that is safe to paste into an `ip` command. A container can choose a name such as `x;reboot`, so
 * unusual names are replaced with the interface index.
 */
export function linkWord({ name, index }: Pick<Link, "name" | "index">): string {
  return /^\w[\w.@-]*$/.test(name) ? name : `if${index}`;
}

/** Lists the listening sockets in the calling thread's network namespace. */
export function waitingSockets(): WaitingSocket[] {
  const diag = SocketDiag.open();
  try {
    return diag.waiting();
  } finally {
    diag.close();
  }
}
