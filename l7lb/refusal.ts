/** A problem that the reconciler has found with a backend or listener. */
export interface Refusal {
  readonly backend: string;
  readonly problem: string;
  readonly remedy: string;
  /** True if the problem is harmless, so that `status` ignores it. */
  readonly isNote?: boolean;
}
