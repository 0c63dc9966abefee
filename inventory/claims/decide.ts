import { parsePrefix } from "../../lib/address.ts";
import { type Binding, type Bindings, excludes } from "../../lib/net/bindings.ts";
import { compareText } from "../../lib/text/compare.ts";
import { type Bid, type Claim, type Claimant, isSameOwner, isTargetOf, type Refusal } from "./claim.ts";

/** A bid with its place in the queue for the claim. */
export interface RankedBid extends Bid {
  /** The time in the earliest holding of this bid, or infinity if it has none. */
  readonly since: number;
  /** Increases in the order in which this node has seen the bids. Bids that arrived together have the same number. */
  readonly arrival: number;
}

/**
 * Orders bids by age. Holdings give every node the same order. Arrival and weight can differ between nodes, so they
 * count only in the moment before a bid is recorded.
 */
export function compareBids(a: RankedBid, b: RankedBid): number {
  if (a.since !== b.since) return a.since < b.since ? -1 : 1;
  const unrecorded = Number.isFinite(a.since) ? 0 : a.arrival - b.arrival || (b.weight ?? 0) - (a.weight ?? 0);
  return (
    unrecorded || compareText(a.claimant.group, b.claimant.group) || compareText(a.claimant.service, b.claimant.service)
  );
}

/**
 * Returns a function that judges the claimants of one claim. The first bid that the bindings admit owns the claim. A
 * binding for exactly this target, or for its address range, instead gives one share to each name that it lists.
 */
export function decideClaim(
  claim: Claim,
  bids: readonly RankedBid[],
  bindings: Bindings,
): (claimant: Claimant) => Refusal | undefined {
  const binding = findBinding(claim, bindings);
  const shares = isShared(claim, binding) ? binding.frameworks : [];
  const findShare = ({ group, framework }: Claimant): string | undefined =>
    [group, framework].find((name) => shares.includes(name));
  const findViolation = (claimant: Claimant): Binding | undefined => {
    if (claimant.team === "pools") return undefined;
    if (claim.kind === "route" && binding?.target !== claim.name)
      return bindings.findHostnameViolation(claim.target, claimant);
    return excludes(binding, claimant) ? binding : undefined;
  };
  // Copies of a project have the same framework label, so the group of that name precedes them.
  const isNamesake = ({ claimant }: Bid): number => Number(shares.includes(claimant.group));
  const owners = new Map<string | undefined, RankedBid>();
  for (const bid of bids) {
    if (findViolation(bid.claimant) !== undefined) continue;
    const share = findShare(bid.claimant);
    const other = owners.get(share);
    if (other === undefined || (isNamesake(other) - isNamesake(bid) || compareBids(bid, other)) < 0)
      owners.set(share, bid);
  }
  return (claimant) => {
    const violation = findViolation(claimant);
    if (violation !== undefined) return { binding: violation };
    const share = findShare(claimant);
    const owner = owners.get(share)?.claimant;
    if (owner === undefined || isSameOwner(owner, claimant)) return undefined;
    return share === undefined ? { owner } : { owner, share };
  };
}

function findBinding({ kind, name, target }: Claim, bindings: Bindings): Binding | undefined {
  if (bindings.isEmpty) return undefined;
  if (kind === "route") return bindings.findExact(name) ?? bindings.findForHostname(target);
  if (kind === "port") return bindings.findExact(target);
  return isAddress(target) ? bindings.findForAddress(parsePrefix(target).ip) : bindings.findForClusterName(target);
}

/** A wildcard only lists the groups that may claim the names below it. */
function isShared(claim: Claim, binding: Binding | undefined): binding is Binding {
  return binding !== undefined && (isTargetOf(claim, binding.target) || isAddress(claim.target));
}

function isAddress(target: string): boolean {
  return target.includes("/");
}
