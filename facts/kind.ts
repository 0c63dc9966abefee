import type { Parser } from "../lib/shape.ts";
import type { TaskAgent } from "./task.ts";

/** What every fact carries beside its body. Only its owner writes a fact. */
export interface FactHead {
  /** Id of the node that observed or decided it. */
  readonly owner: string;
  /** Tells the facts of one owner and kind apart; each kind says what it is. */
  readonly key: string;
  /** Grows with each write of the owner, 1 … 2^53−1: of two facts of one owner, kind and key the higher one counts. */
  readonly version: number;
  /** Wall clock of the owner when it observed this, milliseconds since 1970. For display and for the choice between
   *  owners; never for the order of one owner's writes. */
  readonly observedAt: number;
}

/** Everything that the codec, the view and the API need to handle one kind of fact. */
export interface KindDefinition<F extends FactHead & { readonly kind: string; readonly body: unknown }> {
  /** The name on the wire and in the API. Must not contain a slash. */
  readonly kind: F["kind"];
  /** Position in help text, metrics and events. */
  readonly order: number;
  /** Validates a body and returns its canonical form. The field order is part of the wire format. */
  readonly body: Parser<F["body"]>;
  /** Returns the only key that is valid for this body. */
  keyOf(body: F["body"], owner: string): string;
  /** The merge rule: selects one of the facts that different owners published under a key, regardless of their order.
   *  It runs again when a candidate or the liveness of its owner changes. Without a rule, the snapshot holds every
   *  owner's fact under `<owner>/<key>`. */
  choose?(candidates: Iterable<F>, context: ChoiceContext): F | undefined;
  /** Removes secrets from a body before the API returns it. */
  redact?(body: F["body"]): F["body"];
}

/** Whether the cluster reaches a node: what gossip's failure detector says. */
export type Liveness = "alive" | "unreachable";

/** What the choice between owners depends on besides their facts. */
export interface ChoiceContext {
  livenessOf(owner: string): Liveness;
  /** True when the cluster knows the node that the agent is on, and doesn't reach it. */
  isLost(agent: TaskAgent): boolean;
  /** True when a node that is alive says that it knows all tasks of the agent. */
  isSpokenFor(agent: string): boolean;
  readonly master: MasterVoice | undefined;
  readonly epoch: number;
}

/** Who has the newest complete snapshot of the leading Mesos master. */
export interface MasterVoice {
  readonly owner: string;
  /** Wall clock when the snapshot came, milliseconds since 1970. */
  readonly since: number;
}
