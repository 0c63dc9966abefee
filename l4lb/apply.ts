import { messageOf, NetError } from "../lib/error.ts";
import type { Change, Dataplane } from "./dataplane.ts";
import type { VipMetrics } from "./metric.ts";
import { equalServices, mergeWithExisting, planServices } from "./plan.ts";
import type { ServiceChange } from "./rows.ts";
import { type Service, serviceName } from "./service.ts";

export interface VipReconcilerOptions {
  readonly dataplane: Dataplane;
  readonly metrics: VipMetrics;
  /** Monotonic time in milliseconds. */
  readonly monotonic: () => number;
}

/** A change that the kernel rejected. */
export interface RejectedService {
  /** The service, formatted by `serviceName`. */
  readonly service: string;
  readonly error: Error;
}

/** The result of a reconciliation pass. */
export interface PassResult {
  /** Objects that another program had changed. Empty on the first pass, which adopts the existing state. */
  readonly repaired: readonly string[];
  readonly refused: readonly RejectedService[];
}

/**
 * Keeps the kernel's services in sync with the virtual IP table. Updates are applied incrementally against cached
 * kernel state. A full reconciliation runs periodically and after a rejected change.
 */
export class VipReconciler {
  readonly #options: VipReconcilerOptions;
  /** The last known kernel state. */
  #kernelServices = new Map<string, Service>();
  /** The error for each service that the kernel rejected. */
  readonly #rejections = new Map<string, Error>();
  #hasReconciled = false;

  constructor(options: VipReconcilerOptions) {
    this.#options = options;
  }

  /** True after the first reconciliation, which incremental updates need as a baseline. */
  get isTakenOver(): boolean {
    return this.#hasReconciled;
  }

  /** Returns true if the service exists in the kernel, even if it is out of sync. `name` comes from `serviceName`. */
  has(name: string): boolean {
    return this.#kernelServices.has(name);
  }

  /** Returns a service's last known kernel state. */
  known(name: string): Service | undefined {
    return this.#kernelServices.get(name);
  }

  /** Returns the error for each rejected service. */
  refusals(): ReadonlyMap<string, Error> {
    return this.#rejections;
  }

  /**
   * Applies table changes. While the table may be incomplete, set `allowRemoval` to false to keep existing services and
   * backends, and `allowCreation` to false to update only existing services. The next pass retries rejected changes.
   */
  change(
    services: Iterable<readonly [string, ServiceChange]>,
    allowRemoval: boolean,
    allowCreation = true,
  ): readonly RejectedService[] {
    const changes: Change[] = [];
    for (const [name, { after }] of services) {
      const have = this.#kernelServices.get(name);
      if (have === undefined && !allowCreation) continue;
      const want = allowRemoval ? after : mergeWithExisting(have, after);
      if (want !== undefined && (have === undefined || !equalServices(have, want)))
        changes.push({ do: "put", service: want, before: have });
      else if (want === undefined && have !== undefined) changes.push({ do: "delete", key: have, before: have });
      if (want === undefined && have === undefined) this.#rejections.delete(name);
    }
    return this.#apply(sortDeletesFirst(changes));
  }

  /**
   * Returns true if the data plane reports no drift and no change was rejected. The caller must track table changes
   * that it has not applied yet.
   */
  isQuiet(): boolean {
    return this.#hasReconciled && this.#rejections.size === 0 && this.#options.dataplane.isQuiet?.() === true;
  }

  /**
   * Prepares the data plane, reads the kernel and corrects all differences. Throws a NetError if the kernel cannot be
   * read or does not support virtual IPs.
   */
  reconcile(wanted: ReadonlyMap<string, Service>, allowRemoval: boolean, allowCreation = true): PassResult {
    const { dataplane, metrics, monotonic } = this.#options;
    const startedAt = monotonic();
    metrics.passes += 1;
    try {
      const { created } = dataplane.prepare();
      const before = this.#kernelServices;
      const previouslyRejected = new Set(this.#rejections.keys());
      this.#resetKnown(dataplane.read(wanted.values()));
      const targetServices = allowRemoval ? wanted.values() : this.#mergeServices(wanted);
      const changes = planServices(this.#kernelServices.values(), targetServices).filter(
        ({ before }) => allowCreation || before !== undefined,
      );
      const drifted = this.#hasReconciled
        ? changes.flatMap((change) => describeDrift(change, before, previouslyRejected))
        : [];
      const repaired = this.#hasReconciled ? [...created, ...drifted] : [];
      this.#hasReconciled = true;
      const refused = this.#apply(changes);
      metrics.repairs += repaired.length;
      if (refused.length > 0) metrics.failedPasses += 1;
      return { repaired, refused };
    } catch (error) {
      metrics.failedPasses += 1;
      throw error;
    } finally {
      metrics.lastPassMs = monotonic() - startedAt;
    }
  }

  #resetKnown(services: readonly Service[]): void {
    this.#kernelServices = new Map();
    this.#rejections.clear();
    this.#options.metrics.pending = 0;
    for (const service of services) this.#kernelServices.set(serviceName(service), service);
  }

  /** Merges the desired and existing services. */
  *#mergeServices(wanted: ReadonlyMap<string, Service>): Generator<Service> {
    for (const name of new Set([...wanted.keys(), ...this.#kernelServices.keys()])) {
      const service = mergeWithExisting(this.#kernelServices.get(name), wanted.get(name));
      if (service !== undefined) yield service;
    }
  }

  #apply(changes: readonly Change[]): RejectedService[] {
    const { dataplane, metrics, monotonic } = this.#options;
    if (changes.length === 0) return [];
    const startedAt = monotonic();
    const results = tryApply(dataplane, changes);
    metrics.lastChangeMs = monotonic() - startedAt;
    const refused: RejectedService[] = [];
    for (const [index, change] of changes.entries()) {
      const service = serviceName(change.do === "put" ? change.service : change.key);
      const error = results[index];
      if (error === undefined) this.#recordApplied(service, change);
      else refused.push({ service, error });
    }
    for (const { service, error } of refused) this.#rejections.set(service, error);
    metrics.changes += changes.length - refused.length;
    metrics.refusals += refused.length;
    metrics.pending = this.#rejections.size;
    return refused;
  }

  #recordApplied(name: string, change: Change): void {
    this.#rejections.delete(name);
    if (change.do === "put") this.#kernelServices.set(name, change.service);
    else this.#kernelServices.delete(name);
  }
}

/**
 * Returns one result per change. If the whole batch throws, every change counts as failed and the next pass reads the
 * actual state.
 */
function tryApply(dataplane: Dataplane, changes: readonly Change[]): (Error | undefined)[] {
  try {
    return dataplane.apply(changes);
  } catch (error) {
    if (!(error instanceof NetError)) throw error;
    return changes.map(() => error);
  }
}

/**
 * Combines rejections into one NetError, with the first rejection as its cause. Returns undefined if the list is empty.
 */
export function combineRejections(refused: readonly RejectedService[]): NetError | undefined {
  const [first] = refused;
  if (first === undefined) return undefined;
  const more = refused.length === 1 ? "" : `; ${refused.length - 1} more services were refused`;
  return new NetError("kernel", {
    tried: `set up ${first.service}`,
    reason: `${messageOf(first.error)}${more}`,
    cause: first.error,
  });
}

/** Moves deletions to the front, because they free resources that additions may need. */
function sortDeletesFirst(changes: readonly Change[]): Change[] {
  return [...changes.filter((change) => change.do === "delete"), ...changes.filter((change) => change.do === "put")];
}

/** Describes the drift that a change repairs. Retrying a rejected service is not a repair. */
function describeDrift(
  change: Change,
  before: ReadonlyMap<string, Service>,
  previouslyRejected: ReadonlySet<string>,
): string[] {
  const service = change.do === "put" ? change.service : change.key;
  const name = serviceName(service);
  const previous = before.get(name);
  if (previouslyRejected.has(name)) return [];
  if (change.do === "delete") return previous === undefined ? [`unexpected service ${name}`] : [];
  return previous !== undefined && equalServices(previous, change.service) ? [`service ${name}`] : [];
}
