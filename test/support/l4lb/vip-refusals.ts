import { expect } from "chai";
import * as fc from "fast-check";
import type { Kernel } from "../../../kernel/kernel.ts";
import { VipReconciler } from "../../../l4lb/apply.ts";
import type { Dataplane } from "../../../l4lb/dataplane.ts";
import { newVipMetrics } from "../../../l4lb/metric.ts";
import type { ServiceChange } from "../../../l4lb/rows.ts";
import { type Service, serviceName } from "../../../l4lb/service.ts";
import { NetError } from "../../../lib/error.ts";
import { type Failure, failingKernel } from "./failing-kernel.ts";
import { services, sorted } from "./vip-services.ts";

/** One reconciler round: a new desired state, applied incrementally or by a full pass. */
interface Round {
  readonly wanted: readonly Service[];
  readonly isUpdate: boolean;
  /** The failure, if any, to inject into each consecutive kernel call. */
  readonly failures: readonly (Failure | undefined)[];
}

const failure: fc.Arbitrary<Failure> = fc.record({
  errno: fc.constantFrom("ENOBUFS", "EBUSY", "EINTR", "ENOMEM"),
  isDone: fc.boolean(),
});
const round: fc.Arbitrary<Round> = fc.record({
  wanted: services,
  isUpdate: fc.boolean(),
  failures: fc.array(fc.option(failure, { nil: undefined, freq: 4 }), { maxLength: 30 }),
});

/** Number of failure-free passes allowed for convergence: one to read, and one to repair partial objects. */
const MAX_PASSES = 2;

/** Statistics on the cases that the property test covered. */
export interface FailureStats {
  failures: number;
  refusals: number;
  failedPasses: number;
}

/**
 * Asserts that the reconciler counts and survives any sequence of rejected calls and lost responses. Within two passes
 * of the last failure, a new data plane instance must read the desired state. `open` returns an empty kernel.
 */
export async function expectConvergence(
  open: () => { readonly kernel: Kernel; close(): void },
  planeOf: (kernel: Kernel) => Dataplane,
  numRuns: number,
): Promise<FailureStats> {
  const stats: FailureStats = { failures: 0, refusals: 0, failedPasses: 0 };
  await fc.assert(
    fc.property(fc.array(round, { minLength: 1, maxLength: 5 }), (rounds) => {
      const { kernel, close } = open();
      try {
        tryOut(kernel, planeOf, rounds, stats);
      } finally {
        close();
      }
    }),
    { numRuns },
  );
  return stats;
}

function tryOut(
  kernel: Kernel,
  planeOf: (kernel: Kernel) => Dataplane,
  rounds: readonly Round[],
  stats: FailureStats,
): void {
  const queue: (Failure | undefined)[] = [];
  const decide = () => {
    const next = queue.shift();
    if (next !== undefined) stats.failures += 1;
    return next;
  };
  const metrics = newVipMetrics();
  const dataplane = planeOf(failingKernel(kernel, decide));
  const reconciler = new VipReconciler({ dataplane, metrics, monotonic: () => 0 });
  const seen = { refusals: 0, failedPasses: 0 };
  let before = new Map<string, Service>();
  for (const { wanted, isUpdate, failures } of rounds) {
    queue.splice(0, queue.length, ...failures);
    const after = byName(wanted);
    try {
      const hasUpdate = isUpdate && reconciler.isTakenOver;
      const refused = hasUpdate
        ? reconciler.change(changes(before, after), true)
        : reconciler.reconcile(after, true).refused;
      seen.refusals += refused.length;
      if (!hasUpdate && refused.length > 0) seen.failedPasses += 1;
      for (const { service, error } of refused) {
        expect(error, service).to.be.instanceOf(NetError);
        expect(reconciler.refusals().get(service), service).to.equal(error);
      }
    } catch (error) {
      expect(error).to.be.instanceOf(NetError);
      seen.failedPasses += 1;
    }
    before = after;
  }
  expect({ refusals: metrics.refusals, failedPasses: metrics.failedPasses }).to.deep.equal(seen);
  queue.splice(0);
  for (let pass = 1; reconciler.reconcile(before, true).refused.length > 0; pass++)
    expect(pass).to.be.below(MAX_PASSES);
  const other = planeOf(kernel);
  expect(other.prepare().created).to.deep.equal([]);
  expect(sorted(other.read())).to.deep.equal(sorted([...before.values()]));
  expect([reconciler.refusals().size, metrics.pending]).to.deep.equal([0, 0]);
  other.close();
  dataplane.close();
  stats.refusals += seen.refusals;
  stats.failedPasses += seen.failedPasses;
}

function byName(all: readonly Service[]): Map<string, Service> {
  return new Map(all.map((service) => [serviceName(service), service]));
}

function changes(
  before: ReadonlyMap<string, Service>,
  after: ReadonlyMap<string, Service>,
): Map<string, ServiceChange> {
  const names = new Set([...before.keys(), ...after.keys()]);
  return new Map([...names].map((name) => [name, { before: before.get(name), after: after.get(name) }]));
}
