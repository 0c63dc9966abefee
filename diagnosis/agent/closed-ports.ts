import type { Config } from "../../agent/config/config.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatIp } from "../../lib/address.ts";
import type { ClosedPort } from "../observations.ts";
import type { ForeignRules } from "./foreign-rules.ts";
import { findDefaultRoute } from "./host.ts";

/** Lists the layer 7 load balancer's ports that a host firewall closes to all IPv4 clients on the public link. */
export function listClosedPorts(
  kernel: Kernel,
  rules: ForeignRules,
  config: Config,
  nodeAddress: string,
): ClosedPort[] {
  const link = config.l7 === "on" ? findPublicLink(kernel, nodeAddress) : undefined;
  if (link === undefined) return [];
  return [config.l7_http_port, config.l7_https_port].flatMap((port) => {
    const rule = port === 0 ? undefined : rules.portDropper(link, port);
    return rule === undefined ? [] : { rule, link, port };
  });
}

/** Returns the interface of the default route, or else that of the node's address. */
function findPublicLink(kernel: Kernel, nodeAddress: string): string | undefined {
  const route = findDefaultRoute(kernel);
  if (route !== undefined) return kernel.linkAt(route.link)?.name;
  return kernel.addresses().find(({ address }) => formatIp(address.ip) === nodeAddress)?.dev;
}
