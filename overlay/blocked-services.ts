import type { Nftables } from "../kernel/nft/nftables.ts";
import { FAMILIES, type Ip, parseIp } from "../lib/address.ts";
import { ADDRESS_TYPE, ISOLATION_TABLE, perFamily } from "./filter-commands.ts";

/** The sets in which the isolation rules record the servers of refused connections. */
const BLOCKED_SETS = FAMILIES.map((family) => `blocked${family}`);
const BLOCKED_MINUTES = 10;
const MAX_BLOCKED = 1024;

export interface BlockedService {
  readonly ip: Ip;
  readonly protocol: string;
  readonly port: number;
}

export function buildBlockedSets(): string[] {
  const options = `flags dynamic,timeout ; timeout ${BLOCKED_MINUTES}m ; size ${MAX_BLOCKED}`;
  return FAMILIES.map(
    (family) =>
      `add set inet ${ISOLATION_TABLE} blocked${family} { type ${ADDRESS_TYPE[family]} . inet_proto . inet_service ; ${options} ; }`,
  );
}

/** The rules have no verdict, because a full set ends a rule early. */
export function recordBlocked(service: string): string[] {
  return perFamily(`meta l4proto { tcp, udp } update @blocked# { ${service} }`);
}

export function readBlockedServices(nftables: Nftables): BlockedService[] {
  return BLOCKED_SETS.flatMap((set) => nftables.elements("inet", ISOLATION_TABLE, set) ?? []).map(
    ({ key: [address = "", protocol = "", port] }) => ({ ip: parseIp(address), protocol, port: Number(port) }),
  );
}
