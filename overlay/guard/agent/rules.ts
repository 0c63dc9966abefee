import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { formatList } from "../../../lib/log.ts";

const MAX_LISTED = 5;

export interface TunnelFilterObservations {
  /** The addresses whose VXLAN packets were dropped in the last two minutes. */
  readonly droppedTunnelSources?: readonly string[] | undefined;
}

export const TUNNEL_FILTER_RULES: readonly DiagnosisRule<TunnelFilterObservations>[] = [
  {
    kind: "tunnel-source-dropped",
    severity: "notice",
    *find({ droppedTunnelSources: sources = [] }) {
      const [first] = sources;
      if (first === undefined) return;
      const subnet = `${first}/${first.includes(":") ? 128 : 32}`;
      yield {
        object: "VXLAN filter",
        cause: `this node recently dropped VXLAN packets from addresses of no known member: ${formatList(sources, MAX_LISTED)}`,
        remedy: `if a member sends from such an address, add the address to the setting vxlan_extra_sources as a subnet, such as ${subnet}`,
      };
    },
  },
];

/** The addresses whose VXLAN packets were recently dropped. */
export const DROPPED_SOURCES_STATE = new StateSlot<readonly string[]>("guard");
