import { UNRECORDED } from "../../../firewall/forwarding/transit-filter.ts";
import { classifyLinks, type TransitLinks } from "../../../firewall/forwarding/transit-table.ts";
import type { Flow } from "../../../kernel/conntrack/conntrack.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { contains, equalIp, FAMILIES, type Family, type Ip } from "../../../lib/address.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";

/** Stands for this host's own addresses. */
export const LOCAL = "lo";
const PROTOCOL_NAMES: Readonly<Record<number, string>> = { 1: "icmp", 6: "tcp", 17: "udp", 58: "icmp", 132: "sctp" };

/** A connection that has worked recently, and whose destination is not translated. */
export interface HostFlow extends Pick<Flow, "source" | "destination" | "destinationPort"> {
  readonly family: Family;
  readonly protocol: string;
  /** The links that lead to the source and to the destination. */
  readonly from: string | undefined;
  readonly to: string | undefined;
}

export interface HostTraffic {
  readonly flows: readonly HostFlow[];
  readonly links: Readonly<Record<Family, TransitLinks>>;
}

/** Reads the connection tracking table, which keeps a closed connection for about two minutes. */
export const readHostTraffic = memoWeak((kernel: Kernel): HostTraffic => {
  const addresses = kernel.addresses();
  const routes = kernel.routes().sort((a, b) => b.dst.length - a.dst.length);
  const links = new Map<string, string | undefined>();
  const findLink = (ip: Ip): string | undefined =>
    links.getOrInsertComputed(`${ip.family} ${ip.value}`, () => {
      const isLocal = ({ dev, address }: (typeof addresses)[number]) =>
        dev === LOCAL ? contains(address, ip) : equalIp(address.ip, ip);
      return addresses.some(isLocal) ? LOCAL : routes.find(({ dst }) => contains(dst, ip))?.dev;
    });
  const flows = FAMILIES.flatMap((family) =>
    kernel.conntrack.list(family).flatMap((flow): HostFlow[] => {
      const { source, destination, destinationPort } = flow;
      if (flow.isUnanswered || !equalIp(destination, flow.replySource)) return [];
      const protocol = PROTOCOL_NAMES[flow.protocol] ?? String(flow.protocol);
      const [from, to] = [source, destination].map(findLink);
      return [{ family, protocol, source, destination, destinationPort, from, to }];
    }),
  );
  return { flows, links: { 4: classifyLinks(kernel, 4, UNRECORDED), 6: classifyLinks(kernel, 6, UNRECORDED) } };
});
