import { CONNTRACK_STATUS, type ConntrackEntry } from "../../../../kernel/conntrack/entry.ts";
import { invertTuple, tupleKey } from "../../../../kernel/conntrack/linux.ts";
import type { ConntrackEntries } from "../../../../kernel/packet-path/conntrack/entries.ts";
import { namedErrnoError } from "../../../../kernel/system/errno.ts";
import { parseIp } from "../../../../lib/address.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { FlowCache, type Target } from "../../../../overlay/flow-cache/cache.ts";
import type {
  Connection,
  Datapath,
  EndReason,
  FlowEntry,
  FlowEvent,
  FlowKernel,
  LinkRole,
  Tuple,
} from "../../../../overlay/flow-cache/kernel/datapath.ts";
import { createTotals, createTraffic, type FlowCacheTraffic } from "../../../../overlay/flow-cache/report.ts";
import { Tracking } from "../../../../overlay/flow-cache/tracking.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { FakeShortcut } from "./fake-shortcut.ts";

export const [TUNNEL, BRIDGE, VETH, UPLINK] = [10, 11, 12, 13];
export const ESTABLISHED_S = 432_000;
const TIMEOUTS: Record<string, number> = { established: ESTABLISHED_S, close: 10, time_wait: 120 };
const QUEUE_LENGTH = 4096;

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

/** A host with one container, whose filters and maps outlive the agent. */
export class FakeHost {
  readonly clock = fakeClock();
  readonly conntrack = new FakeConntrack();
  readonly filters = new Map<number, LinkRole>();
  readonly flows = new Map<string, { connection: Connection; entries: [Mutable<FlowEntry>, Mutable<FlowEntry>] }>();
  readonly peers = new Map<string, FlowCacheTraffic>();
  readonly shortcut = new FakeShortcut(this.clock);
  readonly unsuitable = new Set<number>();
  readonly counted = { sent: 0, received: 0 };
  readonly totals = createTotals();
  readonly timeouts = { ...TIMEOUTS };
  readonly failures = new Map<"open" | "insert" | "delete", string>();
  target: Target = { tunnel: TUNNEL };
  uplink: number | undefined = UPLINK;
  hasIpsec = false;
  isTracing = false;
  hasTcx = true;
  isInstalled = false;
  trialResult: string | undefined;
  saved: Connection[] = [];
  detachments = 0;
  trials = 0;
  deadline = 0;
  generation = 0;
  #events: FlowEvent[] = [];
  #wake: (() => void) | undefined;

  /** Starts an agent. An earlier one that has not been stopped must not be used again. */
  async start(clock = this.clock): Promise<FlowCache> {
    const cache = new FlowCache({
      kernel: this.#kernel(),
      tracking: new Tracking({
        entries: this.conntrack,
        sysctl: (path) => String(this.timeouts[path.replace(/.*timeout_/, "")] ?? 300),
        file: { load: () => this.#load(), save: (connections) => this.#save(connections) },
        clock,
        onError: (error) => {
          throw error;
        },
      }),
      paths: {
        findContainer: (from) => (from === BRIDGE ? VETH : undefined),
        findUplink: () => this.uplink,
        findPeerUplink: () => this.uplink,
      },
      clock,
      log: createJsonLog(
        "test",
        "error",
        () => new Date(0),
        () => undefined,
      ),
      totals: this.totals,
      findTarget: () => this.target,
      ...this.shortcut.options,
      hasIpsec: () => this.hasIpsec,
      isTracing: () => this.isTracing,
      countBytes: (_, sent, received) => {
        this.counted.sent += sent;
        this.counted.received += received;
      },
      setInstalled: (isInstalled) => {
        this.isInstalled = isInstalled;
      },
      onStateChange: () => undefined,
    });
    await cache.reload();
    return cache;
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

  /** Reports the packets of the original direction, or with `isReply` those of the other one. */
  report(connection: Connection, { isReply = false, from = BRIDGE } = {}): void {
    if (this.filters.get(TUNNEL) !== "tunnel") return;
    const tuple = invertTuple(isReply ? connection.original : connection.reply);
    this.#emit({ kind: "candidate", tuple, tunnel: TUNNEL, from });
  }

  forward(connection: Connection, sent: number, received = 0): void {
    for (const entry of this.flows.get(tupleKey(connection.original))?.entries ?? []) {
      const bytes = entry.isReply ? received : sent;
      entry.packets += Math.sign(bytes);
      entry.bytes += bytes;
    }
  }

  end(connection: Connection, reason: EndReason, isReported = true): void {
    const entry = this.flows.get(tupleKey(connection.original))?.entries[0];
    if (entry === undefined) throw new Error("the connection is not cached");
    entry.ended = reason;
    if (isReported) this.#emit({ kind: "ended", id: entry.id, reason });
  }

  *#load(): Generator<Connection> {
    yield* this.saved;
  }

  *#save(connections: Iterable<Connection>): Generator<void> {
    this.saved = [...connections];
    yield;
  }

  #detach(link: number): void {
    if (this.filters.delete(link)) this.detachments++;
  }

  #emit(event: FlowEvent): void {
    if (this.#events.length < QUEUE_LENGTH) this.#events.push(event);
    this.#wake?.();
  }

  #fail(operation: "open" | "insert" | "delete"): void {
    const errno = this.failures.get(operation);
    if (errno !== undefined) throw namedErrnoError(errno, { tried: operation });
  }

  #kernel(): FlowKernel {
    const findLinks = () => [...this.filters.keys()];
    return {
      open: () => this.#open(),
      findLinks,
      recover: () => {
        this.deadline = 0;
        const connections = [...this.flows.values()].map(({ connection, entries }) => ({
          ...connection,
          wasReset: entries.some(({ ended }) => ended === "reset"),
        }));
        this.flows.clear();
        return { links: findLinks(), connections };
      },
      detach: (link) => this.#detach(link),
      trial: async () => {
        this.trials++;
        return this.trialResult;
      },
      prepareShortcut: () => this.shortcut.prepare(),
    };
  }

  #open(): Datapath {
    this.#fail("open");
    this.#events = [];
    const lookup = ({ original }: Connection) => structuredClone(this.flows.get(tupleKey(original))?.entries ?? []);
    return {
      attach: (link, role) => !this.unsuitable.has(link) && this.filters.set(link, role).has(link),
      isAttached: (link, role) => this.filters.get(link) === role,
      canDetachFreely: () => this.hasTcx,
      detach: (link) => this.#detach(link),
      insert: (id, { original, reply }) => {
        this.#fail("insert");
        const entry = { id, isReply: false, packets: 0, bytes: 0, isLeased: false, ended: undefined };
        const connection = { original, reply };
        this.flows.set(tupleKey(original), { connection, entries: [entry, { ...entry, isReply: true }] });
      },
      delete: (connection) => {
        this.#fail("delete");
        const entries = lookup(connection);
        this.flows.delete(tupleKey(connection.original));
        return entries;
      },
      lookup,
      entries: () => [...this.flows.values()].flatMap(({ entries }) => entries.map((entry) => ({ ...entry }))),
      shortcut: this.shortcut.maps,
      insertPeer: (mac) => void this.peers.set(mac, createTraffic()),
      deletePeer: (mac) => void this.peers.delete(mac),
      readPeer: (mac) => ({ ...createTraffic(), ...this.peers.get(mac) }),
      waitForEvents: () =>
        new Promise((resolve) => {
          this.#wake = resolve;
          if (this.#events.length > 0) resolve();
        }),
      takeEvents: (max) => this.#events.splice(0, max),
      revoke: () => void this.generation++,
      renew: (ms) => {
        this.deadline = this.clock.monotonic() + ms;
      },
      close: () => this.#wake?.(),
    };
  }
}
