import type { Nftables } from "../kernel/nft/nftables.ts";
import { updateSet } from "../kernel/packet-path/rules/agent-statements.ts";
import { addSet, serviceType } from "../kernel/packet-path/rules/sets.ts";
import type { Command, Rule } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Ip, parseIp } from "../lib/address.ts";
import { type FamilyKey, IS_TCP_OR_UDP, ISOLATION_TABLE, OVERLAY_TABLE, selectKey } from "./filter-commands.ts";

/** The sets in which the isolation rules record the servers of refused connections. */
const BLOCKED_SETS = FAMILIES.map((family) => `blocked${family}`);
const LIMITS = { size: 1024, timeoutSeconds: 600 } as const;

export interface BlockedService {
  readonly ip: Ip;
  readonly protocol: string;
  readonly port: number;
}

export function buildBlockedSets(): Command[] {
  return FAMILIES.map((family) =>
    addSet(OVERLAY_TABLE, { name: `blocked${family}`, key: serviceType(family), dynamic: LIMITS }),
  );
}

/** The rules have no verdict, because a full set ends a rule early. */
export function recordBlocked(service: FamilyKey): Rule[] {
  return FAMILIES.map((family) => [IS_TCP_OR_UDP, updateSet(selectKey(service, family), `blocked${family}`)]);
}

export function readBlockedServices(nftables: Nftables): BlockedService[] {
  return BLOCKED_SETS.flatMap((set) => nftables.elements("inet", ISOLATION_TABLE, set) ?? []).map(
    ({ key: [address = "", protocol = "", port] }) => ({ ip: parseIp(address), protocol, port: Number(port) }),
  );
}
