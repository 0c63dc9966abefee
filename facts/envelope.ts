import { type Task, taskKey } from "../inventory/task.ts";
import type { FactHead } from "./kind.ts";

// The kinds with `isWrapped` travel as the end marker of a task that never existed, with the real body in an extra
// field. Peers and saved snapshots expect these facts under the envelope's key.

/** The field of an envelope that holds the wrapped fact's body. */
export const WRAPPED_FIELD = "wrapped";

/** Mesos rejects a slash in a framework ID, and the IDs of local frameworks start with the name of their source. */
function frameworkId(kind: string): string {
  return `dcos-net/${kind}`;
}

/** Returns the task key of a fact's envelope. The key of a wrapped fact must need no percent-encoding. */
export function envelopeKey(kind: string, key: string): string {
  return `${taskKey({ frameworkId: frameworkId(kind), taskId: "" })}${key}`;
}

export function wrapFact({
  kind,
  body,
  ...head
}: FactHead & { readonly kind: string; readonly body: unknown }): object {
  const marker: Task = {
    id: head.key,
    framework: { id: frameworkId(kind), name: "dcos-net" },
    name: kind,
    agent: { id: "dcos-net", addresses: [] },
    addresses: [],
    mode: "container",
    runtime: "other",
    ports: [],
    agentPorts: [],
    state: "terminal",
    health: "unknown",
    observer: "node",
    at: 0,
  };
  return { kind: "task", ...head, key: envelopeKey(kind, head.key), body: marker, [WRAPPED_FIELD]: body };
}
