import { randomBytes } from "node:crypto";
import type { Ip } from "../../lib/address.ts";
import type { Reason } from "./reasons.ts";

/** A lookup that succeeded. */
export interface Answer {
  /** The name that the client asked for. */
  readonly name: string;
  /** The name that had the addresses. */
  readonly queried: string;
  readonly addresses: readonly Ip[];
}

export interface SearchProbes {
  /** Resolves a name from the origin, without the search list. */
  resolveExactly(name: string): Promise<readonly Ip[]>;
  isInClusterZone(name: string): Promise<boolean>;
}

/** Detects a search domain that answers in place of a complete name. Completing a short name is its purpose. */
export async function findSearchCapture(answer: Answer, probes: SearchProbes): Promise<Reason | undefined> {
  const { name, queried, addresses } = answer;
  if (!name.includes(".") || !queried.startsWith(`${name.toLowerCase()}.`)) return undefined;
  if (await probes.isInClusterZone(queried)) return undefined;
  const overlaps = (others: readonly Ip[]) => others.some(({ value }) => addresses.some((ip) => ip.value === value));
  const exact = await probes.resolveExactly(name);
  const isClusterName = await probes.isInClusterZone(name);
  if (overlaps(exact) || (exact.length === 0 && !isClusterName)) return undefined;
  const domain = queried.slice(name.length + 1);
  const isWildcard = overlaps(await probes.resolveExactly(`dcos-net-${randomBytes(4).toString("hex")}.${domain}`));
  // A record for exactly this name can be an intended override.
  if (!isWildcard && !(isClusterName && exact.length > 0)) return undefined;
  const captured = `the search domain ${domain} ${isWildcard ? "has a wildcard record that " : ""}captures ${name}`;
  if (exact.length === 0) {
    return {
      cause: `${captured}, which has no address itself`,
      remedy: `check the name and the container's name server, and remove ${domain} from its search list`,
    };
  }
  return {
    cause: `${captured}, because the option ndots puts the search list before the name itself`,
    remedy: `start the container with the resolver option ndots:1 or without the search domain ${domain}, or end the name with a dot`,
  };
}
