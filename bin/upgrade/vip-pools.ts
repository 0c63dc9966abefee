import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import { createPoolCheck } from "../../l4lb/agent/pools/mismatches.ts";
import { listRoutedRanges, selectWithin } from "../../l4lb/fence.ts";
import { contains, FAMILIES, formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { truncateList } from "../../lib/log.ts";
import type { UpgradeCheck } from "./check.ts";

const MAX_LISTED_HOSTS = 20;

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

/**
 * Finds the hosts behind the default route that have exchanged packets with this node, and the nodes there. Those nodes
 * stay reachable, but a new node in their network could not join.
 */
export const fencedPoolCheck: UpgradeCheck = {
  name: "hosts inside the virtual IP pools",
  change: "required encryption discards packets to the pools, except along routes that are no wider than a pool",
  since: "0.5.0",
  stopsService: true,
  remedy: "add a permanent route to each host's network, or choose another l4lb_pool or l4lb_pool6",
  async find({ config, files, kernel, view }) {
    if (config.l4lb === "off" || readSavedEncryption(files, config.state_dir)?.mode !== "required") return [];
    const pools = vipRanges(parseVipSettings(config));
    const routed = selectWithin(pools, listRoutedRanges(kernel));
    const { vips, nodes } = await view();
    // IPVS answers with the virtual IP, which it assigns to a local link.
    const own = new Set([
      ...kernel.addresses().map(({ address }) => formatIp(address.ip)),
      ...[...vips.values()].map(({ body }) => body.address),
    ]);
    const isHidden = (ip: Ip): boolean =>
      pools.some((pool) => contains(pool, ip)) &&
      !routed.some((range) => contains(range, ip)) &&
      !own.has(formatIp(ip));
    const flows = FAMILIES.flatMap((family) => kernel.conntrack.list(family)).filter((flow) => !flow.isUnanswered);
    const hosts = [
      ...[...nodes.values()].flatMap(({ fact }) => fact.body.addresses.map((address) => parseIp(address))),
      ...flows.flatMap(({ source, replySource }) => [source, replySource]),
    ];
    return truncateList([...new Set(hosts.filter(isHidden).map(formatIp))], MAX_LISTED_HOSTS);
  },
};
