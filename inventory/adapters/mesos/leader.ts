import { NetError } from "../../../lib/error.ts";
import { type Caller, readHttpError, sendRequest } from "./http.ts";

/** Finds the leading Mesos master. */
export interface LeaderFinder {
  /**
   * Returns the base URL of the leader, or of a master that redirects to it. Throws a NetError `unavailable` if none is
   * found. Call again after an error or after that master fails.
   */
  find(signal: AbortSignal): Promise<string>;
  /** Registers the single callback for leader changes. Finders without change notifications never call it. */
  watch(changed: () => void): void;
  stop(): Promise<void>;
}

const REDIRECT_TIMEOUT_MS = 5_000;

/** Queries `/redirect` on each base URL in turn. One shared URL, such as `http://leader.mesos:5050`, also works. */
export function createRedirectLeaderFinder(bases: () => readonly string[], caller: Caller): LeaderFinder {
  const next = roundRobin(bases);
  return {
    async find(signal) {
      const url = `${next()}/redirect`;
      const answer = await sendRequest(caller, { method: "GET", url, signal, timeoutMs: REDIRECT_TIMEOUT_MS });
      const target = redirectTarget(url, answer.status, answer.header("location"));
      if (target === undefined) throw await readHttpError(answer, url);
      for await (const _ of answer.body) break;
      return new URL(target).origin;
    },
    watch: () => {},
    stop: async () => {},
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
      said: `the redirect points to ${target.origin}, without TLS`,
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
      throw new NetError("unavailable", { tried: "find the leading Mesos master", said: "no master is known yet" });
    return base.replace(/\/+$/, "");
  };
}
