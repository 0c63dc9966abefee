import type { Operation } from "../../kernel/kernel.ts";
import { namedErrnoError } from "../../kernel/system/errno.ts";
import { NetError } from "../../lib/error.ts";
import { KernelRefusal } from "./refusal.ts";

/** A fault injection point: an operation or another kernel call that changes state. */
export type FailurePoint = Operation["do"] | "sysctl" | "nftables" | "conntrack" | "ipvs" | "netns";

interface Failure {
  readonly errno: string;
  readonly point: FailurePoint | undefined;
  /** Number of matching calls that succeed before the failure. */
  passing: number;
}

/** Pending injected failures, shared by all handles of a machine. */
export class FakeFailures {
  readonly #coming: Failure[] = [];

  /**
   * Queues a failure. After `passing` matching calls, the next one fails with `errno` and has no effect. If `point` is
   * undefined, every change matches.
   */
  add(errno: string, point: FailurePoint | undefined, passing: number): void {
    this.#coming.push({ errno, point, passing });
  }

  /** Clears pending failures and returns their count. */
  forget(): number {
    return this.#coming.splice(0).length;
  }

  /** Runs `action` unless an injected failure is due. Converts kernel errors to NetError. */
  perform<T>(point: FailurePoint, tried: () => string, action: () => T): T {
    const next = this.#coming.findIndex((failure) => failure.point === undefined || failure.point === point);
    try {
      const failure = this.#coming[next];
      if (failure !== undefined && failure.passing-- === 0) {
        this.#coming.splice(next, 1);
        throw new KernelRefusal(failure.errno, "put in by the test");
      }
      return action();
    } catch (error) {
      if (!(error instanceof KernelRefusal)) throw error;
      const details = { tried: tried(), reason: error.reason };
      throw error.errno === "" ? new NetError("kernel", details) : namedErrnoError(error.errno, details);
    }
  }

  /** Like {@link perform}, but returns the error. */
  attempt(point: FailurePoint, tried: () => string, action: () => void): Error | undefined {
    try {
      this.perform(point, tried, action);
      return undefined;
    } catch (error) {
      if (error instanceof NetError) return error;
      throw error;
    }
  }
}
