import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";

export interface WrongFlag {
  readonly flag: string;
  readonly wanted: string;
  /** Completes a sentence whose subject is the flag. */
  readonly problem: string;
  readonly impact: string;
  /** Set if Apache Mesos works with the flag as it is. */
  readonly isClusterdOnly?: boolean;
}

export interface MesosSetupObservations {
  readonly wrongMesosFlags?: readonly WrongFlag[] | undefined;
}

export const WRONG_FLAGS = new StateSlot<readonly WrongFlag[]>("mesos-setup");

export const MESOS_SETUP_RULES: readonly DiagnosisRule<MesosSetupObservations>[] = [
  {
    kind: "mesos-agent-flags",
    severity: "degraded",
    *find({ wrongMesosFlags = [] }) {
      for (const { flag, wanted, problem, impact } of wrongMesosFlags)
        yield {
          object: `Mesos agent flag --${flag}`,
          cause: `the flag ${problem}`,
          remedy: `set --${flag}=${wanted}, and restart mesos-agent`,
          impact,
        };
    },
  },
];
