import * as v from "valibot";
import type { ChangeSource } from "../../cluster/change-support.ts";
import { listUsedRanges } from "../../cluster/networks/free-range.ts";
import { overlayMtu } from "../../cluster/networks/mtu.ts";
import { overlayScopeOf } from "../../cluster/networks/scope.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import { systemNetwork } from "../../dns/forward/network.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import { parseVipSettings, vipRanges } from "../../l4lb/settings.ts";
import { contains, formatIp, overlaps, type Prefix } from "../../lib/address.ts";
import { type Config, isKey, type Key, SCHEMA } from "../config/config.ts";
import { findDcosModeConflict } from "../config/dcos-mode.ts";
import { needsRestart } from "../config/reload.ts";
import { isSetLocally, settingScope } from "../config/scope.ts";
import type { FeatureContext } from "../feature.ts";
import { listBoundSockets } from "../host/socket-table.ts";
import { findUpstreamProblem } from "./upstream-check.ts";

const checkRequest = v.object({ key: v.string(), value: v.union([v.string(), v.number()]) });
const checkResponse = v.object({
  effect: v.picklist(["live", "restart", "overridden"]),
  problem: v.optional(v.pipe(v.string(), v.maxLength(1000))),
});

/** Reports how a proposed cluster-wide value would affect a node. */
export const CHECK_SETTING = defineMethod({
  name: "settings.check",
  request: checkRequest,
  response: checkResponse,
  timeoutMs: 5000,
});

type HostContext = Pick<FeatureContext, "settings" | "kernel" | "files" | "clock"> & { readonly source: ChangeSource };

export async function checkOnHost(
  context: HostContext,
  { key, value }: v.InferOutput<typeof checkRequest>,
): Promise<v.InferOutput<typeof checkResponse>> {
  const { config, local } = context.settings;
  if (!isKey(key) || settingScope(key) === "node" || SCHEMA[key].accept(value) === undefined) {
    return { effect: "overridden", problem: "the node's release does not support the value" };
  }
  if (settingScope(key) === "cluster-default" && isSetLocally(local, key)) return { effect: "overridden" };
  if (config[key] === value) return { effect: "live" };
  const next = { ...config, [key]: value };
  return {
    effect: needsRestart(key, config, next) ? "restart" : "live",
    problem: await findProblem(context, key, next),
  };
}

/** Returns the ranges of the virtual IP pool that `key` configures, or an empty list if `key` is not a pool setting. */
export function listPoolRanges(key: Key, config: Config): Prefix[] {
  if (key !== "l4lb_pool" && key !== "l4lb_pool6") return [];
  return vipRanges(parseVipSettings(config)).filter(({ ip }) => ip.family === (key === "l4lb_pool" ? 4 : 6));
}

async function findProblem(context: HostContext, key: Key, next: Config): Promise<string | undefined> {
  const unsupported = findMigrationProblem(key, next);
  if (unsupported !== undefined) return unsupported;
  if (key === "dns_upstreams" || key === "dns_forward_zones") {
    return findUpstreamProblem({ network: systemNetwork, clock: context.clock }, context.settings.config, next);
  }
  if (key === "vxlan_port") return findPortProblem(context, next.vxlan_port);
  if (key === "overlay_mtu") return findMtuProblem(context, next.overlay_mtu);
  const ranges = listPoolRanges(key, next);
  if (ranges[0] === undefined) return undefined;
  const dns = parseDnsSettings(next).addresses.find((ip) => ranges.some((range) => contains(range, ip)));
  if (dns !== undefined) return `the virtual IP pool contains the DNS address ${formatIp(dns)}`;
  const current = listPoolRanges(key, context.settings.config);
  const conflict = listUsedRanges(context.kernel, ranges[0].ip.family).find(({ prefix }) => {
    // Ignore routes within the current pool, because they can be the routes of the virtual IPs themselves.
    const isVip = current.some((range) => overlaps(range, prefix) && prefix.length >= range.length);
    return !isVip && ranges.some((range) => overlaps(range, prefix));
  });
  return conflict && `the virtual IP pool overlaps ${conflict.by}`;
}

function findMigrationProblem(key: Key, next: Config): string | undefined {
  const { isTunnelOnly, isShared } = overlayScopeOf(next);
  if (isTunnelOnly && key === "overlay_mtu") return "Mesos sets the containers' MTU in the DC/OS mode";
  if (key !== "vxlan_vni" && key !== "vxlan_port") return undefined;
  const conflict = findDcosModeConflict(key, next[key]);
  if (conflict === undefined) return undefined;
  if (isTunnelOnly) return `${key} ${conflict.problem}`;
  return isShared
    ? `the DC/OS daemon needs ${key} ${conflict.replacement} until \`dcos-net migrate finish\``
    : undefined;
}

function findPortProblem({ files }: HostContext, port: number): string | undefined {
  return listBoundSockets(files, "udp").some((row) => row.port === port) ? `UDP port ${port} is in use` : undefined;
}

function findMtuProblem({ kernel, source }: HostContext, mtu: number): string | undefined {
  const own = kernel.addresses().find(({ address }) => formatIp(address.ip) === source.self.addresses[0]);
  const link = kernel.links().find(({ name }) => name === own?.dev);
  if (own === undefined || link === undefined) return undefined;
  const limit = overlayMtu({ override: undefined, link: link.mtu, path: undefined, underlay: own.address.ip.family });
  return mtu > limit.mtu ? `the overlay MTU on ${link.name} is at most ${limit.reason}` : undefined;
}
