import type { Query } from "../message.ts";
import { parseName } from "../name.ts";
import { addressData, type DnsRecord } from "../record.ts";
import type { Zone } from "../zone.ts";
import type { MesosDnsConfig } from "./config.ts";
import type { MesosRecord } from "./records.ts";

/** The Mesos-DNS port on DC/OS (gen/dcos-config.yaml). */
export const MESOS_DNS_PORT = 61_053;
/** The zone that all nodes forward to that port on the masters. */
export const MESOS_ZONE = "mesos";
/** TTL cap for the leader's address records, in seconds. */
const LEADER_TTL = 5;

/** Builds the Mesos-DNS zone. As in Mesos-DNS, negative responses use the record TTL and SOAMinttl is ignored. */
export function buildMesosZone(config: MesosDnsConfig, serial: number): Zone {
  const mname = config.SOAMname.slice(0, -1);
  return {
    name: config.Domain,
    soa: {
      type: "SOA",
      mname,
      rname: config.SOARname.slice(0, -1),
      serial,
      refresh: config.SOARefresh,
      retry: config.SOARetry,
      expire: config.SOAExpire,
      minimum: config.TTL,
    },
    soaTtl: config.TTL,
    servers: [mname],
    serverTtl: config.TTL,
  };
}

/** Converts a record to its served, lowercase form. Returns undefined if a name is invalid. */
export function toServedRecord({ name, rtype, host }: MesosRecord, config: MesosDnsConfig): DnsRecord | undefined {
  const owner = toServedName(name);
  if (owner === undefined) return undefined;
  const ttl = owner === `leader.${config.Domain}` ? Math.min(config.TTL, LEADER_TTL) : config.TTL;
  if (rtype !== "SRV") return { name: owner, ttl, data: addressData(host) };
  const colon = host.lastIndexOf(":");
  const target = toServedName(host.slice(0, colon));
  if (target === undefined) return undefined;
  const [weight, port] = [config.SRVRecordDefaultWeight, Number(host.slice(colon + 1))];
  return { name: owner, ttl: config.TTL, data: { type: "SRV", priority: 0, weight, port, target } };
}

/** Rejects names with spaces, backslashes or non-ASCII characters, which cannot be queried as written. */
function toServedName(name: string): string | undefined {
  return /^[\x21-\x5b\x5d-\x7e]+$/.test(name) ? parseName(name) : undefined;
}

/** Rewrites `nginx.*.marathon.mesos` to `nginx.marathon.mesos`. */
export function withoutWildcards(query: Query): Query {
  return query.name.includes(".*") ? { ...query, name: query.name.replaceAll(".*", "") } : query;
}
