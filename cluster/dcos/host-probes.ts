import { LIMIT } from "../../facts/limit.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";

const INTERVAL_MS = 10_000;
const PARALLEL_PROBES = 64;
const FAILURES_TO_REPORT = 2;

export interface HostProbesOptions {
  /** Returns the addresses to probe in the next round. */
  readonly hosts: () => readonly string[];
  /** Resolves to false if the host does not respond at all. Never rejects. */
  readonly probeHost: (address: string) => Promise<boolean>;
  /** Called after each round. */
  readonly report: (silentHosts: readonly string[]) => void;
  readonly clock: Clock;
}

/**
 * Detects failed hosts that take no part in gossip. DC/OS configures Mesos to wait five minutes before it reports such
 * a host. A host that has never responded is not reported, because a firewall may block the probes.
 */
export function startHostProbes({ hosts, probeHost, report, clock }: HostProbesOptions): Cancel {
  /** Consecutive failures of each host that has responded at least once. */
  let failures = new Map<string, number>();
  let isStopped = false;
  const runRound = async (): Promise<void> => {
    const next = new Map<string, number>();
    const queue = hosts().values();
    const probeQueue = async (): Promise<void> => {
      for (const host of queue) {
        if (isStopped) return;
        const before = failures.get(host);
        if (await probeHost(host)) next.set(host, 0);
        else if (before !== undefined) next.set(host, before + 1);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_PROBES }, probeQueue));
    if (isStopped) return;
    failures = next;
    const silent = [...failures].flatMap(([host, count]) => (count >= FAILURES_TO_REPORT ? host : []));
    report(silent.sort().slice(0, LIMIT.silentHosts));
    cancel = clock.schedule(INTERVAL_MS, () => void runRound());
  };
  let cancel = clock.schedule(INTERVAL_MS, () => void runRound());
  return () => {
    isStopped = true;
    cancel();
  };
}
