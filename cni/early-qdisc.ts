import type { Kernel } from "../kernel/kernel.ts";
import { addEarlyQdisc } from "../kernel/links/early-qdisc.ts";
import { asInteger, type ConfigObject, child, optional } from "../lib/formats/go-json.ts";

/**
 * Gives a host-side veth the flow cache's qdisc, unless the container has an egress limit. A chained `bandwidth` plugin
 * receives the same limit, and enforces it with an `ingress` qdisc, which cannot coexist with clsact.
 */
export function prepareForFlowCache(kernel: Kernel, dev: string, config: ConfigObject): void {
  const bandwidth = child(child(config, "runtimeConfig"), "bandwidth");
  if (!optional(bandwidth, "egressRate", asInteger(0, Number.MAX_SAFE_INTEGER))) addEarlyQdisc(kernel, dev);
}
