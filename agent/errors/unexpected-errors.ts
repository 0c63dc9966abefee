import { tryOr } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import type { ErrorObservations } from "../health/rules/errors.ts";

/** A broken timer can fail many times a second. */
const LOG_INTERVAL_MS = 10_000;
const MAX_MESSAGE_LENGTH = 300;
const MAX_STACK_LENGTH = 4000;

/** Counts and logs errors. The report lasts until the agent restarts, because the interrupted work may never resume. */
export class UnexpectedErrors {
  readonly #services: Pick<Services, "log" | "clock">;
  #report: ErrorObservations["unexpectedErrors"];
  #loggedAt = Number.NEGATIVE_INFINITY;

  constructor(services: Pick<Services, "log" | "clock">) {
    this.#services = services;
  }

  report(): ErrorObservations["unexpectedErrors"] {
    return this.#report;
  }

  /** Never throws, whatever value was thrown. */
  record(error: unknown): void {
    const { log, clock } = this.#services;
    const problem = tryOr(() => String(error), "unknown error").slice(0, MAX_MESSAGE_LENGTH);
    const count = (this.#report?.count ?? 0) + 1;
    // Later errors are often consequences of the first.
    this.#report = { first: problem, since: clock.now(), ...this.#report, count };
    if (clock.monotonic() - this.#loggedAt < LOG_INTERVAL_MS) return;
    this.#loggedAt = clock.monotonic();
    const stack = error instanceof Error ? error.stack?.slice(0, MAX_STACK_LENGTH) : undefined;
    log.error("unexpected error", { problem, count, stack });
  }
}
