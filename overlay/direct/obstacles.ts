import type { Family } from "../../lib/address.ts";

/** The keywords are a wire format: a node announces them, so that its peers can report the cause too. */
const OBSTACLES = {
  "no-ipv4-address": { family: 4, cause: "has no IPv4 address" },
  "strict-rp-filter": { family: 4, cause: "has strict reverse path filtering (rp_filter=1)" },
  "no-link-local-address": { family: 6, cause: "has no IPv6 link-local address" },
} as const;

/** A property of a node's uplink that keeps one address family in the tunnel, in both directions. */
export type UplinkObstacle = keyof typeof OBSTACLES;

/** Ignores unknown keywords. */
export function findUplinkObstacle(keywords: readonly string[], family: Family): UplinkObstacle | undefined {
  return keywords.filter(isKnown).find((keyword) => OBSTACLES[keyword].family === family);
}

function isKnown(keyword: string): keyword is UplinkObstacle {
  return Object.hasOwn(OBSTACLES, keyword);
}

/** Suggests no command, because loose filtering admits spoofed packets, and the tunnel carries the traffic. */
export function describeOwnObstacle(obstacle: UplinkObstacle, dev: string): string {
  return `${dev} on this node ${OBSTACLES[obstacle].cause}`;
}

/** Explains why a peer announces no next hop for an address family. */
export function describePeerObstacle(obstacle: UplinkObstacle | undefined): string {
  const cause = obstacle === undefined ? "not possible there" : `the uplink there ${OBSTACLES[obstacle].cause}`;
  return `${cause}; see \`dcos-net status\` on that node`;
}
