import type { HostState } from "../inventory/reachable.ts";
import type { Task } from "../inventory/task.ts";
import type { Parser } from "../lib/formats/shape.ts";

/** Fields common to all facts. Only the owner writes a fact. */
export interface FactHead {
  /** ID of the publishing node. */
  readonly owner: string;
  /** Unique per owner and kind. Each kind defines its key format. */
  readonly key: string;
  /** Increases with each write by the owner, from 1 to 2^53−1. A higher version supersedes a lower version. */
  readonly version: number;
  /**
   * Observation time on the owner's clock, as Unix time in milliseconds. Used for display and to choose between owners,
   * never to order one owner's writes.
   */
  readonly observedAt: number;
}

/** Everything that the codec, the view and the API need to handle one kind of fact. */
export interface KindDefinition<F extends FactHead & { readonly kind: string; readonly body: unknown }> {
  /** The name on the wire and in the API. Must not contain a slash. */
  readonly kind: F["kind"];
  /** Position in help text, metrics and events. */
  readonly order: number;
  /** The limit of an encoded fact. By default, `LIMIT.factBytes`. */
  readonly maxBytes?: number;
  /** Validates a body and returns its canonical form. The field order is part of the wire format. */
  readonly body: Parser<F["body"]>;
  /** Converts a body to its wire form. `body` must accept the result, and restore the original. */
  toWire?(body: F["body"]): object;
  /** Returns the only key that is valid for this body. */
  keyOf(body: F["body"], owner: string): string;
  /**
   * The merge rule, which selects one of the facts that different owners published under the same key. The result must
   * not depend on the order of the candidates. The rule runs again when a candidate changes or when the state of a
   * candidate's owner changes. If a kind has no rule, the snapshot holds every owner's fact under `<owner>/<key>`.
   */
  choose?(candidates: readonly F[], context: ChoiceContext): F | undefined;
}

/** A node's state according to the gossip failure detector. */
export type Liveness = "alive" | "unreachable";

/** Cluster state available to merge rules. */
export interface ChoiceContext {
  /** Adds the paths from the view's node to the task's addresses. */
  readonly addPaths: (task: Task) => Task;
  /** Returns false if the owner is unreachable, or has returned after a restart and its new facts have not arrived. */
  isCurrent(owner: string): boolean;
  hasLeft(owner: string): boolean;
  /** Returns the state of the host that runs a workload. A Mesos master's report names the host in `task`. */
  hostOf(owner: string, task?: Task): HostState;
  /** Returns true if the node is the host that a Mesos master's report names, and has not left. */
  runsTask(node: string, task: Task): boolean;
  /** Returns true if the view's node reaches the task only through the tunnel. */
  needsTunnel(task: Task): boolean;
  /** Returns the result of the probes of one workload, which takes precedence over the state of its host. */
  probeResultOf(workload: string): boolean | undefined;
  /** Returns true if a live node is authoritative for the agent. */
  hasAuthority(agent: string): boolean;
  readonly master: MasterAuthority | undefined;
  readonly epoch: number;
}

/** The node that holds the latest complete snapshot from the leading Mesos master. */
export interface MasterAuthority {
  readonly owner: string;
  /** When the snapshot arrived, as Unix time in milliseconds. */
  readonly since: number;
}
