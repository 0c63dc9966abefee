import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { formatList } from "../../../lib/log.ts";
import type { DividedNetwork } from "../networks.ts";

const MAX_LISTED = 5;

/** A divided network on which local containers have joined a group. Its `nodes` are names. */
export type Listeners = DividedNetwork & { readonly containers: readonly string[]; readonly groups: readonly string[] };

export interface MulticastReport {
  readonly divided: readonly Listeners[];
  /** The networks that have exceeded the limit in the last two minutes. */
  readonly limited: readonly string[];
  /** In packets per second. */
  readonly limit: number;
}

export interface MulticastObservations {
  readonly multicast?: MulticastReport | undefined;
}

export const MULTICAST_STATE = new StateSlot<MulticastReport>("multicast");

export const MULTICAST_RULES: readonly DiagnosisRule<MulticastObservations>[] = [
  {
    kind: "multicast-not-carried",
    severity: "degraded",
    *find({ multicast }) {
      for (const network of multicast?.divided ?? []) {
        const { name, containers, groups, reason } = network;
        const { obstacle, remedy } = explain(network);
        yield {
          object: `network ${name}`,
          subjects: subjectsOf("network", name),
          ...(reason === "disabled" && { severity: "notice" as const }),
          cause: `${formatList(containers, MAX_LISTED)} joined multicast group ${formatList(groups, MAX_LISTED)}, but ${obstacle}`,
          remedy: `${remedy}, or configure the application with the names of its peers`,
        };
      }
    },
  },
  {
    kind: "multicast-limited",
    severity: "degraded",
    area: "application",
    *find({ multicast }) {
      for (const name of multicast?.limited ?? []) {
        yield {
          object: `network ${name}`,
          subjects: subjectsOf("network", name),
          cause: `this node recently dropped multicast or broadcast for other nodes above ${multicast?.limit} packets per second`,
          remedy: "if the traffic is intended, raise the setting multicast_limit",
        };
      }
    },
  },
];

function explain(network: DividedNetwork): { readonly obstacle: string; readonly remedy: string } {
  switch (network.reason) {
    case "disabled":
      return { obstacle: "multicast does not cross hosts", remedy: "set multicast_limit above 0" };
    case "unsupported":
      return {
        obstacle: `multicast does not reach node ${formatList(network.nodes, MAX_LISTED)}`,
        remedy: "migrate that node from the DC/OS mode to the full mode",
      };
    case "collision":
      return {
        obstacle: `multicast does not cross hosts, because the network has the same identifier as ${network.other}`,
        remedy: "move the containers to a network with another name",
      };
  }
}
