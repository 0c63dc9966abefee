import type { ListenerReport } from "../../../lib/listeners/stats.ts";
import type { DiagnosisRule } from "../rule.ts";

export interface ListenerObservations {
  readonly listeners?: readonly Pick<ListenerReport, "listener" | "overload">[];
}

export const LISTENER_RULES: readonly DiagnosisRule<ListenerObservations>[] = [
  {
    kind: "connections-rejected",
    severity: "degraded",
    *find({ listeners = [] }) {
      for (const { listener, overload } of listeners) {
        // Outbound connections pile up only if peers are unreachable, which other rules report.
        if (overload === undefined || listener === "gossip-outbound") continue;
        yield {
          object: `${listener} listener`,
          cause: `connections keep exceeding the limits; the most recently rejected client is ${overload.client}`,
          remedy: "on the client, find and stop the program that opens the connections: `ss -tnxp`",
          impact: "requests from that client may fail",
        };
      }
    },
  },
];
