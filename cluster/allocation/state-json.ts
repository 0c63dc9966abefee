import { formatIp, formatPrefix, halves, type Prefix } from "../../lib/address.ts";
import { type NodeSubnets, type Overlay, vtepName } from "../networks/cluster.ts";
import { bridgeName } from "../networks/subnet.ts";
import { buildAssignment } from "./assignment.ts";
import type { OverlayNetwork } from "./network.ts";
import { type PoolUsage, summarizeUsage } from "./pool.ts";
import type { Registry } from "./registry.ts";
import type { Assignment, OverlayStatus } from "./types.ts";

/** Returns a node's last reported status for an overlay, if any. */
export type StatusOf = (node: string, overlay: string) => OverlayStatus | undefined;

type Json = { readonly [key: string]: unknown };

/** The default VXLAN network identifier, which is also part of the device name. */
const DEFAULT_VNI = 1024;

/**
 * Builds the `GET /overlay-master/state` response in the DC/OS `State` format: alphabetical keys, no empty lists,
 * agents sorted by address and overlays by name. A denied overlay has `STATUS_FAILED` and the reason. The extra key
 * `exhausted` appears only if a pool is full or a request was denied.
 */
export function buildMasterState(registry: Registry, epoch: number, statusOf: StatusOf, vni = DEFAULT_VNI): Json {
  const { network, records, refusals } = registry;
  const agents = [...records.values()]
    .sort((a, b) => (a.address.value < b.address.value ? -1 : 1))
    .map((record) => {
      const assignment = buildAssignment(record.id, record, refusals.get(record.id) ?? [], network, epoch);
      return withoutEmpty({
        ip: formatIp(record.address),
        overlays: overlayEntries(assignment, network, statusOf, vni),
      });
    });
  return withoutEmpty({ agents, exhausted: describeExhaustion(registry), network: networkJson(network) });
}

/** Builds a follower's response, which contains only the configuration, as in DC/OS. */
export function buildFollowerState(network: OverlayNetwork): Json {
  return { network: networkJson(network) };
}

/**
 * Builds the `GET /overlay-agent/overlay` response. `attempts` counts attempts to apply the assignment to the kernel.
 */
export function buildAgentOverlay(
  assignment: Assignment,
  network: OverlayNetwork,
  ip: string,
  attempts: number,
  statusOf: StatusOf,
  vni = DEFAULT_VNI,
): Json {
  const overlays = overlayEntries(assignment, network, statusOf, vni);
  return withoutEmpty({ configuration_attempts: attempts, ip, overlays });
}

/** Returns each pool's size and usage, for metrics and status output. */
export function poolUsage(registry: Registry): PoolUsage[] {
  return [...registry.pools.values()].map(summarizeUsage);
}

/** Returns one message per exhausted pool and per denied request. */
function describeExhaustion(registry: Registry): string[] {
  const full = poolUsage(registry)
    .filter(({ size, used }) => used >= size)
    .map(({ key, space, size }) => {
      return `${key} ${space}: all ${size} entries are allocated; forget decommissioned nodes, or widen the range`;
    });
  const refused = [...registry.refusals].flatMap(([node, list]) =>
    list.map(({ key, overlay, reason, remedy }) => {
      const scope = overlay === undefined ? "any overlay" : `overlay ${overlay}`;
      return `node ${node} has no allocation in ${scope}: ${key}: ${reason}; ${remedy}`;
    }),
  );
  return [...full, ...refused];
}

function overlayEntries(assignment: Assignment, network: OverlayNetwork, statusOf: StatusOf, vni: number): Json[] {
  const { vtep, subnets, allocationRequest } = assignment;
  if (vtep === undefined) return [];
  return [...network.overlays]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .filter(({ name, enabled }) => enabled || subnets.has(name))
    .map((overlay) => {
      const held = subnets.get(overlay.name);
      return withoutEmpty({
        backend: { vxlan: vxlanJson(vtep, network, vni) },
        docker_bridge: held && allocationRequest.dockerBridge ? bridgeJson("d", overlay.name, held) : undefined,
        info: infoJson(overlay),
        mesos_bridge: held && allocationRequest.mesosBridge ? bridgeJson("m", overlay.name, held) : undefined,
        state: stateJson(assignment, overlay.name, statusOf),
        subnet: held?.v4 && formatPrefix(held.v4),
        subnet6: held?.v6 && formatPrefix(held.v6),
      });
    });
}

function vxlanJson({ ip, ip6, mac }: NonNullable<Assignment["vtep"]>, network: OverlayNetwork, vni: number): Json {
  return withoutEmpty({
    vni,
    vtep_ip: formatPrefix(ip),
    vtep_ip6: ip6 && formatPrefix(ip6),
    vtep_mac: mac,
    vtep_mtu: network.vtepMtu,
    vtep_name: vtepName(vni),
  });
}

/** As in DC/OS, Mesos uses the lower half of the subnet and Docker the upper half. */
function bridgeJson(kind: "m" | "d", overlay: string, { v4, v6 }: NodeSubnets): Json {
  const half = (subnet: Prefix | undefined) => subnet && formatPrefix(halves(subnet)[kind === "m" ? 0 : 1]);
  return withoutEmpty({ ip: half(v4), ip6: half(v6), name: bridgeName(kind, overlay) });
}

/** Returns undefined until the node has reported, as in DC/OS. */
function stateJson({ node, refused }: Assignment, overlay: string, statusOf: StatusOf): Json | undefined {
  const refusal = refused.find((each) => each.overlay === overlay);
  if (refusal !== undefined) {
    return { error: `${refusal.key}: ${refusal.reason}; ${refusal.remedy}`, status: "STATUS_FAILED" };
  }
  const reported = statusOf(node, overlay);
  return reported && withoutEmpty({ error: reported.error, status: reported.status });
}

function infoJson({ name, v4, v6, enabled }: Overlay): Json {
  return withoutEmpty({
    enabled,
    name,
    prefix: v4?.nodeLength,
    prefix6: v6?.nodeLength,
    subnet: v4 && formatPrefix(v4.subnet),
    subnet6: v6 && formatPrefix(v6.subnet),
  });
}

function networkJson({ overlays, macOui, vtepMtu, vtepSubnet, vtepSubnet6 }: OverlayNetwork): Json {
  return withoutEmpty({
    overlays: overlays.map(infoJson),
    vtep_mac_oui: `${macOui}:00:00:00`.toUpperCase(),
    vtep_mtu: vtepMtu,
    vtep_subnet: formatPrefix(vtepSubnet),
    vtep_subnet6: vtepSubnet6 && formatPrefix(vtepSubnet6),
  });
}

/** Protocol buffers in JSON leave out absent fields and empty lists. Callers write the keys in alphabetical order. */
function withoutEmpty(value: Json): Json {
  return Object.fromEntries(
    Object.entries(value).filter(([, each]) => each !== undefined && !(Array.isArray(each) && each.length === 0)),
  );
}
