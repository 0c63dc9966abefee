import type { Cancel, Clock } from "./clock.ts";
import { runInScope } from "./every.ts";

/** Runs an action once for all requests that arrive before it starts. */
export class Deferred {
  readonly #action: () => void;
  #cancel: Cancel | undefined;

  constructor(action: () => void) {
    this.#action = action;
  }

  request(clock: Clock, delayMs: number): void {
    this.#cancel ??= clock.schedule(delayMs, () => {
      this.#cancel = undefined;
      runInScope(clock.scope, this, this.#action);
    });
  }

  cancel(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }
}
