import type { Flow, Refusal } from "../../../agent/contracts/refusals.ts";
import { type Denial, formatDeniedPort, formatParty } from "../../denials/denial.ts";
import { type CheckContext, findRefusal } from "../check.ts";

/** As long as the traffic counters remember a failure. */
const VISITOR_MEMORY_MS = 60_000;
const MAX_SERVERS = 1000;

/**
 * Attributes failed flows to policies. The evaluator decides, because only the node that refuses a packet counts it,
 * and that is often not the client's node.
 */
export class RefusalFinder {
  /** The time at which an outside client of each service and port was last refused, oldest first. */
  readonly #refusedVisitors = new Map<string, number>();

  note(denial: Denial): void {
    if (denial.client.kind !== "external") return;
    const key = `${formatParty(denial.server)} ${formatDeniedPort(denial)}`;
    const lastSeen = Math.max(denial.lastSeen, this.#refusedVisitors.get(key) ?? 0);
    this.#refusedVisitors.delete(key);
    this.#refusedVisitors.set(key, lastSeen);
    if (this.#refusedVisitors.size <= MAX_SERVERS) return;
    for (const oldest of this.#refusedVisitors.keys().take(1)) this.#refusedVisitors.delete(oldest);
  }

  /** `now` is Unix time in milliseconds. */
  find(context: CheckContext, flow: Flow, now: number): Refusal | undefined {
    const client = flow.client ?? (flow.server.includes(":") ? "::" : "0.0.0.0");
    const refusal = findRefusal(context, { ...flow, client });
    if (refusal === undefined || flow.client !== undefined) return refusal;
    // A rule can admit visitors by their address, so only the denial counters show whether any were refused.
    const lastSeen = this.#refusedVisitors.get(`${refusal.server} ${refusal.port}`);
    return lastSeen !== undefined && now - lastSeen <= VISITOR_MEMORY_MS ? refusal : undefined;
  }
}
