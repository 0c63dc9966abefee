import { inhabitedNetns, netnsIdentity } from "../../host/process.ts";
import type { Kernel, Link, Netns } from "../../kernel/kernel.ts";
import { linkLeadsTo } from "../../kernel/link-netns.ts";
import { SocketDiag, type WaitingSocket } from "../../kernel/socket-diag.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";

/** A container on a bridge of this host, as its own network namespace shows it. */
export interface ContainerLook {
  /** Its id, by the link that our plugins made for it; the link's name where others made it. */
  readonly id: string;
  /** A process in it. */
  readonly pid: number;
  /** As a command takes it: {@link linkWord}. */
  readonly link: string;
  /** Of all its links but the loopback, with prefix length. */
  readonly addresses: readonly { readonly ip: string; readonly prefix: string; readonly dev: string }[];
  /** Where its programs listen. */
  readonly sockets: readonly WaitingSocket[];
}

/** Looks into every network namespace that has the other end of a port of these bridges, and a process; gives what is
 *  found step by step, since there may be many. */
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
  /** Of the bridges, by index. */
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

/** What `ip` knows a link by, fit for a command that people paste: who may name links in a container may call one
 *  `x;reboot`. Such a link goes by its number. */
export function linkWord({ name, index }: Pick<Link, "name" | "index">): string {
  return /^\w[\w.@-]*$/.test(name) ? name : `if${index}`;
}

/** Where programs of the calling thread's network namespace listen. */
export function waitingSockets(): WaitingSocket[] {
  const diag = SocketDiag.open();
  try {
    return diag.waiting();
  } finally {
    diag.close();
  }
}
