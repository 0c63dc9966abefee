import type { Cluster } from "../cluster/networks/cluster.ts";
import type { Kernel, Link, Operation } from "../kernel/kernel.ts";
import { networkPrefix, type Prefix } from "../lib/address.ts";
import type { Plan } from "./plan.ts";
import { OWNER_ALIAS, ROUTE_PROTOCOL } from "./table.ts";

/**
 * The name of a temporary bridge without ports, which discards overlay packets while the tunnel device is replaced. If
 * the agent crashes, the next pass removes it like any other obsolete bridge.
 */
const SINK = "vtep-swap";
/** Higher than the metric of any peer route. */
const SINK_METRIC = 0x7f_ff_ff_ff;

/**
 * Runs `apply`. If the plan replaces the tunnel device, overlay packets are silently dropped in the meantime, so that
 * TCP retransmits them. Without this guard, the packets would follow the default route or cause ICMP errors that abort
 * connections.
 */
export function guardTunnelSwap(
  kernel: Kernel,
  cluster: Cluster,
  claimed: readonly Prefix[],
  links: readonly Link[],
  plan: Plan,
  apply: () => void,
): void {
  const isTunnel = (dev: string) => links.some(({ name, kind }) => name === dev && kind === "vxlan");
  const isSwap =
    plan.links.some((step) => step.do === "link.add" && step.link.kind === "vxlan") &&
    plan.links.some((step) => step.do === "link.delete" && isTunnel(step.dev));
  const isGuarded = isSwap && !links.some(({ name }) => name === SINK);
  // The swap proceeds even if a step fails, such as an IPv6 route on a host without IPv6.
  if (isGuarded) kernel.attempt(planSink(cluster, claimed));
  try {
    apply();
  } finally {
    if (isGuarded) kernel.attempt([{ do: "link.delete", dev: SINK }]);
  }
}

/** Uses the prefixes of the unreachable routes, which would take precedence over wider ones. */
function planSink({ nodes: [node] }: Cluster, claimed: readonly Prefix[]): Operation[] {
  const ranges = [node?.vtep.ip, node?.vtep.ip6, ...claimed];
  const route = { dev: SINK, priority: SINK_METRIC, protocol: ROUTE_PROTOCOL };
  return [
    { do: "link.add", link: { kind: "bridge", name: SINK, alias: OWNER_ALIAS, up: true } },
    ...ranges.flatMap((range): Operation[] =>
      range ? [{ do: "route.add", route: { ...route, dst: networkPrefix(range) } }] : [],
    ),
  ];
}
