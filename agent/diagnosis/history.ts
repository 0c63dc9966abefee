import { History } from "../../api/history.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Finding } from "../../diagnosis/finding.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { every } from "../../lib/every.ts";

/** Findings are polled because they have no change notification. */
const POLL_INTERVAL_MS = 5000;

/** Records cluster changes while the agent runs. */
export class RunningHistory {
  readonly history = new History(() => systemClock.now());
  readonly #cancels: readonly Cancel[];

  constructor(source: Pick<ClusterSource, "facts" | "isSettled" | "self">, findings: () => readonly Finding[]) {
    const { name } = source.self;
    this.history.add({ kind: "agent", object: name, text: "agent started", condition: "ok" });
    this.#cancels = [
      // Nodes and tasks discovered during the initial sync are not cluster changes.
      source.facts.view.subscribe((delta, snapshot) => {
        if (source.isSettled) this.history.recordDelta(delta, snapshot);
      }),
      every(systemClock, POLL_INTERVAL_MS, () => this.history.recordFindings(findings())),
    ];
  }

  stop(): void {
    for (const cancel of this.#cancels) cancel();
  }
}
