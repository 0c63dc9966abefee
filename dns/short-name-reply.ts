import { CLASS, FLAG, RCODE, TYPE } from "./codes.ts";
import type { Query } from "./message.ts";
import { encodeName, type Name } from "./name.ts";
import { addressData, type RecordData } from "./record.ts";
import type { Reply } from "./reply.ts";
import type { ShortNameAddresses } from "./short-names.ts";

export const TTL_SECONDS = 5;

/** The types that Docker answers for a container's name. It forwards all other types. */
export const SHORT_NAME_TYPES: ReadonlySet<number> = new Set([TYPE.A, TYPE.AAAA, TYPE.MX]);

/** Rotates the addresses by query ID, to spread clients across replicas. */
export function buildAddressReply(query: Query, { ipv4, ipv6 }: ShortNameAddresses): Reply {
  const addresses = query.type === TYPE.A ? ipv4 : query.type === TYPE.AAAA ? ipv6 : [];
  const first = query.id % Math.max(1, addresses.length);
  return buildReply(query, [...addresses.slice(first), ...addresses.slice(0, first)].map(addressData));
}

export function buildReply({ name }: Query, records: readonly RecordData[]): Reply {
  const answers = records.map((data) => ({ name, ttl: TTL_SECONDS, data }));
  return { rcode: RCODE.NOERROR, authoritative: true, answers, authority: [], additional: [] };
}

/** Encodes a query of type A. Returns undefined if the name is invalid. */
export function encodeAddressQuery(name: Name): Uint8Array | undefined {
  const header = [0, 0, FLAG.RD >> 8, 0, 0, 1, 0, 0, 0, 0, 0, 0];
  const encoded = encodeName(name);
  return encoded && new Uint8Array([...header, ...encoded, 0, TYPE.A, 0, CLASS.IN]);
}
