import { type Fact, isNameOfKind } from "../../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../../facts/gossiped.ts";
import { Publisher } from "../../facts/publisher.ts";
import { FactView } from "../../facts/view.ts";
import type { LogEntry } from "../../gossip/log-entry.ts";
import type { NodeState } from "../../gossip/state.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { NodeFacts } from "./node-facts.ts";

export interface LocalFactsOptions {
  readonly id: string;
  /** State saved by the previous run, if any. */
  readonly previousState?: NodeState | undefined;
  readonly clock: Pick<Clock, "now">;
  readonly log: Log;
  /** Called whenever the published facts change. */
  readonly onChange?: () => void;
}

/**
 * Fact storage for a node without gossip. Published facts appear in the local view immediately, and `state` exports
 * them for the next run.
 */
export class LocalFacts implements NodeFacts {
  readonly id: string;
  readonly view: FactView;
  readonly publisher: Publisher;
  readonly #options: LocalFactsOptions;
  readonly #published = new Map<string, LogEntry>();
  #version = 0;

  constructor(options: LocalFactsOptions) {
    const { id, previousState, clock } = options;
    this.id = id;
    this.view = new FactView(id);
    this.#options = options;
    this.publisher = new Publisher({ owner: id, now: () => clock.now(), write: (values) => this.#write(values) });
    const ownLog = previousState?.logs.find(({ owner }) => owner === id);
    if (ownLog !== undefined) this.#write(ownLog.entries);
    this.publisher.workloads.inherit(this.view.ownedBy(id, "workload").map(({ body }) => body));
  }

  withdrawStale(kinds: readonly Fact["kind"][]): void {
    const stale = [...this.#published.keys()].filter(
      (key) => isNameOfKind(key, kinds) && !this.publisher.hasStatement(key),
    );
    if (stale.length > 0) this.#write(stale.map((key) => ({ key, value: undefined })));
  }

  /** Returns the published facts in write order. */
  state(): NodeState {
    const entries = [...this.#published.values()];
    const logs = [{ owner: this.id, generation: 1, version: this.#version, entries }];
    return { savedAt: this.#options.clock.now(), generation: 1, members: [], logs };
  }

  #write(values: readonly GossipedValue[]): void {
    for (const { key, value } of values) {
      // Delete first, so that a rewritten key moves to the end of the map.
      this.#published.delete(key);
      if (value !== undefined) this.#published.set(key, { key, version: ++this.#version, value });
    }
    const { log, onChange } = this.#options;
    const onRefused = (error: Error): void => log.warn("fact refused", { problem: error.message });
    this.view.apply(changesFromGossip(this.id, values, onRefused, (bytes) => this.publisher.factForBytes(bytes)));
    onChange?.();
  }
}
