import type { Kernel, Operation, Rule } from "../kernel/kernel.ts";
import { ruleKey } from "../kernel/object-keys.ts";
import { AGENT_TABLE, MAIN_TABLE, RULE_PRIORITIES } from "../kernel/packet-path/identifiers.ts";
import { listUnreachableRoutes } from "./observe.ts";
import { isOwnLink } from "./plan.ts";
import { KERNEL_PROTOCOL } from "./table.ts";

/**
 * Returns a tunnel that the agent managed in the DC/OS mode to the DC/OS daemon, without interrupting traffic. Removes
 * the path MTUs, the loose reverse path filter and the ownership alias. All other objects are the ones that the daemon
 * creates. IP forwarding stays enabled, because the containers need it. Idempotent.
 */
export function releaseTunnel(kernel: Kernel): void {
  for (const dev of listOwnTunnels(kernel)) {
    resetTunnel(kernel, dev);
    // The alias goes last, so that an interrupted call can be repeated.
    kernel.apply([{ do: "link.set", dev, set: { alias: "" } }]);
  }
}

/**
 * Gives a tunnel that the agent managed in the full mode the DC/OS daemon's MTU, routing rules and reverse path filter,
 * without interrupting traffic. If `mtu` is undefined, the MTU stays. The ownership alias always stays. Idempotent.
 */
export function restoreTunnel(kernel: Kernel, mtu: number | undefined): void {
  for (const dev of listOwnTunnels(kernel)) {
    resetTunnel(kernel, dev);
    if (mtu !== undefined) kernel.apply([{ do: "link.set", dev, set: { mtu } }]);
  }
  const hasIpv6 = kernel.sysctl("net/ipv6/conf/all/forwarding") !== undefined;
  for (const rule of [...kernel.rules(4), ...(hasIpv6 ? kernel.rules(6) : [])].filter(isOwnRule)) {
    // DC/OS has only IPv4 rules. Adding the replacement first keeps the containers' traffic in the tunnel.
    if (rule.family === 4) addDcosRule(kernel, rule);
    kernel.apply([{ do: "rule.delete", rule }]);
  }
}

function listOwnTunnels(kernel: Kernel): string[] {
  return kernel.links().flatMap((link) => (link.kind === "vxlan" && isOwnLink(link) ? link.name : []));
}

function resetTunnel(kernel: Kernel, dev: string): void {
  const narrowed = [MAIN_TABLE, AGENT_TABLE]
    .flatMap((table) => kernel.routes({ table }))
    .filter((route) => route.dev === dev && route.mtu !== undefined);
  kernel.apply(narrowed.map(({ mtu: _, ...route }): Operation => ({ do: "route.replace", route })));
  kernel.apply(listUnreachableRoutes(kernel).map((route): Operation => ({ do: "route.delete", route })));
  const filter = kernel.sysctl("net/ipv4/conf/default/rp_filter");
  if (filter !== undefined) kernel.setSysctl(`net/ipv4/conf/${dev}/rp_filter`, filter);
}

function isOwnRule({ table, priority }: Rule): boolean {
  return table === AGENT_TABLE && priority === RULE_PRIORITIES.overlay;
}

/** Adds a copy of the rule at the priority that the kernel would choose if the agent's rules did not exist. */
function addDcosRule(kernel: Kernel, rule: Rule): void {
  const others = kernel.rules(4).filter((each) => !isOwnRule(each));
  if (others.some((each) => ruleKey(each) === ruleKey(rule))) return;
  const next = Math.min(RULE_PRIORITIES.main, ...others.flatMap(({ priority }) => priority || [])) - 1;
  // The copy must not look like one of the agent's rules.
  const priority = next === RULE_PRIORITIES.overlay ? next - 1 : next;
  kernel.apply([{ do: "rule.add", rule: { ...rule, priority, protocol: KERNEL_PROTOCOL } }]);
}
