import type { Endpoint } from "./endpoint.ts";
import { selectUpstreams } from "./resolv-conf.ts";
import { ResolvConfFile } from "./resolv-conf-file.ts";
import type { DnsSettings } from "./settings.ts";

const DNS_PORT = 53;

/** Returns the name servers that the host used before dcos-net. `found` lists further listen addresses. */
export function readOriginalServers(
  { addresses, listen, resolvConf }: DnsSettings,
  found: readonly Endpoint[],
): Endpoint[] {
  const own = [...addresses, ...[...listen, ...found].map(({ ip }) => ip)];
  return selectUpstreams(new ResolvConfFile(resolvConf).before(), own).map((ip) => ({ ip, port: DNS_PORT }));
}

/** Returns the upstreams that an agent with these settings would use, except Mesos-DNS. */
export function listConfiguredUpstreams(settings: DnsSettings): Endpoint[] {
  const defaults = settings.upstreams ?? readOriginalServers(settings, []);
  return [...defaults, ...settings.forwardZones.flatMap(({ upstreams }) => upstreams)];
}
