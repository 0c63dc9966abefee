import type { ApiState } from "../../agent/http/state.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { type Cancel, type Clock, systemClock } from "../../lib/clock.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import { History } from "./history.ts";
import type { HistoryFile } from "./history-file.ts";
import { LocalChanges, type LocalState } from "./local-changes.ts";

/** Findings, repairs and certificates are polled because they have no change notification. */
const POLL_INTERVAL_MS = 5000;
const SAVE_INTERVAL_MS = 60_000;

/** Records cluster changes while the agent runs. */
export class RunningHistory {
  readonly history = new History(() => systemClock.now());
  readonly #cancels: readonly Cancel[];
  readonly #file: HistoryFile | undefined;

  constructor(
    clock: Clock,
    source: Pick<ClusterSource, "facts" | "isSettled" | "self">,
    state: LocalState,
    findings: ApiState["findings"],
    file?: HistoryFile,
  ) {
    const { history } = this;
    const where = source.self.name;
    this.#file = file;
    file?.restore(history);
    history.add({ kind: "agent", object: "Agent", text: "started", where, condition: "ok" });
    const local = new LocalChanges(state, where);
    let previous = source.facts.view.snapshot().inventory;
    this.#cancels = [
      // Nodes and workloads discovered during the initial sync are not cluster changes.
      source.facts.view.subscribe((delta, snapshot) => {
        if (source.isSettled) history.recordDelta(delta, snapshot, previous);
        previous = snapshot.inventory;
      }),
      startTimer(clock, "history", [POLL_INTERVAL_MS, REST_MS], () => {
        for (const change of local.poll()) history.add(change);
        history.recordFindings(findings());
      }),
      startTimer(clock, "history-file", SAVE_INTERVAL_MS, () => file?.save(history)),
    ];
  }

  stop(): void {
    for (const cancel of this.#cancels) cancel();
    this.#file?.save(this.history);
  }
}
