import { useEffect, useMemo, useState } from "preact/hooks";
import { MAX_PAIRS, type TrafficReport } from "../../diagnosis/traffic/report.ts";
import type { ApiError } from "../stream.ts";
import { browserNow } from "../time.tsx";
import { classifyParties } from "./parties.ts";

/** The parameters of `GET /v1/traffic`, which are also the options of `dcos-net traffic`. */
export type Filter = {
  readonly [Name in "service" | "direction" | "node" | "vip" | "protocol" | "minutes"]?: string | undefined;
};

export interface Polled {
  /** The last report, which is outdated if `problem` is set. */
  readonly report?: TrafficReport | undefined;
  readonly problem?: string;
}

const POLL_INTERVAL_MS = 5000;
/** Each request calls every node, so a large cluster is polled less often. */
const INTERVAL_PER_NODE_MS = 100;
const TIMEOUT_MS = 20_000;

/** Polls the report while the tab is visible. The event stream cannot carry it, because other nodes can be slow. */
export function useTraffic(filter: Filter, dnsAddresses: readonly string[] = []): Polled {
  const entries = Object.entries(filter).filter((entry): entry is [string, string] => entry[1] !== undefined);
  const url = `../v1/traffic?${new URLSearchParams([...entries, ["limit", `${MAX_PAIRS}`]])}`;
  const [polled, setPolled] = useState<Polled & { readonly url?: string }>({});
  useEffect(() => {
    const leaving = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const poll = async (): Promise<void> => {
      const start = browserNow();
      const result = document.hidden ? undefined : await request(url, leaving.signal);
      if (leaving.signal.aborted) return;
      if (result !== undefined)
        setPolled((before) => ({ url, report: before.url === url ? before.report : undefined, ...result }));
      const nodes = result?.report?.nodes.length ?? 0;
      const delay = Math.max(POLL_INTERVAL_MS, nodes * INTERVAL_PER_NODE_MS, browserNow() - start);
      timer = setTimeout(poll, result === undefined ? 500 : delay);
    };
    void poll();
    return () => {
      leaving.abort();
      clearTimeout(timer);
    };
  }, [url]);
  const report = useMemo(
    () => polled.report && classifyParties(polled.report, dnsAddresses),
    [polled.report, dnsAddresses.join()],
  );
  return polled.url === url ? { ...polled, report } : {};
}

async function request(url: string, leaving: AbortSignal): Promise<Polled> {
  try {
    const response = await fetch(url, { signal: AbortSignal.any([leaving, AbortSignal.timeout(TIMEOUT_MS)]) });
    const body: unknown = await response.json();
    if (response.ok) return { report: body as TrafficReport };
    const { tried, said, remedy } = (body as { readonly error: ApiError }).error;
    return { problem: [said ?? tried, remedy].filter(Boolean).join("; ") };
  } catch {
    return { problem: "the agent did not respond" };
  }
}
