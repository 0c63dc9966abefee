import { lookup } from "node:dns/promises";
import type { StoredPool } from "../../cluster/definition/kinds/pool.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Config } from "../../host/config.ts";
import type { Balancer } from "../../l7lb/balancer.ts";
import type { CompileOptions } from "../../l7lb/edge-lb/compile.ts";
import { readDocument } from "../../l7lb/edge-lb/document.ts";
import { DocumentTable } from "../../l7lb/edge-lb/table.ts";
import type { PoolProblem, PoolReport } from "../../l7lb/report.ts";
import type { CertificateStore } from "../../l7lb/tls/store.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { balancerResources } from "./resources.ts";
import { startBalancer } from "./start-balancer.ts";

/** Interval between DNS lookups of backend hostnames. */
const LOOKUP_INTERVAL_MS = 5000;

export interface DocumentDependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly source: ClusterSource;
  readonly certificateStore: CertificateStore;
  /**
   * The names of this node's built-in pools. A pool definition cannot use these names, because a pool's name identifies
   * its HAProxy process and files.
   */
  readonly reservedNames: readonly string[];
  /** Called after the pools change. */
  readonly onChange: () => void;
}

interface RunningPool {
  readonly stored: StoredPool;
  readonly table?: DocumentTable;
  readonly balancer?: Balancer;
  readonly problem?: string;
}

/** Runs one HAProxy for each Edge-LB pool definition. */
export class RunningDocuments {
  readonly #dependencies: DocumentDependencies;
  readonly #pools = new Map<string, RunningPool>();
  readonly #addresses = new Map<string, string>();
  readonly #cancels: Cancel[];
  #syncing: Promise<void> = Promise.resolve();

  constructor(dependencies: DocumentDependencies) {
    this.#dependencies = dependencies;
    const { source } = dependencies;
    this.#cancels = [
      source.facts.view.subscribe((delta) => {
        for (const { table, balancer } of this.#pools.values()) {
          const touched = table?.change(delta);
          if (touched !== undefined && touched.size > 0) balancer?.change(touched, false);
        }
      }),
      source.pools.subscribe(() => this.#sync()),
      every(systemClock, LOOKUP_INTERVAL_MS, () => void this.#resolveHostnames()),
    ];
    this.#sync();
  }

  *reports(): Generator<PoolReport> {
    for (const [name, { table, balancer, problem }] of this.#pools) {
      const problems = function* (): Generator<PoolProblem> {
        if (problem !== undefined)
          yield { object: `pool ${name}`, problem, remedy: "correct the pool definition with `dcos-net pool update`" };
        for (const { backend: object, ...refusal } of balancer?.refusals ?? []) yield { object, ...refusal };
      };
      yield { name, pool: () => table?.pool() ?? EMPTY_POOL, balancer: () => balancer, problems };
    }
  }

  /** Updates all pools. Call this method after the certificates change. */
  refresh(): void {
    // Retry failed pools, which may have been missing a certificate.
    if ([...this.#pools.values()].some(({ problem }) => problem !== undefined)) this.#sync();
    for (const { table, balancer } of this.#pools.values()) {
      try {
        table?.refresh();
        balancer?.change([], true);
      } catch (error) {
        this.#dependencies.log.error("a pool goes on as it was", { problem: messageOf(error) });
      }
    }
  }

  /** Stops managing the pools, but leaves their HAProxy processes running. */
  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.#syncing;
    await Promise.all([...this.#pools.values()].map(({ balancer }) => balancer?.stop()));
  }

  #sync(): void {
    this.#syncing = this.#syncing.then(async () => {
      const { source, onChange } = this.#dependencies;
      for (const [name, stored] of source.pools.latest()) {
        const running = this.#pools.get(name);
        if (!Bun.deepEquals(running?.stored, stored) || running?.problem !== undefined)
          await this.#replace(name, stored);
      }
      void this.#resolveHostnames();
      onChange();
    });
  }

  async #replace(name: string, stored: StoredPool): Promise<void> {
    const { document } = stored;
    await this.#pools.get(name)?.balancer?.stop();
    this.#pools.delete(name);
    if (this.#dependencies.reservedNames.includes(name)) {
      if (document !== undefined) this.#pools.set(name, { stored, problem: RESERVED_NAME });
      return;
    }
    if (document === undefined) await this.#stopPool(name);
    else this.#pools.set(name, this.#startPool(name, stored));
    this.#dependencies.log.info("pool", { name, state: document === undefined ? "deleted" : "served" });
  }

  #startPool(name: string, stored: StoredPool): RunningPool {
    const { config, files, log, source, certificateStore } = this.#dependencies;
    try {
      const table = new DocumentTable(readDocument(JSON.parse(stored.document ?? "")), {
        addresses: source.self.addresses,
        compile: () => buildCompileOptions(certificateStore),
        addressOf: (host) => this.#addresses.get(host),
      });
      table.begin(source.facts.view.snapshot());
      const balancer = startBalancer({
        config,
        files,
        log,
        name,
        certificateStore,
        source: { pool: () => table.pool(), backend: (backend) => table.backend(backend) },
      });
      return { stored, table, balancer };
    } catch (error) {
      const problem = messageOf(error);
      log.error("pool not served", { name, problem });
      return { stored, problem };
    }
  }

  /** Stops the HAProxy of a deleted pool. */
  async #stopPool(name: string): Promise<void> {
    const { config, log } = this.#dependencies;
    for (const { pool, remove } of balancerResources({ config })) {
      if (pool !== name) continue;
      try {
        await remove();
      } catch (error) {
        log.error("balancer of a deleted pool not ended", { name, problem: messageOf(error) });
      }
    }
  }

  async #resolveHostnames(): Promise<void> {
    for (const name of new Set([...this.#pools.values()].flatMap(({ table }) => [...(table?.names() ?? [])]))) {
      const found = await lookup(name).catch(() => undefined);
      if (found === undefined || found.address === this.#addresses.get(name)) continue;
      this.#addresses.set(name, found.address);
      // Update every pool, because several pools can use the same hostname.
      for (const { table, balancer } of this.#pools.values()) {
        balancer?.change(table?.pool().backends.keys() ?? [], false);
      }
    }
  }
}

const RESERVED_NAME =
  "the pool name is reserved for this node's label or Admin Router load balancer; choose another name";
const EMPTY_POOL = { frontends: [], backends: new Map(), routes: [], applications: new Map() };

export function buildCompileOptions(certificateStore: CertificateStore): CompileOptions {
  const { list, revision, clientAuthorities } = certificateStore;
  return {
    tls: { list, revision, ...(clientAuthorities !== undefined && { clientAuthorities }) },
    certificate: (name) => certificateStore.pathOf(name),
  };
}
