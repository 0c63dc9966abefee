import type { NodeView } from "../../facts/view.ts";
import { inferMesosDns } from "../../history/previous-release/peers.ts";
import { parseIp } from "../../lib/address.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import type { Endpoint } from "../endpoint.ts";
import { DEFAULT_POLICY } from "../forward/policy.ts";
import type { ForwardZone } from "../forward/route.ts";
import { MESOS_DNS_PORT, MESOS_ZONE } from "../mesos/zone.ts";

const MAX_MASTERS = 8;
/** `leader.mesos` must change within 5 s of an election, and the masters need a part of that time. */
const MAX_TTL_SECONDS = 2;

export function servesMesosDns({ fact }: NodeView): boolean {
  return fact.body.mesosDns ?? inferMesosDns(fact.body);
}

/**
 * Returns the zone that forwards `.mesos` names to these addresses. `nodes` has the nodes that own them. A master that
 * does not announce Mesos-DNS may run it as a separate program.
 */
export function buildMesosForwardZone(addresses: readonly string[], nodes: readonly NodeView[]): ForwardZone {
  // The DNS process of a node without an agent keeps answering, with an outdated leader and outdated tasks.
  const outdated = nodes.flatMap(({ fact, liveness }) => (liveness === "alive" ? [] : fact.body.addresses));
  const current = addresses.filter((address) => !outdated.includes(address));
  const selected = (current.length > 0 ? current : addresses).slice(0, MAX_MASTERS);
  const announced = nodes.filter(servesMesosDns).flatMap(({ fact }) => fact.body.addresses);
  return {
    zone: MESOS_ZONE,
    upstreams: selected.map(toEndpoint),
    unannounced: selected
      .filter((address) => !announced.includes(address))
      .map(toEndpoint)
      .map(formatEndpoint),
    assumed: true,
    // A master that was cut off denies the names of newer tasks until it has caught up.
    policy: { ...DEFAULT_POLICY, rotates: true, mergesNames: true },
    maxTtlSeconds: MAX_TTL_SECONDS,
  };
}

function toEndpoint(address: string): Endpoint {
  return { ip: parseIp(address), port: MESOS_DNS_PORT };
}
