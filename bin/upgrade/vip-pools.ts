import { createPoolCheck } from "../../l4lb/agent/pools/mismatches.ts";
import type { UpgradeCheck } from "./check.ts";

/** Nodes of 0.1.0 do not publish their pools, but their address claims reveal a difference. */
export const vipPoolCheck: UpgradeCheck = {
  name: "virtual IP pools",
  change: "all nodes use the leader's l4lb_pool and l4lb_pool6",
  since: "0.3.0",
  stopsService: true,
  remedy: "set the same l4lb_pool and l4lb_pool6 on all nodes, including the masters, and restart their agents",
  async find({ config, view }) {
    // A node without a load balancer uses no pool, but a master shares its pools when it leads.
    if (config.l4lb === "off" && config.role !== "master") return [];
    const { vips, nodes } = await view();
    const { isOutside } = createPoolCheck(config.l4lb_pool, config.l4lb_pool6);
    return [...vips.values()].filter(isOutside).flatMap(({ owner, body: { name, address } }) => {
      const node = nodes.get(owner);
      if (node?.liveness !== "alive") return [];
      const key = address.includes(":") ? "l4lb_pool6" : "l4lb_pool";
      return `${name} has ${address} on ${node.fact.body.name}, but this node's ${key} is ${config[key] || "empty"}`;
    });
  },
};
