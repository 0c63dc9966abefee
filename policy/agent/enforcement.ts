import { isInDcosMode } from "../../cluster/membership/protocol.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { NodeEnforcement } from "../api/policies.ts";

const PROBLEMS = {
  "dcos-mode": {
    cause: "the node runs in the DC/OS mode, which does not use nftables",
    remedy: "migrate the node to the full mode; until then, keep the selected tasks off the node",
  },
  unreachable: {
    cause: "the node is unreachable, so it keeps its last rules and receives no changes",
    remedy: "start the node's agent; the node receives the policies when it reconnects",
  },
  behind: {
    cause: "the node has not applied the current policies",
    remedy: "run `dcos-net status` on the node",
  },
} as const;

/** Compares each node's published enforcement with the current revision. The result is sorted by node name. */
export function listEnforcement(nodes: Snapshot["nodes"], revision: string): NodeEnforcement[] {
  return [...nodes]
    .map(([id, node]): NodeEnforcement => {
      const { name, policy } = node.fact.body;
      const state = classify(node, revision);
      const problem = state === "failed" ? policy?.problem : state === "enforcing" ? undefined : PROBLEMS[state];
      const isEscaped = state === "failed" && policy?.isEscaped === true;
      return {
        id,
        name,
        state,
        revision: policy?.revision ?? "",
        ...(problem && { problem }),
        ...(isEscaped && { isEscaped }),
      };
    })
    .sort((a, b) => compareText(a.name, b.name));
}

function classify({ fact: { body }, liveness }: NodeView, revision: string): NodeEnforcement["state"] {
  if (isInDcosMode(body)) return "dcos-mode";
  // The rules of an unreachable node no longer follow the tasks, even if its revision is current.
  if (liveness !== "alive") return "unreachable";
  if (body.policy?.problem !== undefined) return "failed";
  return (body.policy?.revision ?? "") === revision ? "enforcing" : "behind";
}
