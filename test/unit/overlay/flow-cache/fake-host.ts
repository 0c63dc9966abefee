import { CONNTRACK_STATUS, type ConntrackEntry } from "../../../../kernel/conntrack/entry.ts";
import { invertTuple, type Tuple, tupleKey } from "../../../../kernel/conntrack/linux.ts";
import type { ConntrackEntries } from "../../../../kernel/packet-path/conntrack/entries.ts";
import { namedErrnoError } from "../../../../kernel/system/errno.ts";
import { parseIp } from "../../../../lib/address.ts";
import { Connections } from "../../../../overlay/flow-cache/connections.ts";
import type { Connection, EndReason, FlowEntry } from "../../../../overlay/flow-cache/kernel/model.ts";
import { createTotals } from "../../../../overlay/flow-cache/report.ts";
import { Tracking } from "../../../../overlay/flow-cache/tracking.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

export const ESTABLISHED_S = 432_000;

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };
export type FakeEntry = Mutable<ConntrackEntry>;

/** Timeouts do not count down, so that a test sees exactly the values that were written. */
class FakeConntrack implements ConntrackEntries {
  readonly #entries = new Map<string, FakeEntry>();
  requests = 0;
  beforeUpdate = (): void => undefined;

  add(entry: FakeEntry): FakeEntry {
    for (const tuple of [entry.original, entry.reply]) this.#entries.set(tupleKey(tuple), entry);
    return entry;
  }

  remove({ original, reply }: Connection): void {
    for (const tuple of [original, reply]) this.#entries.delete(tupleKey(tuple));
  }

  get(tuple: Tuple): ConntrackEntry | undefined {
    this.requests++;
    const entry = this.#entries.get(tupleKey(tuple));
    return entry && { ...entry };
  }

  update: ConntrackEntries["update"] = (tuple, { timeoutSeconds, tcpFlags }) => {
    this.requests++;
    this.beforeUpdate();
    const entry = this.#entries.get(tupleKey(tuple));
    if (entry === undefined) return false;
    entry.timeoutSeconds = timeoutSeconds ?? entry.timeoutSeconds;
    if (entry.tcp === undefined || tcpFlags === undefined) return true;
    const change = (flags: number) => (flags & ~tcpFlags.clear) | tcpFlags.set;
    entry.tcp = { ...entry.tcp, flags: [change(entry.tcp.flags[0]), change(entry.tcp.flags[1])] };
    return true;
  };

  close(): void {
    // There is no socket.
  }
}

/** A host with one container, whose conntrack entries and watch file outlive the agent. */
export class FakeHost {
  readonly clock = fakeClock();
  readonly conntrack = new FakeConntrack();
  readonly flows = new Map<string, [Mutable<FlowEntry>, Mutable<FlowEntry>]>();
  readonly counted = { sent: 0, received: 0 };
  readonly totals = createTotals();
  readonly timeouts: Record<string, number> = { established: ESTABLISHED_S, close: 10, time_wait: 120 };
  /** The errno with which insertions fail. */
  failure: string | undefined;
  saved: Connection[] = [];

  /** Starts an agent. An earlier one must not be used again. */
  start(): { readonly tracking: Tracking; readonly connections: Connections } {
    const { clock, totals, flows } = this;
    const tracking = new Tracking({
      entries: this.conntrack,
      sysctl: (path) => String(this.timeouts[path.replace(/.*timeout_/, "")] ?? 300),
      file: { load: () => this.#load(), save: (connections) => this.#save(connections) },
      clock,
      onError: (error) => {
        throw error;
      },
    });
    const maps = {
      insert: (id: number, { original }: Connection): void => {
        if (this.failure !== undefined) throw namedErrnoError(this.failure, { tried: "insert" });
        const entry = { id, isReply: false, packets: 0, bytes: 0, ended: undefined };
        flows.set(tupleKey(original), [entry, { ...entry, isReply: true }]);
      },
      delete({ original }: Connection): FlowEntry[] {
        const entries = flows.get(tupleKey(original)) ?? [];
        flows.delete(tupleKey(original));
        return entries;
      },
      entries: () => [...flows.values()].flat().map((entry) => ({ ...entry })),
    };
    const countBytes = (_: Connection, sent: number, received: number): void => {
      this.counted.sent += sent;
      this.counted.received += received;
    };
    return { tracking, connections: new Connections(maps, { tracking, clock, totals, countBytes }) };
  }

  /** Adds an established connection from the container through a virtual IP. */
  connect(sourcePort: number, changes: Partial<ConntrackEntry> = {}, protocol = 6): FakeEntry {
    const [source, destination] = [parseIp("9.0.1.2"), parseIp("11.0.0.1")];
    const original = { protocol, source, destination, sourcePort, destinationPort: 80 };
    return this.conntrack.add({
      original,
      reply: invertTuple({ ...original, destination: parseIp("9.0.2.2"), destinationPort: 8080 }),
      status: CONNTRACK_STATUS.seenReply | CONNTRACK_STATUS.destinationNat,
      hasHelper: false,
      timeoutSeconds: protocol === 6 ? ESTABLISHED_S : 120,
      ...(protocol === 6 && { tcp: { state: "established", flags: [0x23, 0x23] } }),
      ...changes,
    });
  }

  forward(connection: Connection, sent: number, received = 0): void {
    for (const entry of this.flows.get(tupleKey(connection.original)) ?? []) {
      const bytes = entry.isReply ? received : sent;
      entry.packets += Math.sign(bytes);
      entry.bytes += bytes;
    }
  }

  /** Ends the original direction, and returns the ID for its event. */
  end(connection: Connection, reason: EndReason): number {
    const entry = this.flows.get(tupleKey(connection.original))?.[0];
    if (entry === undefined) throw new Error("the connection is not cached");
    entry.ended = reason;
    return entry.id;
  }

  *#load(): Generator<Connection> {
    yield* this.saved;
  }

  *#save(connections: Iterable<Connection>): Generator<void> {
    this.saved = [...connections];
    yield;
  }
}
