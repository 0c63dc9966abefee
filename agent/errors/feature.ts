import type { Feature, FeatureFindings } from "../feature.ts";
import { ERROR_RULES, type ErrorObservations } from "../health/rules/errors.ts";
import { StateSlot } from "../http/state-slot.ts";
import { UnexpectedErrors } from "./unexpected-errors.ts";

const ERROR_STATE = new StateSlot<ErrorObservations["unexpectedErrors"]>("errors");

const FINDINGS: FeatureFindings<ErrorObservations> = {
  rules: ERROR_RULES,
  observe: (state) => ({ unexpectedErrors: ERROR_STATE.read(state) }),
};

/**
 * The last resort for errors that no code handles: those of single timers, socket callbacks and promises that nothing
 * awaits. An exit would stop every feature, and a cause that arrives by gossip would stop every node.
 */
export const errorsFeature: Feature = {
  name: "errors",
  async start(context) {
    const errors = new UnexpectedErrors(context);
    const record = (error: unknown): void => errors.record(error);
    process.on("uncaughtException", record).on("unhandledRejection", record);
    return {
      state: ERROR_STATE.provide(() => errors.report()),
      stop: () => void process.off("uncaughtException", record).off("unhandledRejection", record),
    };
  },
  findings: FINDINGS,
};
