import { release } from "node:os";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { vipRanges } from "../../cluster/networks/vip-pools.ts";
import { FENCE_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { hostPrefix, overlaps, type Prefix } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { memoUntilChange } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import { isReleaseAtLeast } from "../../lib/host/kernel-release.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { Deferred } from "../../lib/scheduling/deferred.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import { PORT_RULES_SINCE } from "../dataplanes/ipvs-port-rules.ts";
import { LINGER_MS, removeVipDevice } from "../dataplanes/vip-device.ts";
import { applyFence, listRoutedRanges, NO_FENCE, planFence, readFence, selectWithin } from "../fence.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
import type { Vips } from "../vips.ts";

const OPERATION = "route untranslated packets to virtual IPs away from the underlay";
const DRIFT_CHECK_MS = 2000;
/** Each pass reads all services, so it covers a burst of new ones. */
const BATCH_DELAY_MS = 200;

type FenceHost = Pick<Host, "config" | "kernel" | "files">;
type FencedVips = Pick<Vips, "servedTables" | "isSettled">;

export interface FenceOptions extends FenceHost, Pick<FeatureContext, "clock" | "retries"> {
  readonly isEncryptionRequired: () => boolean;
  /** Returns undefined while no data plane is available. */
  readonly vips: () => FencedVips | undefined;
  /** Returns the node addresses and overlay ranges as the same array until they change, or undefined if unknown. */
  readonly listClusterRanges: () => readonly Prefix[] | undefined;
}

/** Keeps the fence of ../fence.ts in sync while encryption is required. */
export class FenceReconciler {
  readonly #options: FenceOptions;
  readonly #pending = new Deferred(() => this.#runPass(false));
  readonly #readExempt: (clusterRanges: readonly Prefix[] | undefined) => readonly Prefix[] | undefined;
  readonly #raiseAfterChange: (changes: number, isSettled: boolean, exempt: readonly Prefix[] | undefined) => void;
  /** Counts the reasons for a pass that the kernel does not announce. */
  #changes = 0;
  /** When to remove each object that no service needs, in monotonic time. */
  #expiries = new Map<string, number>();
  /** The ranges of real hosts. Undefined while the nodes are unknown. */
  #exempt: readonly Prefix[] | undefined;
  /** Undefined at first, because the previous run may have left a fence. */
  #isRequired: boolean | undefined;
  #cancelChecks: Cancel | undefined;

  constructor(options: FenceOptions) {
    const { kernel } = options;
    this.#options = options;
    this.#readExempt = memoUntilChange(kernel, (ranges) => ranges && [...ranges, ...listRoutedRanges(kernel)]);
    this.#raiseAfterChange = memoUntilChange(kernel, (_: number, isSettled: boolean, exempt?: readonly Prefix[]) =>
      this.#raise(isSettled, exempt),
    );
  }

  followMode(): void {
    if (this.#options.isEncryptionRequired() !== this.#isRequired) this.reconcile();
  }

  /** Call this after a service was added or removed. */
  noteServices(): void {
    this.#changes++;
    if (this.#isRequired) this.#pending.request(this.#options.clock, BATCH_DELAY_MS);
  }

  /** Does not throw. A failure is reported and retried. */
  reconcile(): void {
    this.#runPass(true);
  }

  /** Leaves the fence in the kernel. */
  stop(): void {
    this.#expiries.clear();
    this.#pending.cancel();
    this.#cancelChecks?.();
    this.#cancelChecks = undefined;
  }

  /** A pass for new services skips the main table, whose size grows with the cluster. */
  #runPass(readsRoutes: boolean): void {
    const { clock, retries, vips, isEncryptionRequired, listClusterRanges } = this.#options;
    const isRequired = isEncryptionRequired();
    const now = clock.monotonic();
    if (isRequired !== this.#isRequired || this.#expiries.values().some((expiry) => expiry <= now)) this.#changes++;
    this.#isRequired = isRequired;
    this.#pending.cancel();
    try {
      if (isRequired) {
        if (readsRoutes) this.#exempt = this.#readExempt(listClusterRanges());
        this.#raiseAfterChange(this.#changes, vips()?.isSettled === true, this.#exempt);
      } else removeFence(this.#options);
      retries.note(OPERATION, undefined);
      if (!isRequired) {
        this.stop();
        return;
      }
    } catch (error) {
      retries.note(OPERATION, messageOf(error), isRequired ? "a firewall reload can expose their contents" : undefined);
    }
    this.#cancelChecks ??= startTimer(clock, "fence", [DRIFT_CHECK_MS, REST_MS], () => this.reconcile());
  }

  /** Until the services are settled, the previous run's fence may cover some that this run does not know yet. */
  #raise(isSettled: boolean, known: readonly Prefix[] | undefined): void {
    const { kernel, clock, vips } = this.#options;
    const tables = vips()?.servedTables();
    if (tables === undefined) return;
    const pools = tables.flatMap(vipRanges);
    // Any address in a pool can belong to a node that is not known yet.
    const exempt = selectWithin(pools, known ?? pools);
    const rows = tables.flatMap((table) => [...table.rows]);
    const fence = planFence(rows, { pools, exempt, coversPorts: isReleaseAtLeast(release(), PORT_RULES_SINCE) });
    const now = clock.monotonic();
    const expiries = new Map<string, number>();
    const hasChanged = applyFence(kernel, fence, (id, route) => {
      if (known === undefined) return false;
      if (route !== undefined && hidesRealHosts(route.dst, exempt)) return true;
      if (!isSettled) return false;
      const expiry = this.#expiries.get(id) ?? now + LINGER_MS;
      if (expiry > now) expiries.set(id, expiry);
      return expiry <= now;
    });
    this.#expiries = expiries;
    if (hasChanged && fence.routes.length === 0) releaseDevice(this.#options);
  }
}

/** Returns true for a part of a pool that overlaps an exempt range. A single service's route expires instead. */
function hidesRealHosts(covered: Prefix, exempt: readonly Prefix[]): boolean {
  return covered.length < hostPrefix(covered.ip).length && exempt.some((range) => overlaps(range, covered));
}

export function fenceResources(host: FenceHost): ManagedResource[] {
  const { routes, rules } = readFence(host.kernel);
  if (routes.length + rules.length === 0) return [];
  const what = `routing table ${FENCE_TABLE} and its rules`;
  return [{ what, isProtection: true, remove: () => removeFence(host) }];
}

export function removeFence(host: FenceHost): void {
  if (applyFence(host.kernel, NO_FENCE, () => true)) releaseDevice(host);
}

/** The data planes other than `socket` need the device too, and remove it themselves. */
function releaseDevice({ config, kernel, files }: FenceHost): void {
  if (new UsedDataplanes(files, config.state_dir).others("socket").length === 0) removeVipDevice(kernel);
}
