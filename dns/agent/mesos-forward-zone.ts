import { MESOS_DNS_FEATURE } from "../../cluster/membership/node-features.ts";
import type { NodeView } from "../../facts/view.ts";
import { parseIp } from "../../lib/address.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import type { Endpoint } from "../endpoint.ts";
import { DEFAULT_POLICY } from "../forward/policy.ts";
import type { ForwardZone } from "../forward/route.ts";
import { MESOS_DNS_PORT, MESOS_ZONE } from "../mesos/zone.ts";

const MAX_MASTERS = 8;
/** The Mesos-DNS default of 60 s is too long after a leader change. */
const MAX_TTL_SECONDS = 5;

/**
 * Returns the zone that forwards `.mesos` names to these addresses. It includes masters that do not announce Mesos-DNS,
 * because they may run it as a separate program, or run an older release.
 */
export function buildMesosForwardZone(addresses: readonly string[], masters: readonly NodeView[]): ForwardZone {
  // The DNS process of a master without an agent keeps answering, with an outdated leader and outdated tasks.
  const outdated = masters.flatMap(({ fact, liveness }) => (liveness === "alive" ? [] : fact.body.addresses));
  const current = addresses.filter((address) => !outdated.includes(address));
  const selected = (current.length > 0 ? current : addresses).slice(0, MAX_MASTERS);
  const announced = masters.flatMap(({ fact: { body } }) =>
    body.features?.includes(MESOS_DNS_FEATURE) ? body.addresses : [],
  );
  return {
    zone: MESOS_ZONE,
    upstreams: selected.map(toEndpoint),
    unannounced: selected
      .filter((address) => !announced.includes(address))
      .map(toEndpoint)
      .map(formatEndpoint),
    assumed: true,
    policy: { ...DEFAULT_POLICY, rotates: true },
    maxTtlSeconds: MAX_TTL_SECONDS,
  };
}

function toEndpoint(address: string): Endpoint {
  return { ip: parseIp(address), port: MESOS_DNS_PORT };
}
