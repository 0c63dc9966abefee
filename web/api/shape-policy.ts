// Response types for network policies. See shape.ts.

import type { Coverage, DenialList, OptionalLink, Rows } from "./shape.ts";

export interface PolicyRow {
  readonly name: string;
  readonly description?: string;
  readonly mode: "enforce" | "audit";
  readonly selector: string;
  /** A summary of the rules, such as `2 rules`, `closed` or `unrestricted`. */
  readonly ingress: string;
  readonly egress: string;
  /** Number of selected workloads. Omitted until they have been counted. */
  readonly selected?: number;
  /** The number of recorded denials, and the time of the latest one. Omitted if there are none. */
  readonly denials?: { readonly count: number; readonly lastAt: number };
}

export interface PoliciesView extends Rows<PolicyRow> {
  readonly coverage: Coverage;
}

export interface RuleRow {
  readonly direction: "ingress" | "egress";
  /** Starts at 1 in each direction. */
  readonly number: number;
  readonly peers: readonly OptionalLink[];
  readonly ports: readonly string[];
}

/** Has no `policy` if the name is unknown. */
export interface PolicyView {
  readonly policy?: PolicyRow & { readonly rules: readonly RuleRow[]; readonly document: string };
  readonly denials?: DenialList;
}
