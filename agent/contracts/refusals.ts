import { formatDenialsCommand } from "../../lib/text/policies.ts";
import type { RuleMatch } from "../health/rule.ts";
import { StateSlot } from "../http/state-slot.ts";

// Features that report failed connections must tell a fault from a refusal by a network policy.

export interface Flow {
  /** An address or a node ID. Undefined stands for outside visitors, whose addresses are not recorded. */
  readonly client: string | undefined;
  /** The address and port after the translation of a virtual IP. */
  readonly server: string;
  readonly port: number;
  readonly protocol: "tcp" | "udp";
  /** Set if `server` is a container, and `port` is the host port that leads to it. */
  readonly isHostPort?: boolean;
}

export interface Refusal {
  /** The policies that select the client for egress or the server for ingress, and have no rule for the flow. */
  readonly policies: readonly string[];
  /** Names the directions and their policies. */
  readonly explanation: string;
  /** `SERVICE.GROUP`, if the end is a workload. */
  readonly client?: string | undefined;
  readonly server?: string | undefined;
}

export interface Refusals {
  /** Returns undefined unless a node enforces a policy that refuses the flow. */
  find(flow: Flow): Refusal | undefined;
  /** Reads the kernel's denial counters, on which the result for visitors depends. Never rejects. */
  refresh(): Promise<void>;
}

/** Undefined while the cluster has no policy. */
export const REFUSALS = new StateSlot<Refusals | undefined>("policy refusals");

/** A policy states the user's intent, so refused traffic is a notice, whichever rule reports it. */
export function describeRefusal({ policies, explanation }: Refusal, effect = "refused"): Omit<RuleMatch, "object"> {
  return {
    severity: "notice",
    area: "application",
    cause: `${effect}, because ${explanation}`,
    remedy: `if this traffic should pass, add a rule for it; list the denials with ${formatDenialsCommand(policies)}`,
    policies,
  };
}
