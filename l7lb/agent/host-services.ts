import type { HostService } from "../../firewall/host/opening.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import type { L7State } from "../report.ts";

/** Lists the ports of the load balancers. Returns undefined until all of them have a configuration. */
export function listBalancerPorts(l7: L7State): HostService[] | undefined {
  const balancers = [...l7.pools()].map(({ balancer }) => balancer());
  if (balancers.includes(undefined)) return undefined;
  return balancers
    .flatMap((balancer) => balancer?.pool().frontends ?? [])
    .map(({ address, port }) => {
      const ip = tryParseIp(address);
      return { ...(ip !== undefined && ip.value !== 0n && { address: formatIp(ip) }), protocol: "tcp", port };
    });
}
