import type { Log } from "../../../lib/log.ts";
import type { PoolProblem } from "../../report.ts";

/** Logs each problem once when it appears and once when it is resolved. The standalone command has no `status`. */
export class ProblemLog {
  readonly #log: Log;
  #known: ReadonlyMap<string, PoolProblem> = new Map();

  constructor(log: Log) {
    this.#log = log;
  }

  update(problems: Iterable<PoolProblem>): void {
    const current = new Map(
      Array.from(problems, (each) => [JSON.stringify([each.object, each.at, each.problem]), each] as const),
    );
    for (const [key, { object: app, at: label, problem }] of this.#known) {
      if (!current.has(key)) this.#log.info("problem resolved", { app, label, problem });
    }
    for (const [key, { object: app, at: label, problem, remedy, isNote }] of current) {
      if (this.#known.has(key)) continue;
      if (isNote === true) this.#log.info("problem found", { app, label, problem, remedy });
      else this.#log.warn("problem found", { app, label, problem, remedy });
    }
    this.#known = current;
  }
}
