import type { NodeView } from "../facts/view.ts";
import type { RegisteredTask } from "../inventory/task.ts";
import type { Ip } from "../lib/address.ts";
import type { VipRow } from "./row.ts";
import type { Service } from "./service.ts";
import type { VipTable } from "./table.ts";

/** The virtual IP to trace: an address, or a name with optional framework and zone. */
export interface VipTraceQuery {
  readonly name: string;
  readonly port: number | undefined;
  readonly protocol: string | undefined;
}

/** One step from a label to a backend. Hop names are listed in trace order. */
export interface TraceHop {
  readonly hop: "label" | "task" | "address" | "name" | "kernel" | "route" | "backend";
  readonly ok: boolean;
  /** A human-readable result. */
  readonly text: string;
  /** Set for a failed hop that does not rule out traffic, so that the caller should still probe the backends. */
  readonly mayWork?: true;
}

/** The kernel state at the time of the trace. */
export interface KernelView {
  /** The current reconciliation error, if any. */
  readonly problem: string | undefined;
  /** Shared objects that were missing and have just been restored. */
  readonly missing: readonly string[];
  /** Services by `serviceName`. */
  readonly services: ReadonlyMap<string, Service>;
}

/** Trace inputs from outside the load balancer. */
export interface VipTraceFacts {
  /** All tasks, including those that are not running. */
  readonly tasks: Iterable<RegisteredTask>;
  readonly nodeOf: (id: string) => NodeView | undefined;
  readonly formatTask: (task: RegisteredTask) => string;
  /** Whether a DNS server runs on this node. */
  readonly hasDns: boolean;
  /** Returns the closest match for a possibly misspelled word. */
  readonly suggest: (word: string, among: Iterable<string>) => string | undefined;
  /** Unix time in milliseconds. */
  readonly now: number;
}

export interface VipTraceInput extends VipTraceFacts {
  readonly table: VipTable;
  readonly kernel: KernelView;
  /** Returns true if the address is published in DNS for the name. */
  readonly isNamed: (name: string, ip: Ip) => boolean;
}

export interface VipTrace {
  readonly hops: readonly TraceHop[];
  /** The matching rows, whose backends the caller can probe. */
  readonly rows: readonly VipRow[];
}

/** Formats a node by name, falling back to its ID. */
export function formatNode(id: string, nodeOf: (id: string) => NodeView | undefined): string {
  const node = nodeOf(id);
  return node === undefined ? `node ${id}` : `node ${node.fact.body.name}`;
}

/** Joins the first eight items and counts the rest. */
export function formatList(texts: readonly string[]): string {
  const shown = texts.slice(0, 8).join(", ");
  return texts.length > 8 ? `${shown} and ${texts.length - 8} more` : shown;
}

export function pass(hop: TraceHop["hop"], text: string): TraceHop {
  return { hop, ok: true, text };
}

export function fail(hop: TraceHop["hop"], text: string): TraceHop {
  return { hop, ok: false, text };
}
