import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { FactView } from "../../../facts/view.ts";
import { type Claim, isSameOwner, keyOfClaim } from "../../../inventory/claims/claim.ts";
import { explainRefusal, formatClaim, suggestRemedy } from "../../../inventory/claims/explain.ts";
import type { KnownBid, OwnershipReader } from "../../../inventory/claims/ownership.ts";
import { formatService, type Inventory, isReplica } from "../../../inventory/workload.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { awaitsOperator } from "../recorder.ts";

export interface ClaimState {
  readonly ownership: OwnershipReader;
  readonly inventory: Inventory;
  /** Unix time in milliseconds. */
  readonly now: number;
}

export const CLAIMS = new StateSlot<ClaimState>("claims");

export function readClaims(view: Pick<FactView, "ownership" | "snapshot">, now: number): ClaimState {
  return { ownership: view.ownership, inventory: view.snapshot().inventory, now };
}

/** An entry of `GET /v1/claims/refused`: a service that gets no traffic for a claim. */
export interface RefusedClaim extends Claim {
  /** For example, `hostname shop.example.com`. */
  readonly title: string;
  /** `SERVICE.GROUP` of the refused service and of the owner. For a binding, `owner` lists its groups. */
  readonly service: string;
  readonly owner: string;
  /** False if no service gets the traffic, because the claim is only reserved, or a binding excludes all claimants. */
  readonly isServed: boolean;
  /** True if no label asked for the name, and the service has the same name in another namespace. */
  readonly isImplicit: boolean;
  /** As the load balancers report it. `detail` continues the sentence if the claim is not served. */
  readonly cause: string;
  readonly detail: string;
  readonly remedy: string;
}

/** An entry of `GET /v1/claims/reserved`: a claim whose owner no longer makes it. */
export interface Reservation extends Claim {
  readonly title: string;
  /** `SERVICE.GROUP`. */
  readonly owner: string;
  /** True if the owner runs without the label that made the claim. */
  readonly isOwnerRunning: boolean;
  /** A time in RFC 3339, or the event that ends the reservation. */
  readonly until: string;
}

/**
 * A binding that gives a claim to a running service is the operator's intent, and the load balancers report the labels
 * that it excludes. The list has those only with `includesBound`.
 */
export function listRefusedClaims(state: ClaimState, includesBound = false): RefusedClaim[] {
  const { ownership } = state;
  const entries = ownership.listRefused().flatMap(({ refusal, ...bid }): RefusedClaim | [] => {
    const [{ claim, claimant, isImplicit = false }, { owner, binding }] = [bid, refusal];
    const bids = ownership.listBids(keyOfClaim(claim));
    const isServed = bids.some(isServing);
    if (owner === undefined && isServed && !includesBound) return [];
    const reservation = findReservation(bids, state);
    const detail = reservation && owner ? describeReservation(reservation) : ", and no admitted group claims it";
    const remedy = suggestRemedy(bid, refusal, ownership.chooseTarget(claim));
    const isDropped = owner !== undefined && !isServed && reservation?.isOwnerRunning;
    return {
      ...claim,
      title: formatClaim(claim),
      service: formatService(claimant),
      owner: binding === undefined ? formatService(owner) : binding.frameworks.join(", "),
      isServed,
      isImplicit,
      cause: explainRefusal(claim, refusal),
      detail: isServed ? "" : detail,
      remedy: isDropped
        ? `if ${reservation.owner} lost its label unintentionally, restore it; otherwise, ${remedy}`
        : remedy,
    };
  });
  return entries.sort((a, b) => compareText(a.title, b.title) || compareText(a.service, b.service));
}

export function listReservations(state: ClaimState): Reservation[] {
  const all = state.ownership.listClaims().flatMap((bids) => [findReservation(bids, state) ?? []].flat());
  return all.toArray().sort((a, b) => compareText(a.title, b.title));
}

function isServing({ tasks, refusal }: KnownBid): boolean {
  return tasks > 0 && refusal === undefined;
}

/** Of several services that have held the claim, returns the one whose reservation ends last. */
function findReservation(bids: readonly KnownBid[], { inventory, now }: ClaimState): Reservation | undefined {
  const isReplaced = ({ claimant }: KnownBid) =>
    bids.some((other) => isServing(other) && isSameOwner(other.claimant, claimant));
  const findEnd = (bid: KnownBid): number =>
    awaitsOperator(bid, bids) ? Number.MAX_VALUE : Math.max(...bid.holdings.map(({ body }) => body.until ?? 0));
  const idle = bids.filter((bid) => bid.tasks === 0 && bid.refusal === undefined && !isReplaced(bid));
  const [bid] = idle.sort((a, b) => findEnd(b) - findEnd(a));
  if (bid === undefined) return undefined;
  const [owner, end] = [formatService(bid.claimant), findEnd(bid)];
  const isOwnerRunning = listRunningServices(inventory).has(owner);
  return { ...bid.claim, title: formatClaim(bid.claim), owner, isOwnerRunning, until: formatEnd(end, now) };
}

function formatEnd(end: number, now: number): string {
  if (end === Number.MAX_VALUE) return "an operator decides";
  // Only the agent that has recorded a holding can release it, and that agent can be absent.
  return end > now ? new Date(end).toISOString().replace(/\.\d+/, "") : "the agent that recorded it releases it";
}

function describeReservation({ isOwnerRunning, until }: Reservation): string {
  return `, which ${isOwnerRunning ? "runs without that label" : "has no task"}; the claim is reserved until ${until}`;
}

const listRunningServices = memoWeak((inventory: Inventory): ReadonlySet<string> => {
  const running = inventory.names().filter((each) => isReplica(each) && each.tasks[0]?.body.state !== "terminal");
  return new Set(running.map(formatService));
});
