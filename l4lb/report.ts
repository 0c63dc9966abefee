import type { Ip } from "../lib/address.ts";
import type { DataplaneKind, ServiceCounters } from "./dataplane.ts";
import type { VipMetrics } from "./metric.ts";
import type { VipRow } from "./row.ts";
import type { RowTotals } from "./row-totals.ts";
import type { Service } from "./service.ts";
import type { VipTrace, VipTraceFacts, VipTraceQuery } from "./trace-types.ts";

/** A node's virtual IP state, for the HTTP API and status output. */
export interface VipState {
  /** Returns undefined while no data plane is available. */
  current(): VipReport | undefined;
  /** Returns the current startup or reconciliation error, if any. */
  problem(): string | undefined;
  /** Returns the virtual IPs that worked and whose labels are now refused, with the reason for each. */
  stopped?(): ReadonlyMap<string, string>;
}

/**
 * A report on a node's virtual IPs. `counters` and `trace` always read the kernel; the other members return cached
 * data.
 */
export interface VipReport {
  /** The active data plane and the reason it was selected. */
  readonly dataplane: { readonly kind: DataplaneKind; readonly reason: string };
  /** True once the kernel has been reconciled with a complete view. */
  readonly isSettled: boolean;
  readonly metrics: Readonly<VipMetrics>;
  /** The number of changes waiting to be applied. */
  readonly waiting: number;
  /** When the last successful pass ended, as Unix time in milliseconds. */
  readonly lastSuccess: number | undefined;
  /** Recent repairs, newest first. */
  readonly repairs: readonly VipRepair[];
  /** The number of distinct address, protocol and port combinations. */
  readonly serviceCount: number;
  readonly totals: Readonly<Omit<RowTotals, "replace">>;
  /** Changes whenever a row changes. */
  readonly revision: number;
  rows(): Iterable<VipRow>;
  /** Yields messages about invalid labels and conflicts. */
  problems(): IteratorObject<string>;
  stateOf(service: Service): ServiceState;
  /** Returns true if the address is published in DNS for the name. */
  isNamed(name: string, ip: Ip): boolean;
  /** Returns the last known traffic counters, if any, and starts reading newer ones in the background. */
  cachedCounters(): readonly ServiceCounters[];
  /** Starts a background read like `cachedCounters`, and waits a limited time for it. Never rejects. */
  refreshCounters(): Promise<void>;
  /** Reads current traffic counters from the kernel. */
  counters(): Promise<readonly ServiceCounters[]>;
  /** Traces a virtual IP from its label to the current kernel state. */
  trace(question: VipTraceQuery, facts: VipTraceFacts): VipTrace;
}

/** A repair of changes made by another program. */
export interface VipRepair {
  /** Unix time in milliseconds. */
  readonly at: number;
  readonly objects: readonly string[];
}

/**
 * Whether a service in the kernel matches its desired state. `kernel` is `unknown` before the first pass. `refusal` is
 * the kernel's error, if any.
 */
export interface ServiceState {
  readonly kernel: "ok" | "missing" | "differs" | "refused" | "unknown";
  readonly refusal?: string;
}
