import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { formatRouterCommand } from "../../../firewall/forwarding/declared.ts";
import type { Family } from "../../../lib/address.ts";
import { formatList } from "../../../lib/log.ts";

const MAX_LISTED = 5;

export interface DroppedTransit {
  readonly family: Family;
  /** Such as `from eth0 to eth1`. Never empty. */
  readonly paths: readonly string[];
}

export interface TransitObservations {
  /** The traffic that the host has refused to route in the last two minutes. */
  readonly droppedTransit?: readonly DroppedTransit[] | undefined;
}

export const DROPPED_TRANSIT = new StateSlot<readonly DroppedTransit[]>("transit");

export const TRANSIT_RULES: readonly DiagnosisRule<TransitObservations>[] = [
  {
    // A VPN or router that enables forwarding after the agent cannot be told from a neighbor that misuses the host.
    kind: "transit-dropped",
    severity: "notice",
    find: ({ droppedTransit = [] }) =>
      droppedTransit.map(({ family, paths }) => ({
        object: `IPv${family} forwarding`,
        cause: `this host forwards only for containers, and recently dropped packets ${formatList(paths, MAX_LISTED)}`,
        remedy: `if the host should be a router, run \`${formatRouterCommand(family)}\``,
      })),
  },
];
