import { POLICY_FEATURE } from "../../cluster/definition/kinds/policy.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Policy } from "../model.ts";

/** A slow node must not keep the others from enforcing. */
export const ANNOUNCEMENT_WAIT_MS = 3000;

/**
 * Delays a node's first policy table until the other nodes have announced their host ports, which older releases do
 * only while a policy exists. Egress rules would otherwise take them for the nodes' ports, and reset connections.
 */
export class FirstTableGate {
  readonly #self: string;
  readonly #clock: Pick<Clock, "monotonic">;
  #deadline: number | undefined;

  constructor(self: string, clock: Pick<Clock, "monotonic">) {
    this.#self = self;
    this.#clock = clock;
  }

  /** The wait starts with the first call. `isIndexed` is true if the workloads reflect the view of `nodes`. */
  isOpen(policies: readonly Policy[], nodes: Snapshot["nodes"], isIndexed: boolean): boolean {
    const now = this.#clock.monotonic();
    this.#deadline ??= now + ANNOUNCEMENT_WAIT_MS;
    if (now >= this.#deadline || policies.every(({ egress }) => egress === undefined)) return true;
    return isIndexed && ![...nodes].some(([id, node]) => id !== this.#self && isAboutToAnnounce(node));
  }
}

/** A node publishes its enforcement state after its host ports. */
function isAboutToAnnounce({ fact: { body }, liveness }: NodeView): boolean {
  return liveness === "alive" && body.features?.includes(POLICY_FEATURE) === true && body.policy === undefined;
}
