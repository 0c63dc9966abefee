import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { TimedSetReader } from "../../../kernel/nft/timed-set.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { TrafficCounters } from "../counters.ts";
import type { TrafficFeed } from "../counters-feed.ts";
import { CheckpointFile } from "../counters-file.ts";
import { READING_INTERVAL_MS } from "../edge.ts";
import { type HostClients, type TableInput, TRAFFIC_TABLE } from "../table.ts";
import { NeighborCounters } from "./neighbors.ts";
import { chooseHostClients, computeTableInput, TaskCounts } from "./table-input.ts";

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "files" | "clock" | "retries" | "state" | "log"> & {
  readonly view: ClusterSource["facts"]["view"];
};

interface Opened {
  readonly sets: TimedSetReader;
  readonly counters: TrafficCounters;
  readonly neighbors: NeighborCounters;
}

/** The interval between checks of the table and its input. */
const POLL_INTERVAL_MS = 2000;
const POLLS_PER_READING = READING_INTERVAL_MS / POLL_INTERVAL_MS;
const OPERATION = "count traffic";

/** Keeps the traffic table in place, and publishes a reading every 10 seconds. */
export class TrafficCounting implements RunningFeature {
  readonly #dependencies: Dependencies;
  readonly #feed: TrafficFeed;
  readonly #cancels: readonly Cancel[];
  #overlay: AppliedOverlay | undefined;
  #opened: Opened | undefined;
  #input:
    | { readonly overlay: AppliedOverlay | undefined; readonly key: string; readonly value: TableInput }
    | undefined;
  #pass: Promise<void> | undefined;
  #polls = 0;
  readonly #tasks: TaskCounts;

  constructor(dependencies: Dependencies, feed: TrafficFeed) {
    this.#dependencies = dependencies;
    this.#feed = feed;
    this.#tasks = new TaskCounts(dependencies.view.snapshot().inventory.registrations.values());
    feed.setStatus({ state: "on" });
    this.#cancels = [
      startTimer(dependencies.clock, "counters", [POLL_INTERVAL_MS, READING_INTERVAL_MS], ({ intervalMs }) =>
        this.#poll(intervalMs),
      ),
      // The first connections to a new virtual IP must not wait for a poll.
      dependencies.view.subscribe(({ registrations: tasks }) => {
        this.#tasks.change(tasks);
        if (this.#overlay !== undefined && this.#input?.value.hostClients !== this.#chooseHostClients())
          this.#start(false);
      }, dependencies.clock),
    ];
  }

  overlayApplied(overlay: AppliedOverlay): void {
    const isFirst = this.#overlay === undefined;
    this.#overlay = overlay;
    if (isFirst) this.#start(false);
  }

  /** The table keeps counting, and the next run reports that traffic. */
  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.#pass;
    await this.#opened?.sets.close();
    await this.#opened?.neighbors.close();
    this.#dependencies.retries.cancel(OPERATION);
    this.#feed.setStatus({ state: "off" });
  }

  #poll(intervalMs: number): void {
    const isDue = ++this.#polls >= POLLS_PER_READING || intervalMs >= READING_INTERVAL_MS;
    // Without the overlay, a restarted agent would remove its containers from the table. Failed transactions are slow.
    const canPoll = this.#overlay !== undefined && this.#feed.status().state === "on";
    if (isDue || canPoll) this.#start(isDue);
  }

  #start(isReadingDue: boolean): void {
    this.#pass ??= this.#run(isReadingDue).finally(() => {
      this.#pass = undefined;
    });
  }

  async #run(isReadingDue: boolean): Promise<void> {
    const { retries } = this.#dependencies;
    if (isReadingDue) this.#polls = 0;
    try {
      const { counters, neighbors } = this.#open();
      const input = this.#currentInput();
      await counters.reconcile(input);
      await neighbors.reconcile(input);
      const reading = isReadingDue ? await counters.read() : undefined;
      if (reading !== undefined)
        await this.#feed.publish({ ...reading, edges: reading.edges.concat(await neighbors.read(reading.edges)) });
      await counters.save();
      this.#feed.setStatus({ state: "on" });
      retries.note(OPERATION, undefined);
    } catch (error) {
      const problem = messageOf(error);
      this.#feed.setStatus({ state: "failed", problem });
      retries.note(OPERATION, `${problem}; to run without the service map, set traffic_counters to off`);
    }
  }

  #open(): Opened {
    const { config, kernel, files, clock } = this.#dependencies;
    if (this.#opened !== undefined) return this.#opened;
    const sets = new TimedSetReader("inet", TRAFFIC_TABLE);
    const file = new CheckpointFile(files, clock, config.run_dir);
    const counters = new TrafficCounters({ nftables: kernel.nftables, sets, file, clock });
    this.#opened = { sets, counters, neighbors: new NeighborCounters(this.#dependencies) };
    return this.#opened;
  }

  #chooseHostClients(): HostClients {
    const { config, state } = this.#dependencies;
    return chooseHostClients(config, this.#tasks, VIP_STATE.read(state)?.current()?.dataplane.kind === "nftables");
  }

  /** Returns the same object until the input changes. An overlay pass follows every change of the host's addresses. */
  #currentInput(): TableInput {
    const { config, kernel } = this.#dependencies;
    const overlay = this.#overlay;
    const known = this.#input;
    const hostClients = this.#chooseHostClients();
    const key = [hostClients, config.traffic_counters, config.l4lb_pool, config.l4lb_pool6].join();
    if (overlay !== undefined && overlay === known?.overlay && key === known.key) return known.value;
    const value = computeTableInput(config, kernel, overlay, hostClients);
    this.#input = {
      overlay,
      key,
      value: known !== undefined && Bun.deepEquals(known.value, value) ? known.value : value,
    };
    return this.#input.value;
  }
}
