import type { Fact } from "../../facts/fact.ts";
import type { Publisher } from "../../facts/publisher.ts";
import type { FactView } from "../../facts/view.ts";

/** A node's access to facts: the merged view for reading and the publisher for writing. */
export interface NodeFacts {
  /** This node's ID. */
  readonly id: string;
  readonly view: FactView;
  readonly publisher: Publisher;
  /** Withdraws facts of these kinds that the previous run published and this run has not. */
  withdrawStale(kinds: readonly Fact["kind"][]): void;
}
