import type { PolicySet } from "../model.ts";

/** Supplies the policies to the reconciler. */
export interface PolicySource {
  /** Returns the same object until a policy changes. */
  current(): PolicySet;
  /** False while policies may be missing: before a new node's first sync, or after its stored copy was damaged. */
  isComplete(): boolean;
  /** Calls `listener` after the policies or their completeness may have changed. */
  subscribe(listener: () => void): () => void;
}
