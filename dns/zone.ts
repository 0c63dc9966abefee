import type { Name } from "./name.ts";
import type { DnsRecord, SoaData } from "./record.ts";

/** A zone for which this server is authoritative. */
export interface Zone {
  readonly name: Name;
  readonly soa: SoaData;
  /** TTL of the SOA record at the apex, seconds. */
  readonly soaTtl: number;
  /** Name servers named at the apex. */
  readonly servers: readonly Name[];
  /** TTL of the NS records, seconds. */
  readonly serverTtl: number;
  /** If set, statistics count this zone under this name, together with other small zones. */
  readonly countedAs?: Name;
}

/** Creates a zone with the DC/OS values: a constant serial of 1 and a one-second negative TTL. */
export function createDcosZone(name: Name): Zone {
  const soa: SoaData = {
    type: "SOA",
    mname: "ns.spartan",
    rname: "support.mesosphere.com",
    serial: 1,
    refresh: 60,
    retry: 180,
    expire: 86_400,
    minimum: 1,
  };
  return { name, soa, soaTtl: 5, servers: ["ns.spartan"], serverTtl: 3600 };
}

/** Records at the apex of a zone. */
export function buildApexRecords({ name, soa, soaTtl, servers, serverTtl }: Zone): DnsRecord[] {
  return [
    { name, ttl: soaTtl, data: soa },
    ...servers.map((target): DnsRecord => ({ name, ttl: serverTtl, data: { type: "NS", target } })),
  ];
}

/** Returns the SOA record for a negative response, with the negative caching TTL (RFC 2308 section 3). */
export function buildNegativeSoa({ name, soa, soaTtl }: Zone): DnsRecord {
  return { name, ttl: Math.min(soaTtl, soa.minimum), data: soa };
}
