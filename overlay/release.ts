import type { Kernel, Operation } from "../kernel/kernel.ts";
import { AGENT_TABLE, MAIN_TABLE } from "./key.ts";
import { isOwnLink } from "./plan.ts";

/**
 * Returns a tunnel that the agent managed in the DC/OS mode to the DC/OS daemon, without interrupting traffic. Removes
 * the path MTUs, the loose reverse path filter and the ownership alias. All other objects are the ones that the daemon
 * creates. IP forwarding stays enabled, because the containers need it. Idempotent.
 */
export function releaseTunnel(kernel: Kernel): void {
  for (const { name: dev } of kernel.links().filter((link) => link.kind === "vxlan" && isOwnLink(link))) {
    const narrowed = [MAIN_TABLE, AGENT_TABLE]
      .flatMap((table) => kernel.routes({ table }))
      .filter((route) => route.dev === dev && route.mtu !== undefined);
    kernel.apply(narrowed.map(({ mtu: _, ...route }): Operation => ({ do: "route.replace", route })));
    const filter = kernel.sysctl("net/ipv4/conf/default/rp_filter");
    if (filter !== undefined) kernel.setSysctl(`net/ipv4/conf/${dev}/rp_filter`, filter);
    // The alias goes last, so that an interrupted call can be repeated.
    kernel.apply([{ do: "link.set", dev, set: { alias: "" } }]);
  }
}
