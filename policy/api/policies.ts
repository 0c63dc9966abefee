import * as v from "valibot";
import { ExtensionPoint } from "../../agent/extension-point.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import type { PolicyObservation } from "../agent/rules/policy.ts";
import type { Denial } from "../denials/denial.ts";
import type { Escape } from "../escapes.ts";
import { POLICY_LIMIT } from "../fields.ts";
import type { PolicyDocument } from "../format.ts";
import type { Policy } from "../model.ts";
import type { TestResult } from "../tests.ts";
import type { PolicyWarning } from "../warnings.ts";
import type { AuditObservation, AuditOperations } from "./policy-audit.ts";
import type { CheckBody, CheckQuery } from "./policy-check.ts";

const flag = v.optional(v.boolean(), false);

/** The body of `POST /v1/policies`. */
export const policyRequest = strictObject({
  apply: v.optional(v.pipe(v.array(v.unknown()), v.maxLength(POLICY_LIMIT.policies)), []),
  remove: v.optional(v.pipe(v.array(v.pipe(v.string(), v.maxLength(100))), v.maxLength(POLICY_LIMIT.policies)), []),
  /** Also removes every policy that is not in `apply`. */
  prune: flag,
  dryRun: flag,
  force: flag,
});
export type PolicyRequest = v.InferOutput<typeof policyRequest>;

export interface PolicyReview {
  readonly tests: readonly TestResult[];
  readonly warnings: readonly PolicyWarning[];
  /** Covers all policies. A change is refused if it applies one of these. Absent if there are none. */
  readonly escapes?: readonly Escape[];
}

export interface ChangedPolicy {
  readonly name: string;
  readonly action: "create" | "update" | "remove" | "none";
  /** Lines of YAML that start with `+`, `-` or a space. */
  readonly diff: readonly string[];
}

/** The response of `POST /v1/policies`. */
export interface PolicyChangeBody extends PolicyReview {
  readonly dryRun: boolean;
  /** The revision in effect after the request. */
  readonly revision: string;
  readonly changes: readonly ChangedPolicy[];
  /** Absent after a dry run. */
  readonly receipt?: Receipt;
}

export const NODE_STATES = ["enforcing", "behind", "failed", "unreachable", "dcos-mode"] as const;

export interface NodeEnforcement {
  readonly id: string;
  readonly name: string;
  readonly state: (typeof NODE_STATES)[number];
  /** The last revision that the node reported to be in its kernel. */
  readonly revision: string;
  /** Present unless the state is `enforcing`. */
  readonly problem?: { readonly cause: string; readonly remedy: string };
  /** Set if the problem is a workload that escapes a policy. The node enforces everything else. */
  readonly isEscaped?: true;
}

/** The response of `GET /v1/policy/nodes`. */
export interface EnforcementBody {
  readonly revision: string;
  readonly nodes: readonly NodeEnforcement[];
}

/** The response of `GET /v1/policies`. */
export interface PolicyListBody extends EnforcementBody {
  readonly policies: readonly {
    readonly document: PolicyDocument;
    /** The number of network attachments that the policy selects. */
    readonly selected: number;
  }[];
}

/** The operations reject with a NetError. */
export interface PolicyOperations {
  readonly audit: AuditOperations;
  list(): Promise<PolicyListBody>;
  enforcement(): EnforcementBody;
  change(request: PolicyRequest): Promise<PolicyChangeBody>;
  check(query: CheckQuery): Promise<CheckBody>;
  /** Runs the tests of the stored policies. */
  review(): Promise<PolicyReview>;
}

export interface PolicyState {
  /** Returns undefined while the cluster has no policy and no problem with policies. */
  observe(): PolicyObservation | undefined;
  /** Returns undefined while the cluster has no policy. */
  observeAudit(): AuditObservation | undefined;
  /** Returns the stored policies, sorted by name. */
  policies(): readonly Policy[];
  /** Loads the implementation, which a cluster without policies does not need. */
  load(): Promise<PolicyOperations>;
}

export const POLICY_STATE = new StateSlot<PolicyState>("policy");

/** Receives newly refused packets. */
export const DENIAL_LISTENERS = new ExtensionPoint<(state: object, denial: Denial) => void>();
