import type { Nftables } from "../../kernel/nft/nftables.ts";
import type { TimedSetReader } from "../../kernel/nft/timed-set.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { applyCommands, changesChain } from "../../kernel/packet-path/rules/commands.ts";
import type { Command } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { Baseline, type CounterSample } from "./counters-baseline.ts";
import { EdgeSums } from "./counters-edges.ts";
import type { Checkpoint, CheckpointFile } from "./counters-file.ts";
import type { TrafficReading } from "./edge.ts";
import {
  COUNTER_TIMEOUT_MS,
  type CounterTable,
  EDGE_SETS,
  IP_COUNTERS,
  OVERFLOW_SET,
  RESUMED_SETS,
  RESUMED_TIMEOUT_MS,
  type TableInput,
  TRAFFIC_TABLE,
} from "./table.ts";

export interface CountersOptions {
  readonly nftables: Nftables;
  readonly sets: Pick<TimedSetReader, "read">;
  readonly file: Pick<CheckpointFile, "load" | "save">;
  readonly clock: Pick<Clock, "now" | "monotonic">;
}

/** Maintains the traffic table and reads its counters. Make one call at a time. */
export class TrafficCounters {
  readonly #options: CountersOptions;
  readonly #table: ManagedTable;
  readonly #layout: CounterTable;
  /** Identifies the layout that this program expects. */
  readonly #layoutHash: string;
  #checkpoint: Checkpoint | undefined;
  #input: TableInput | undefined;
  /** The commands with which this process has last written the chains. */
  #chains: readonly Command[] | undefined;
  #isSaved = true;

  constructor(options: CountersOptions, layout = IP_COUNTERS) {
    this.#layout = layout;
    this.#layoutHash = Bun.hash(layout.declarations.join()).toString(16);
    this.#options = options;
    this.#table = new ManagedTable(options.nftables, TRAFFIC_TABLE, { family: layout.family });
  }

  /** Returns true if the table has this input and no other program has changed it. */
  isInSync(input: TableInput): boolean {
    return input === this.#input && this.#checkpoint?.fingerprint === this.#fingerprint();
  }

  /**
   * Creates, adopts or updates the table. A table that another program has changed is replaced, because it may have
   * been restored from a saved ruleset with counters that were already reported.
   */
  async reconcile(input: TableInput): Promise<void> {
    if (this.isInSync(input)) return;
    const { nftables, file, clock } = this.#options;
    const known = this.#checkpoint ?? (await file.load());
    const { declarations, buildContents } = this.#layout;
    const kept = known?.fingerprint === this.#fingerprint() ? known : undefined;
    const contents = buildContents(input);
    const [sets, chains] = [contents.filter((each) => !changesChain(each)), contents.filter(changesChain)];
    // A new container changes only the sets, and the rules take several times as long to load.
    const update = Bun.deepEquals(chains, this.#chains) ? sets : contents;
    this.#chains = undefined;
    if (kept === undefined) this.#table.rewrite((writer) => writer.replace([...declarations, ...contents]));
    else this.#table.rewrite(() => applyCommands(nftables, update));
    this.#chains = chains;
    const values = kept ?? { readAt: clock.monotonic(), overflow: 0, baseline: new Baseline() };
    this.#input = input;
    this.#checkpoint = { ...values, fingerprint: this.#fingerprint() };
    this.#isSaved = false;
  }

  /** Returns the traffic since the previous reading, or undefined if the table must be reconciled first. */
  async read(): Promise<TrafficReading | undefined> {
    const { nftables, clock } = this.#options;
    const checkpoint = this.#checkpoint;
    if (checkpoint === undefined) return undefined;
    const { baseline } = checkpoint;
    const [readAt, at] = [clock.monotonic(), clock.now()];
    const samples: CounterSample[] = [];
    const resumedAt = new Map<string, number>();
    for (const family of FAMILIES) await this.#readFamily(family, baseline, samples, resumedAt);
    const overflows = nftables.rawElements(this.#layout.family, TRAFFIC_TABLE, OVERFLOW_SET) ?? [];
    if (checkpoint.fingerprint !== this.#fingerprint()) return undefined;
    const sums = new EdgeSums();
    await forEachSliced(samples, (sample) => {
      const delta = baseline.advance(sample, resumedAt.get(sample.key));
      if (delta !== undefined) sums.add(delta);
    });
    await forEachSliced(baseline.samples.values(), (sample) => baseline.forgetIfExpired(sample, readAt));
    const total = overflows.reduce((sum, { packets = 0 }) => sum + packets, 0);
    const overflow = total >= checkpoint.overflow ? total - checkpoint.overflow : total;
    const edges = sums.list();
    this.#checkpoint = { ...checkpoint, readAt, overflow: total };
    this.#isSaved &&= edges.length === 0 && overflow === 0;
    return { at, intervalMs: Math.max(1, Math.min(readAt - checkpoint.readAt, COUNTER_TIMEOUT_MS)), edges, overflow };
  }

  /** Saves the values that have been read, if they have changed. */
  async save(): Promise<void> {
    if (this.#isSaved || this.#checkpoint === undefined) return;
    await this.#options.file.save(this.#checkpoint);
    this.#isSaved = true;
  }

  async #readFamily(family: Family, baseline: Baseline, samples: CounterSample[], resumedAt: Map<string, number>) {
    const { sets, clock } = this.#options;
    const ambiguous = new Set<string>();
    await sets.read(EDGE_SETS[family], ({ key, packets = 0, bytes, expiresMs }) => {
      const readAt = clock.monotonic();
      const sample = { key, packets, bytes, readAt, expiresAt: readAt + expiresMs };
      samples.push(sample);
      if (baseline.isAmbiguous(sample)) ambiguous.add(key);
    });
    if (ambiguous.size === 0) return;
    await sets.read(RESUMED_SETS[family], ({ key, expiresMs }) => {
      if (ambiguous.has(key)) resumedAt.set(key, clock.monotonic() + expiresMs - RESUMED_TIMEOUT_MS);
    });
  }

  #fingerprint(): string {
    return Bun.hash(`${this.#layoutHash} ${this.#table.fingerprint()}`).toString(16);
  }
}
