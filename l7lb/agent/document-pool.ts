import type { Config } from "../../agent/config/config.ts";
import type { StoredPool } from "../../cluster/definition/kinds/pool.ts";
import { hasRawText } from "../../cluster/definition/pool-raw-text.ts";
import { readNodeL7 } from "../../cluster/view/node-l7.ts";
import type { ViewDelta } from "../../facts/view.ts";
import { dcosFragment } from "../../lib/dcos/label.ts";
import { POOL_FRAMEWORK, VIP_ZONE } from "../../lib/dcos/names.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Balancer } from "../balancer.ts";
import { type CompileOptions, compile } from "../edge-lb/compile.ts";
import { readDocument } from "../edge-lb/document.ts";
import { isPlacedOn, readPlacement } from "../edge-lb/placement.ts";
import { formatRemark, selectRemarks } from "../edge-lb/remark.ts";
import type { DefinitionState, DocumentReport } from "../edge-lb/report.ts";
import { DocumentTable } from "../edge-lb/table.ts";
import { hideSecrets } from "../hide-secrets.ts";
import { EMPTY_POOL } from "../pool.ts";
import type { PoolProblem } from "../report.ts";
import type { CertificateStore } from "../tls/store.ts";
import { removeObsoleteBalancers } from "./resources.ts";
import { listManagementListeners } from "./settings.ts";
import { isStandalone } from "./standalone/lock.ts";
import { checkPool, type PoolDependencies, startBalancer } from "./start-balancer.ts";

/** Interval between attempts to apply a rejected definition. A certificate change starts an attempt immediately. */
const RECHECK_INTERVAL_MS = 10_000;
const BACKOFF_MS = { first: 250, max: 5000 };
const DEFINITION_REMEDY = "correct the pool definition with `dcos-net pool update`";

export interface DocumentDependencies extends PoolDependencies {
  /**
   * The names of this node's built-in pools. A pool definition cannot use these names, because a pool's name identifies
   * its HAProxy process and files.
   */
  readonly reservedNames: readonly string[];
  /** Called after the pools change. */
  readonly onChange: () => void;
}

/** A compiled definition. */
interface Version {
  readonly document: string;
  readonly table: DocumentTable;
  /** False if HAProxy rejects the configuration. */
  readonly isValid: boolean;
}

/**
 * Manages the life cycle of one pool on this node. Each pool has its own reconciliation loop, so a slow or failing pool
 * does not delay another. No public method throws.
 */
export class DocumentPool {
  readonly report: DocumentReport;
  readonly #name: string;
  /** The name of the pool's virtual IP. Its binding limits the frameworks of the backend tasks. */
  readonly #vipName: string;
  readonly #dependencies: DocumentDependencies;
  /** The file that holds the last accepted definition. */
  readonly #savedPath: string;
  readonly #onRemoved: () => void;
  readonly #controller: Controller;
  #latest: StoredPool | undefined;
  /** The stored definition that the last completed pass used. */
  #handled: StoredPool | undefined;
  /** True if the pool was deleted since the last pass, even if it was created again. */
  #wasDeleted = false;
  #isPlaced = false;
  #isClosed = false;
  #serving: Version | undefined;
  #balancer: Balancer | undefined;
  #savedDocument: string | undefined;
  /** True if the pool's ports may have changed since the last `onChange` call. */
  #hasChanged = false;
  /** True if the table may have missed a task update. */
  #isStale = false;
  /** The reason why the latest definition is not in effect. */
  readonly #rejection = new ProblemRegistry();
  #certificateProblem: string | undefined;
  #refreshes = 0;
  /** The error of the last pass, which the loop retries. */
  readonly #failure = new ProblemRegistry();

  /** Calls `onRemoved` once the pool is deleted and its HAProxy has stopped. The object is then no longer usable. */
  constructor(name: string, dependencies: DocumentDependencies, onRemoved: () => void) {
    this.#name = name;
    this.#vipName = `${dcosFragment(name)}.${POOL_FRAMEWORK}`;
    this.#dependencies = dependencies;
    this.#savedPath = `${dependencies.config.state_dir}/l7/${name}/definition.json`;
    this.#onRemoved = onRemoved;
    this.#latest = dependencies.source.pools.latest().get(name);
    this.report = {
      name,
      pool: () => this.#serving?.table.pool() ?? EMPTY_POOL,
      balancer: () => this.#balancer,
      problems: () => this.#listProblems(),
      sharedClaims: () => {
        const target = `${this.#vipName}.${VIP_ZONE}`;
        return Array.from(this.#serving?.table.sharedServices() ?? [], (cause) => ({ target, cause }));
      },
      state: () => this.#getState(),
      hasRawText: () => hasRawText(this.#serving?.document ?? ""),
      readConfig: () => {
        const text = this.#balancer?.configText();
        return text && hideSecrets(text);
      },
    };
    this.#controller = startController(dependencies.clock, {
      name: `pool/${name}`,
      run: () => this.#runPass(),
      pace: RECHECK_INTERVAL_MS,
      minGapMs: 0,
      backoff: BACKOFF_MS,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  /** True if the pool is placed on this node, or if its HAProxy may still be running. */
  get isPresent(): boolean {
    return this.#isPlaced || this.#serving !== undefined || this.#failure.get() !== undefined;
  }

  update(stored: StoredPool): void {
    if (Bun.deepEquals(stored, this.#latest)) return;
    this.#latest = stored;
    this.#wasDeleted ||= stored.document === undefined;
    this.#controller.request();
  }

  applyDelta(delta: ViewDelta): void {
    try {
      const touched = this.#serving?.table.change(delta);
      if (touched !== undefined && touched.size > 0) this.#balancer?.change(touched, false);
    } catch {
      // The next pass rebuilds the table, and reports the error if it occurs again.
      this.#isStale = true;
      this.#controller.request();
    }
  }

  applyBindings(): void {
    const touched = this.#serving?.table.rematch();
    if (touched !== undefined && touched.size > 0) this.#balancer?.change(touched, false);
  }

  /** Applies changed certificates, and retries a rejected definition. */
  refresh(): void {
    this.#refreshes += 1;
    try {
      this.#serving?.table.refresh();
      this.#certificateProblem = undefined;
      this.#balancer?.change(this.report.pool().backends.keys(), true);
    } catch (error) {
      this.#certificateProblem = messageOf(error);
      this.#dependencies.log.error("a pool goes on as it was", { name: this.#name, problem: messageOf(error) });
    }
    this.#hasChanged = true;
    this.#controller.request();
  }

  /** Stops managing the pool, but leaves its HAProxy running. */
  async stop(): Promise<void> {
    await this.#controller.stop();
    await this.#stopBalancer();
  }

  async #runPass(): Promise<void> {
    const wasPresent = this.isPresent;
    try {
      await this.#reconcile();
    } finally {
      const hasChanged = this.#hasChanged || this.isPresent !== wasPresent;
      this.#hasChanged = false;
      if (hasChanged) this.#dependencies.onChange();
    }
  }

  async #reconcile(): Promise<void> {
    if (this.#wasDeleted) await this.#close();
    const [stored, refreshes] = [this.#latest, this.#refreshes];
    if (stored?.document === undefined) await this.#close();
    else await this.#place(stored.document, stored.nodes);
    // A definition that was being validated has missed the certificate change.
    if (this.#refreshes !== refreshes) this.refresh();
    if (this.#isStale && this.#serving !== undefined) {
      this.#serve({ ...this.#serving, table: this.#compile(this.#serving.document) });
    }
    await this.#save();
    this.#handled = stored;
    this.#failure.clear();
    if (stored?.document === undefined && stored === this.#latest) {
      this.#controller.cancel();
      this.#onRemoved();
    }
  }

  #handleFailure(error: unknown): void {
    const problem = messageOf(error);
    if (this.#failure.note(problem)) {
      const fields = { name: this.#name, problem };
      this.#dependencies.log.error(this.#isPlaced ? "pool not served" : "balancer of a deleted pool not ended", fields);
    }
  }

  /** Serves the definition if it is placed on this node, and otherwise stops the pool. */
  async #place(document: string, selected: readonly string[] | undefined): Promise<void> {
    const { config, source, reservedNames } = this.#dependencies;
    const node = { ...source.self, ...readNodeL7(config) };
    let placementError: string | undefined;
    try {
      this.#isPlaced = isPlacedOn(node, () => readPlacement(JSON.parse(document)), selected);
    } catch (error) {
      this.#isPlaced = true;
      placementError = messageOf(error);
    }
    if (!this.#isPlaced) return this.#close();
    this.#isClosed = false;
    if (reservedNames.includes(this.#name) || isStandalone(this.#dependencies, this.#name)) {
      return this.#setRejection(
        "the pool name is reserved for another load balancer on this node; choose another name",
      );
    }
    if (placementError === undefined) return this.#apply(document);
    this.#keep(this.#serving ?? this.#loadSaved(), placementError);
  }

  /** Switches to a definition, unless the previous definition works better on this node. */
  async #apply(document: string): Promise<void> {
    if (this.#serving?.document === document && this.#serving.isValid) return this.#setRejection(undefined);
    const previous = this.#serving ?? this.#loadSaved();
    if (previous?.document === document && previous.isValid) return this.#keep(previous, undefined);
    let table: DocumentTable;
    try {
      table = this.#compile(document);
    } catch (error) {
      return this.#keep(previous, messageOf(error));
    }
    const hasFallback = previous?.isValid === true;
    if (hasFallback && previous.table.isComplete && !table.isComplete) {
      return this.#keep(previous, this.#explainIncomplete(document));
    }
    const errors = await checkPool({ ...this.#dependencies, name: this.#name }, table.pool()).then(
      (output) => output?.slice(0, 500),
      messageOf,
    );
    if (errors !== undefined && (hasFallback || previous?.document === document)) return this.#keep(previous, errors);
    // Without a fallback, even a rejected definition is served, because the reconciler omits only the invalid parts.
    this.#keep({ document, table, isValid: errors === undefined }, errors);
  }

  /** Omits the consequences that the table's problems describe, because the definition is not in effect. */
  #explainIncomplete(document: string): string {
    const { config, certificateStore } = this.#dependencies;
    const { remarks } = compile(readDocument(JSON.parse(document)), buildCompileOptions(config, certificateStore));
    return selectRemarks(remarks, "rejected", "waiting").map(formatRemark).join("; ");
  }

  #keep(version: Version | undefined, rejection: string | undefined): void {
    if (version !== undefined && version !== this.#serving) this.#serve(version);
    this.#setRejection(rejection);
  }

  #setRejection(problem: string | undefined): void {
    if (this.#rejection.note(problem)) {
      const fields = { name: this.#name, problem };
      this.#dependencies.log.error(this.#serving === undefined ? "pool not served" : "pool update rejected", fields);
    }
  }

  /** Returns a table that has no tasks yet. Throws if the definition is invalid. */
  #compile(document: string): DocumentTable {
    const { config, source, certificateStore } = this.#dependencies;
    const table = new DocumentTable(readDocument(JSON.parse(document)), {
      addresses: source.self.addresses,
      compile: () => buildCompileOptions(config, certificateStore),
      binding: () => this.#dependencies.bindings?.current().findForClusterName(`${this.#vipName}.${VIP_ZONE}`),
    });
    table.refresh();
    return table;
  }

  #serve(version: Version): void {
    const { log, source } = this.#dependencies;
    version.table.begin(source.facts.view.snapshot());
    const oldBackends = [...this.report.pool().backends.keys()];
    this.#balancer ??= startBalancer({
      ...this.#dependencies,
      name: this.#name,
      cluster: source,
      source: { pool: this.report.pool, backend: (backend) => this.#serving?.table.backend(backend) },
    });
    this.#serving = version;
    this.#hasChanged = true;
    this.#isStale = false;
    this.#certificateProblem = undefined;
    this.#balancer.change([...oldBackends, ...version.table.pool().backends.keys()], true);
    log.info("pool", { name: this.#name, state: "served" });
  }

  /** Returns the definition that the previous run of the agent served, if it is still usable. */
  #loadSaved(): Version | undefined {
    try {
      const bytes = this.#dependencies.files.read(this.#savedPath);
      const document = bytes && new TextDecoder().decode(bytes);
      this.#savedDocument = document;
      return document === undefined ? undefined : { document, table: this.#compile(document), isValid: true };
    } catch (error) {
      if (this.#handled === undefined) {
        this.#dependencies.log.warn("saved pool definition not used", { name: this.#name, problem: messageOf(error) });
      }
      return undefined;
    }
  }

  async #save(): Promise<void> {
    const serving = this.#serving;
    if (serving === undefined || !serving.isValid || serving.document === this.#savedDocument) return;
    await replaceDurably(this.#dependencies.files, this.#savedPath, serving.document);
    this.#savedDocument = serving.document;
  }

  /** Stops HAProxy and removes the pool's files. Throws if that fails, so that the loop tries again. */
  async #close(): Promise<void> {
    const { files, log, reservedNames } = this.#dependencies;
    this.#isPlaced = false;
    this.#rejection.clear();
    this.#certificateProblem = undefined;
    if (!this.#isClosed && !reservedNames.includes(this.#name)) {
      await this.#stopBalancer();
      await removeObsoleteBalancers(this.#dependencies, log, (pool) => pool !== this.#name);
      // The file also exists if HAProxy never started.
      files.remove(this.#savedPath);
      if (this.#serving !== undefined) log.info("pool", { name: this.#name, state: "deleted" });
    }
    this.#hasChanged ||= this.#serving !== undefined;
    this.#serving = undefined;
    this.#savedDocument = undefined;
    this.#isClosed = true;
    this.#wasDeleted = false;
  }

  async #stopBalancer(): Promise<void> {
    const balancer = this.#balancer;
    this.#balancer = undefined;
    // Saving the servers can fail on a full disk, which must not keep a deleted pool open.
    await balancer?.stop().catch((error: unknown) => {
      this.#dependencies.log.error("pool state not saved", { name: this.#name, problem: messageOf(error) });
    });
  }

  #getState(): DefinitionState {
    // Read the store, because its change notifications are asynchronous.
    if (!Bun.deepEquals(this.#handled, this.#dependencies.source.pools.latest().get(this.#name))) return "pending";
    if (this.#rejection.get() !== undefined) return "rejected";
    return this.#balancer?.isApplied === true ? "applied" : "pending";
  }

  *#listProblems(): Generator<PoolProblem> {
    const object = `pool ${this.#name}`;
    const failure = this.#failure.get();
    if (failure !== undefined) {
      yield { object, problem: failure, remedy: "check the agent log; the agent retries automatically" };
    }
    if (this.#rejection.get() !== undefined) {
      const isFallback = this.#serving !== undefined && this.#serving.document !== this.#handled?.document;
      const prefix = isFallback ? "the update was rejected, and the previous definition remains in effect: " : "";
      yield { object, problem: `${prefix}${this.#rejection.get()}`, remedy: DEFINITION_REMEDY };
    }
    if (this.#certificateProblem !== undefined) {
      yield { object, problem: this.#certificateProblem, remedy: `restore the certificate, or ${DEFINITION_REMEDY}` };
    }
    for (const { remedy = DEFINITION_REMEDY, ...remark } of this.#serving?.table.problems() ?? []) {
      yield { object, ...remark, remedy };
    }
    for (const problem of this.#serving?.table.refusals() ?? []) {
      yield {
        object,
        problem,
        remedy: "narrow the service's selector, or add the group with `dcos-net binding add`",
      };
    }
    for (const refusal of this.#serving?.table.unprotected() ?? []) yield { object, ...refusal };
    for (const { backend, ...refusal } of this.#balancer?.refusals ?? []) {
      yield { object: `${backend} in ${object}`, ...refusal };
    }
  }
}

export function buildCompileOptions(config: Config, certificateStore: CertificateStore): CompileOptions {
  const { list, revision, clientAuthorities } = certificateStore;
  return {
    tls: { list, revision, ...(clientAuthorities !== undefined && { clientAuthorities }) },
    certificate: (name) => certificateStore.pathOf(name),
    templates: config.l7_templates === "on",
    statistics: listManagementListeners(config).find(({ statistics }) => statistics),
  };
}
