import type { Area, Finding, Severity, Subject } from "./finding.ts";

/** The fields of a finding that a rule derives from the observations. */
export interface RuleMatch
  extends Pick<Finding, "object" | "cause" | "remedy" | "owner" | "impact" | "blocks" | "isSymptom" | "policies"> {
  /** Start of the problem in Unix milliseconds. Defaults to the time of first detection. */
  readonly since?: number;
  /** Overrides the rule's severity. */
  readonly severity?: Severity;
  /** Overrides the rule's area. */
  readonly area?: Area;
  /** Defaults to the node in `owner`, or else the local node. */
  readonly subjects?: readonly Subject[];
  /** Overrides the kinds that the rule suppresses. */
  readonly suppresses?: readonly string[];
  /** The kinds of findings that suppress this one, in addition to those that list it in `suppresses`. */
  readonly explainedBy?: readonly string[];
  /** Suppresses the findings of any other kind whose cause matches. */
  readonly explains?: (cause: string) => boolean;
  /** A node ID or resource name that links this finding to the findings it causes. */
  readonly scope?: string;
  /** Further scopes in which a cause suppresses this finding. */
  readonly otherScopes?: readonly string[];
}

/** A rule that detects one kind of problem. */
export interface DiagnosisRule<Input> {
  readonly kind: string;
  readonly severity: Severity;
  /** Defaults to `network`. */
  readonly area?: Area;
  /**
   * The kinds of findings to suppress, because they are consequences of this problem. If a match has a scope, it
   * suppresses only findings with the same scope.
   */
  readonly suppresses?: readonly string[];
  /**
   * Set if the agent cannot provide a service that its settings enable, as opposed to a fault that it observes
   * elsewhere. `config set` undoes a change that causes such a finding.
   */
  readonly isOwnFailure?: true;
  find(observations: Input): Iterable<RuleMatch>;
}
