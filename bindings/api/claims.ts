import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Claim } from "../../inventory/claims/claim.ts";
import { explainRefusal, formatClaim, suggestRemedy } from "../../inventory/claims/explain.ts";
import type { OwnershipReader } from "../../inventory/claims/ownership.ts";
import { formatService } from "../../inventory/workload.ts";
import { compareText } from "../../lib/text/compare.ts";

export const OWNERSHIP = new StateSlot<OwnershipReader>("claims");

/** An entry of `GET /v1/claims/refused`: a service that gets no traffic for a claim, because another group owns it. */
export interface RefusedClaim extends Claim {
  /** For example, `hostname shop.example.com`. */
  readonly title: string;
  /** `SERVICE.GROUP` of the refused service and of the owner. For a binding, `owner` lists its groups. */
  readonly service: string;
  readonly owner: string;
  /** False if the owner has no task, and the claim is only reserved for its return. */
  readonly isOwnerRunning: boolean;
  /** True if no label asked for the name, and the service has the same name in another namespace. */
  readonly isImplicit: boolean;
  readonly cause: string;
  readonly remedy: string;
}

/** The load balancers report the labels that a binding excludes, so the list has them only with `includesBound`. */
export function listRefusedClaims(ownership: OwnershipReader, includesBound = false): RefusedClaim[] {
  const entries = ownership.listRefused().flatMap(({ refusal, ...bid }): RefusedClaim | [] => {
    const [{ claim, claimant, isImplicit = false }, { owner, binding }] = [bid, refusal];
    if (owner === undefined && !includesBound) return [];
    return {
      ...claim,
      title: formatClaim(claim),
      service: formatService(claimant),
      owner: binding === undefined ? formatService(owner) : binding.frameworks.join(", "),
      isOwnerRunning: owner === undefined || (ownership.find({ claim, claimant: owner })?.tasks ?? 0) > 0,
      isImplicit,
      cause: explainRefusal(claim, refusal),
      remedy: suggestRemedy(bid, refusal),
    };
  });
  return entries.sort((a, b) => compareText(a.title, b.title) || compareText(a.service, b.service));
}
