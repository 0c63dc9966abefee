import type { Binding, BoundNames } from "../../lib/net/bindings.ts";

export const CLAIM_KINDS = ["route", "port", "vip", "name"] as const;
export const TEAMS = ["mesos", "pools"] as const;

/** A hostname with its path, a service port, a virtual IP or a task name. Only its owner receives its traffic. */
export interface Claim {
  readonly kind: (typeof CLAIM_KINDS)[number];
  /** Identifies the claim within its kind and scope, as in `shop.example.com/api` or `db.shop:5432/tcp`. */
  readonly name: string;
  /** The load balancer group of a route or port. Claims in different scopes do not compete. */
  readonly scope?: string;
  /** The binding target that covers the claim, in canonical form. A route's `name` is a narrower target. */
  readonly target: string;
}

/** The service that makes a claim. */
export interface Claimant extends BoundNames {
  readonly service: string;
  /**
   * The members of a team count as one owner. Among Mesos applications, marathon-lb's precedence decides instead. The
   * layer 7 pools are a team without any other member, because a task can choose their group's name.
   */
  readonly team?: (typeof TEAMS)[number];
}

/** One service's request for a claim. */
export interface Bid {
  readonly claim: Claim;
  readonly claimant: Claimant;
  /** Decides between bids that arrive together. The highest value wins. */
  readonly weight?: number;
  /** No label asked for this name, and the task has the same name in another namespace. */
  readonly isImplicit?: boolean;
  /** Recorded only once another group bids too, because such bids are numerous and rarely contested. */
  readonly isCommon?: boolean;
}

/** The record of an accepted bid. It outlasts the service's tasks, and tells every node who was first. */
export interface Holding extends Pick<Bid, "claim" | "claimant"> {
  /** When the bid was first accepted, as Unix time in milliseconds. */
  readonly since: number;
  /** Another group was refused while this service ran. The claim then never passes to that group automatically. */
  readonly isContested: boolean;
  /** Set once no task makes the bid: when the reservation ends, unless it is contested. Unix time in milliseconds. */
  readonly until?: number;
}

/** Why a bid gets no traffic: a binding excludes the claimant, or another group owns the claim. */
export type Refusal =
  | { readonly binding: Binding; readonly owner?: undefined; readonly share?: undefined }
  /** `share` is the name under which a binding admits both groups. */
  | { readonly binding?: undefined; readonly owner: Claimant; readonly share?: string };

/** The default port of a service that receives the requests for all hostnames without a route. */
export const SHARED_HTTP_PORT = 80;

/** Returns a key that is unique among all claims. */
export function keyOfClaim({ kind, name, scope }: Omit<Claim, "target">): string {
  return scope === undefined ? `${kind} ${name}` : `${kind} ${name} ${scope}`;
}

export function isSameOwner(a: Claimant, b: Claimant): boolean {
  if (a.team !== undefined && a.team === b.team) return true;
  return a.group === b.group && a.team !== "pools" && b.team !== "pools";
}

export function isSameClaimant(a: Claimant, b: Claimant): boolean {
  return a.service === b.service && a.group === b.group && a.framework === b.framework && a.team === b.team;
}

/** Returns true if a binding target names the claim itself, rather than a wildcard or a subnet that covers it. */
export function isTargetOf(claim: Claim, target: string): boolean {
  return target === claim.target || (claim.kind === "route" && target === claim.name);
}
