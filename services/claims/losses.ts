import { type Claim, type Claimant, isTargetOf } from "../../inventory/claims/claim.ts";
import { decideClaim } from "../../inventory/claims/decide.ts";
import { formatClaim } from "../../inventory/claims/explain.ts";
import type { OwnershipReader } from "../../inventory/claims/ownership.ts";
import { formatService } from "../../inventory/workload.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { Binding, Bindings } from "../../lib/net/bindings.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { quoteWord } from "../../lib/text/shell.ts";

/** A running service that gets a claim's traffic now, and would not after a change of the bindings. */
export interface Loss {
  readonly claim: Claim;
  readonly claimant: Claimant;
  /** True if another running service would get the traffic. */
  readonly isServed: boolean;
  /** All running services that make the claim. */
  readonly rivals: readonly Claimant[];
}

/** A service on `httpPort` receives the requests for any hostname, so the bindings of hostnames apply to it. */
export function listLosses(ownership: OwnershipReader, next: Bindings, httpPort: number): Loss[] {
  return [...ownership.listClaims()].flatMap((bids) => {
    const running = bids.filter(({ tasks }) => tasks > 0);
    const claim = running[0]?.claim;
    if (claim === undefined) return [];
    const isBarred = (claimant: Claimant, bindings: Bindings): boolean =>
      claim.target === `:${httpPort}` && bindings.findHostnameViolation("*", claimant) !== undefined;
    const judge = decideClaim(claim, bids, next);
    const before = running.filter(({ claimant, refusal }) => !refusal && !isBarred(claimant, ownership.bindings));
    const after = running.filter(({ claimant }) => !judge(claimant) && !isBarred(claimant, next));
    const rivals = running.map(({ claimant }) => claimant);
    const lost = before.filter((bid) => !after.includes(bid));
    return lost.map(({ claimant }) => ({ claim, claimant, isServed: after.length > 0, rivals }));
  });
}

export function formatLosses(losses: readonly Loss[]): string[] {
  const lines = losses.map(({ claim, claimant }) => `${formatService(claimant)} loses the ${formatClaim(claim)}`);
  return [...new Set(lines)].sort();
}

/** Throws a NetError `conflict` unless every loss is a transfer of the target's own claims to a running service. */
export function requireTransfer(losses: readonly Loss[], binding: Binding, tried: string): void {
  const harmful = losses.filter(({ claim, isServed }) => !isServed || !isTargetOf(claim, binding.target));
  if (harmful.length === 0) return;
  const consequence = harmful.some(({ isServed }) => !isServed)
    ? "no service would get that traffic"
    : "these are not the target's own claims";
  const rivals = losses.flatMap((loss) => loss.rivals);
  const advice = suggestGroup(binding.frameworks, rivals) ?? suggestNarrowing(harmful, binding.target);
  throw new NetError("conflict", {
    tried,
    reason: `${formatList(formatLosses(harmful))}; ${consequence}`,
    remedy: `nothing was changed, but --force would apply the change; ${advice}`,
  });
}

function suggestGroup(names: readonly string[], claimants: readonly Claimant[]): string | undefined {
  const groups = [...new Set(claimants.flatMap(({ group, framework }) => [group, framework]))];
  for (const name of names.filter((each) => !groups.includes(each))) {
    const group = groups.find((each) => name.endsWith(`.${each}`)) ?? findClosestMatch(name, groups);
    if (group !== undefined)
      return `did you mean the group ${JSON.stringify(group)} instead of ${JSON.stringify(name)}?`;
  }
  return undefined;
}

function suggestNarrowing(losses: readonly Loss[], target: string): string {
  const groups = [...new Set(losses.map(({ claimant }) => claimant.group))].sort();
  const keep = `keep ${formatList(groups)} among the groups`;
  const hasRoute = losses.some(({ claim }) => claim.scope !== undefined) && !/^:|\//.test(target);
  const route = losses.some(({ claim }) => claim.name === `${target}/`) ? `${target}/PATH` : `${target}/`;
  return hasRoute ? `${keep}, or bind only one route, as ${quoteWord(route)}` : keep;
}
