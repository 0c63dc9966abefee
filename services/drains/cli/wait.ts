import type { Clock } from "../../../lib/clock.ts";
import { formatList } from "../../../lib/log.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import { formatCount } from "../../../lib/text/count.ts";
import type { DrainProgress } from "../api/progress.ts";

/** Each poll makes every node read its connection table. */
const POLL_INTERVAL_MS = 1000;
/** A count can miss a connection that was being opened while its node applied the drain. */
const CONFIRMATIONS = 2;

export interface WaitOptions {
  readonly request: () => Promise<DrainProgress>;
  readonly note: (text: string) => void;
  readonly clock: Clock;
  readonly timeoutMs: number;
}

/** Polls until the drain is complete or the time is up, and returns the last progress. */
export async function waitForDrain({ request, note, clock, timeoutMs }: WaitOptions): Promise<DrainProgress> {
  let progress: DrainProgress = { isComplete: false, connections: 0, nodes: [], unknown: [] };
  let printed = "";
  const poll = async (): Promise<boolean> => {
    for (let confirmed = 0; confirmed < CONFIRMATIONS; confirmed++) {
      progress = await request();
      if (progress.isComplete) continue;
      const text = describeProgress(progress);
      if (text !== printed) note(`waiting: ${text}`);
      printed = text;
      return false;
    }
    return true;
  };
  await pollUntil(clock, timeoutMs, poll, { fixedMs: POLL_INTERVAL_MS });
  return progress;
}

/** Describes an incomplete drain. */
export function describeProgress({ connections, nodes, unknown }: DrainProgress): string {
  const sources = nodes.map(({ name, l4, l7 }) => `${name} (layer 4: ${l4}, layer 7: ${l7})`);
  const gaps = [...Map.groupBy(unknown, ({ cause }) => cause)].map(
    ([cause, group]) => `no count from ${formatList(group.map(({ name }) => name))}: ${cause}`,
  );
  const open = connections === 0 ? [] : [`${formatCount(connections, "open connection")} from ${formatList(sources)}`];
  return [...open, ...gaps].join("; ");
}
