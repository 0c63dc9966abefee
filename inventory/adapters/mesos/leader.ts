import { NetError } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { type Caller, readHttpError, sendRequest } from "./http.ts";

/** Finds the leading Mesos master. */
export interface LeaderFinder {
  /**
   * Returns the base URL of the leader, or of a master that redirects to it. Throws a NetError `unavailable` if none is
   * found. Call again after an error or after that master fails.
   */
  find(signal: AbortSignal): Promise<string>;
  /** Registers the single callback for leader changes. */
  watch(changed: () => void): void;
  stop(): Promise<void>;
}

const REDIRECT_TIMEOUT_MS = 5_000;
/** A leader that is cut off never closes its event stream, so only the other masters can tell of the election. */
const WATCH_INTERVAL_MS = 1_000;

/** Queries `/redirect` on each base URL in turn. One shared URL, such as `http://leader.mesos:5050`, also works. */
export function createRedirectLeaderFinder(bases: () => readonly string[], caller: Caller): LeaderFinder {
  const next = roundRobin(bases);
  const stopped = new AbortController();
  /** Each master's last answer. Only a new answer counts, so that masters that disagree cannot cause a loop. */
  const answers = new Map<string, string>();
  const pending = new Set<string>();
  let found: string | undefined;
  let elected: string | undefined;

  const ask = async (base: string, signal: AbortSignal): Promise<string> => {
    const url = `${base.replace(/\/+$/, "")}/redirect`;
    const answer = await sendRequest(caller, { method: "GET", url, signal, timeoutMs: REDIRECT_TIMEOUT_MS });
    const target = redirectTarget(url, answer.status, answer.header("location"));
    if (target === undefined) throw await readHttpError(answer, url);
    for await (const _ of answer.body) break;
    return new URL(target).origin;
  };
  const check = async (base: string, changed: () => void): Promise<void> => {
    pending.add(base);
    // `find` reports the errors.
    const leader = await ask(base, stopped.signal).catch(() => undefined);
    pending.delete(base);
    if (leader === undefined || leader === answers.get(base)) return;
    answers.set(base, leader);
    if (leader === found) return;
    [found, elected] = [leader, leader];
    changed();
  };
  return {
    async find(signal) {
      const announced = elected;
      elected = undefined;
      found = announced ?? (await ask(next(), signal));
      return found;
    },
    watch(changed) {
      const cancel = startTimer(caller.clock, "mesos-leader", WATCH_INTERVAL_MS, () => {
        for (const base of bases()) if (!pending.has(base)) void check(base, changed);
      });
      stopped.signal.addEventListener("abort", cancel);
    },
    stop: async () => stopped.abort(),
  };
}

/**
 * Returns the redirect target, or undefined if the response is not a redirect. Mesos omits the scheme
 * (`//host:port/path`). Throws a NetError `permission` for a downgrade from HTTPS, which would expose the token.
 */
export function redirectTarget(url: string, status: number, location: string | undefined): string | undefined {
  if ((status !== 307 && status !== 308) || location === undefined) return undefined;
  const target = URL.parse(location, url);
  if (target === null || (target.protocol !== "http:" && target.protocol !== "https:")) return undefined;
  if (url.startsWith("https:") && target.protocol !== "https:") {
    throw new NetError("permission", {
      tried: `follow the redirect from ${url}`,
      reason: `the redirect points to ${target.origin}, without TLS`,
      remedy: "enable HTTPS on all Mesos masters",
    });
  }
  return target.href;
}

function roundRobin(listBases: () => readonly string[]): () => string {
  let index = -1;
  return () => {
    const bases = listBases();
    index = (index + 1) % Math.max(1, bases.length);
    const base = bases[index];
    if (base === undefined)
      throw new NetError("unavailable", { tried: "find the leading Mesos master", reason: "no master is known yet" });
    return base;
  };
}
