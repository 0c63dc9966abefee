import { tryParseUpstream } from "../../../dns/endpoint.ts";
import type { DnsReport } from "../../../dns/report.ts";
import type { NodeReserved } from "../../../facts/kinds/node.ts";
import { LIMIT } from "../../../facts/limit.ts";
import type { LinkAddress, Route } from "../../../kernel/kernel.ts";
import { isUsableAddress } from "../../../l4lb/label.ts";
import type { ReservedRange } from "../../../l4lb/reserved.ts";
import { contains, formatIp, formatPrefix } from "../../../lib/address.ts";
import { VIP_DEVICE } from "../../../lib/dcos/names.ts";
import { ROUTE_PROTOCOL } from "../../../overlay/table.ts";

export interface HostAddresses {
  readonly addresses: readonly LinkAddress[];
  /** The addresses at which the other nodes reach this node. */
  readonly advertised: readonly string[];
  readonly overlayRanges: readonly ReservedRange[];
  readonly localSubnets?: readonly string[];
  readonly dns: Pick<DnsReport, "listening" | "waiting" | "forwarding"> | undefined;
}

/** Selects the addresses that other nodes cannot derive from the overlay configuration. */
export function selectReserved(host: HostAddresses): NodeReserved {
  const { addresses, advertised, overlayRanges, localSubnets = [], dns } = host;
  const listen = listEndpointAddresses([...(dns?.listening ?? []), ...(dns?.waiting ?? [])]);
  const isInOverlay = ({ address }: LinkAddress) => overlayRanges.some(({ prefix }) => contains(prefix, address.ip));
  const own = addresses.filter((each) => each.dev !== VIP_DEVICE && isUsableAddress(each.address.ip));
  const uplinks = new Set(own.filter(({ address }) => advertised.includes(formatIp(address.ip))).map(({ dev }) => dev));
  const format = (isUplink: boolean): string[] =>
    own
      .filter((each) => uplinks.has(each.dev) === isUplink && !isInOverlay(each))
      .map(({ address }) => formatPrefix(address))
      .sort();
  const overlayAddresses = new Set(own.filter(isInOverlay).map(({ address }) => formatIp(address.ip)));
  return {
    // The uplink comes first, so that the limit can only cut local bridges.
    interfaces: [...new Set([...format(true), ...format(false)])].slice(0, LIMIT.interfaceAddresses),
    ...(localSubnets.length > 0 && { localSubnets: localSubnets.slice(0, LIMIT.interfaceAddresses) }),
    dns: listen.filter((address) => !overlayAddresses.has(address)).slice(0, LIMIT.addresses),
    upstreams: listUpstreamAddresses(dns),
  };
}

/** Lists the next hops outside the cluster, starting with the default gateways. */
export function listGateways(routes: readonly Route[], overlayRanges: readonly ReservedRange[]): string[] {
  const gateways = routes
    .filter(({ protocol, gateway }) => gateway !== undefined && protocol !== ROUTE_PROTOCOL)
    .sort((a, b) => a.dst.length - b.dst.length)
    .flatMap(({ gateway }) => gateway ?? [])
    .filter((ip) => isUsableAddress(ip) && !overlayRanges.some(({ prefix }) => contains(prefix, ip)));
  return [...new Set(gateways.map(formatIp))].slice(0, LIMIT.addresses);
}

function listUpstreamAddresses(dns: HostAddresses["dns"]): string[] {
  const upstreams =
    dns?.forwarding.zones.flatMap((zone) =>
      zone.upstreams.flatMap(({ upstream, forwardsTo }) => forwardsTo ?? upstream),
    ) ?? [];
  return listEndpointAddresses(upstreams).slice(0, LIMIT.addresses);
}

function listEndpointAddresses(endpoints: readonly string[]): string[] {
  const addresses = endpoints.flatMap((text) => tryParseUpstream(text)?.ip ?? []).filter(isUsableAddress);
  return [...new Set(addresses.map(formatIp))].sort();
}
