import type { Cancel } from "../../lib/clock.ts";
import type { DocumentReport } from "../edge-lb/report.ts";
import { type DocumentDependencies, DocumentPool } from "./document-pool.ts";

/** Runs one HAProxy for each Edge-LB pool definition that is placed on this node. */
export class RunningDocuments {
  readonly #dependencies: DocumentDependencies;
  readonly #pools = new Map<string, DocumentPool>();
  readonly #cancels: Cancel[];

  constructor(dependencies: DocumentDependencies) {
    this.#dependencies = dependencies;
    const { source } = dependencies;
    this.#cancels = [
      source.facts.view.subscribe((delta) => {
        for (const pool of this.#pools.values()) pool.applyDelta(delta);
      }),
      source.pools.subscribe(() => this.#sync()),
    ];
    const cancelBindings = dependencies.bindings?.subscribe(() => {
      for (const pool of this.#pools.values()) pool.applyBindings();
    });
    if (cancelBindings !== undefined) this.#cancels.push(cancelBindings);
    // Include deleted pools, because their HAProxy can have outlived the previous run of the agent.
    for (const name of source.pools.latest().keys()) this.#add(name);
  }

  /** Lists the pools that are placed on this node, and the pools whose HAProxy has not stopped yet. */
  *reports(): Generator<DocumentReport> {
    for (const pool of this.#pools.values()) if (pool.isPresent) yield pool.report;
  }

  /** Updates all pools. Call this method after the certificates change. */
  refresh(): void {
    for (const pool of this.#pools.values()) pool.refresh();
  }

  /** Stops managing the pools, but leaves their HAProxy processes running. */
  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await Promise.all([...this.#pools.values()].map((pool) => pool.stop()));
  }

  #sync(): void {
    for (const [name, stored] of this.#dependencies.source.pools.latest()) {
      const pool = this.#pools.get(name);
      if (pool !== undefined) pool.update(stored);
      else if (stored.document !== undefined) this.#add(name);
    }
  }

  #add(name: string): void {
    this.#pools.set(name, new DocumentPool(name, this.#dependencies, () => this.#pools.delete(name)));
  }
}
