import type { Config } from "../../agent/config/config.ts";
import { EXTERNAL_IPV4 } from "../../diagnosis/agent/containers.ts";
import { ForeignRules } from "../../diagnosis/agent/foreign-rules.ts";
import { describeRule } from "../../diagnosis/evidence/rules.ts";
import { suggestException } from "../../diagnosis/rules/firewall.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import type { PoolProblem } from "../../l7lb/report.ts";
import { formatIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";

/**
 * Lists the load balancer's ports that a host firewall closes to all IPv4 clients. The results are notes, because the
 * clients may arrive on another interface, or need only one of the ports.
 */
export function checkFirewall(kernel: Kernel, config: Config, nodeAddress: string): PoolProblem[] {
  try {
    return listClosedPorts(kernel, config, nodeAddress);
  } catch (error) {
    // A dry run needs no root, and so may be unable to read the rules.
    const problem = `the rules could not be checked: ${messageOf(error)}`;
    return [{ object: "firewall", problem, remedy: "make sure that the load balancer's ports are open", isNote: true }];
  }
}

function listClosedPorts(kernel: Kernel, config: Config, nodeAddress: string): PoolProblem[] {
  const link = findPublicLink(kernel, nodeAddress);
  if (link === undefined) return [];
  const rules = new ForeignRules(kernel);
  return [config.l7_http_port, config.l7_https_port].flatMap((port) => {
    const rule = port === 0 ? undefined : rules.portDropper(link, port);
    if (rule === undefined) return [];
    return {
      object: "firewall",
      problem: `${describeRule(rule)} drops connections to port ${port} on ${link}`,
      remedy: suggestException(rule, false, { type: "port", protocols: ["tcp"], port }),
      isNote: true,
    };
  });
}

/** Returns the interface of the default route, or else that of the node's address. */
function findPublicLink(kernel: Kernel, nodeAddress: string): string | undefined {
  const [route] = kernel.enter(() => lookUpRoutes([{ to: EXTERNAL_IPV4 }]));
  if (route !== undefined) return kernel.linkAt(route.link)?.name;
  return kernel.addresses().find(({ address }) => formatIp(address.ip) === nodeAddress)?.dev;
}
