import type { FactChange } from "../../facts/view.ts";
import type { HostState } from "../../inventory/reachable.ts";
import { equalIp, type Ip } from "../../lib/address.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";
import { ROUND_TICKS } from "./prober.ts";
import { Rotation } from "./rotation.ts";
import type { ProbeHost, TcpProbeSocket } from "./sockets.ts";
import { chooseSequence } from "./syn-port.ts";
import { ANSWER, type Answer, type CheckResult, TaskCheck } from "./task-check.ts";
import type { TaskTarget } from "./task-targets.ts";

/** The limits of probes per tick. The second applies to all nodes together, because they probe the same hosts. */
const MAX_PROBES = { perNode: 8, perCluster: 200 } as const;
/** The limit of all checks. Further containers follow the state of their host. */
export const MAX_CHECKS = 2048;
/** The number of newly watched nodes whose containers are looked up in one tick. */
const MAX_LOOKUPS = 8;

export interface SavedCheck extends CheckResult {
  /** The ID of the workload. */
  readonly key: string;
  readonly node: string;
}

export interface WatchedNode {
  readonly host: HostState | undefined;
  readonly isCurrent: boolean;
}

/** By workload ID. */
export type Targets = readonly (readonly [string, TaskTarget | "replaced"])[];

export interface TasksInput {
  /** The nodes that cannot report their containers, or whose host does not answer. */
  readonly watched: ReadonlyMap<string, WatchedNode>;
  /** Undefined while the view is incomplete. */
  readonly listTargets: ((node: string) => Targets) | undefined;
  /** The local addresses from which the probes are sent. */
  readonly tunnel: Ip | undefined;
  readonly underlay: Ip | undefined;
  readonly nodeCount: number;
}

interface Entry {
  readonly key: string;
  readonly check: TaskCheck;
  /** The result that the view has. */
  shown?: boolean | undefined;
}

/**
 * Sends half-open TCP probes to the containers of watched nodes. They find the containers that exit while their agent
 * is absent, and those that work although their host does not answer.
 */
export class TaskProbes {
  readonly #host: ProbeHost;
  readonly #onError: (error: unknown) => void;
  /** By node, and then by workload ID. */
  readonly #entries = new Map<string, Map<string, Entry>>();
  readonly #lookedUp = new Set<string>();
  /** By local address. */
  readonly #sockets = new Map<bigint, TcpProbeSocket>();
  /** The recent probes by source port. An answer still counts if it arrives after its round. */
  readonly #sent = new Map<number, TaskCheck>();
  readonly #awaited = new Set<TaskCheck>();
  readonly #turns = { lookup: new Rotation(), withPath: new Rotation(), withoutPath: new Rotation() };
  #removed: Entry[] = [];
  #credit = 0;
  #ticks = 0;
  #count = 0;

  constructor(host: ProbeHost, saved: readonly SavedCheck[], onError: (error: unknown) => void) {
    this.#host = host;
    this.#onError = onError;
    for (const { node, key, ...result } of saved) {
      const entry = { key, check: new TaskCheck(result) };
      this.#entries.getOrInsertComputed(node, () => new Map()).set(key, entry);
    }
  }

  /** Runs one round of probes, and returns the changes for the view. */
  tick(input: TasksInput): FactChange[] {
    if (input.watched.size + this.#entries.size === 0) return [];
    this.#ticks += 1;
    this.#receive();
    this.#updateEntries(input);
    const checks: TaskCheck[] = [];
    for (const [node, watched] of input.watched) {
      for (const { check } of this.#entries.get(node)?.values() ?? []) {
        check.setPath(hasPath(check.target, watched));
        // A node reports its own containers, so they need probes only to show that a path works.
        if (watched.isCurrent && check.hasPath) check.isReachable = undefined;
        else if (check.target !== undefined) checks.push(check);
      }
    }
    for (const check of this.#select(checks, input.nodeCount)) this.#send(check, input);
    if (checks.length === 0) this.stop();
    return this.#takeChanges();
  }

  /** Lists the checks that have a result. */
  save(): SavedCheck[] {
    return [...this.#entries].flatMap(([node, entries]) =>
      [...entries.values()].flatMap(({ key, check: { expected, isReachable } }) =>
        isReachable === undefined ? [] : { node, key, expected, isReachable },
      ),
    );
  }

  stop(): void {
    for (const socket of this.#sockets.values()) socket.close();
    this.#sockets.clear();
    this.#sent.clear();
  }

  #updateEntries({ watched, listTargets }: TasksInput): void {
    for (const [node, entries] of this.#entries) {
      if (watched.has(node)) continue;
      this.#removed.push(...entries.values());
      this.#entries.delete(node);
      this.#lookedUp.delete(node);
    }
    if (listTargets === undefined) return;
    const nodes = [...watched.keys()];
    // Mesos masters, policies and static addresses can change the targets at any time.
    const refreshed = this.#ticks % ROUND_TICKS === 0 ? this.#turns.lookup.take(nodes, 1) : [];
    const added = nodes.filter((node) => !this.#lookedUp.has(node)).slice(0, MAX_LOOKUPS);
    for (const node of new Set([...added, ...refreshed])) this.#setTargets(node, listTargets(node));
  }

  #setTargets(node: string, targets: Targets): void {
    const before = this.#entries.get(node) ?? new Map<string, Entry>();
    const room = MAX_CHECKS + before.size - this.#entries.values().reduce((sum, { size }) => sum + size, 0);
    const entries = new Map<string, Entry>();
    for (const [key, target] of targets.slice(0, Math.max(0, room))) {
      const entry = before.get(key) ?? { key, check: new TaskCheck() };
      entry.check.target = target === "replaced" ? undefined : target;
      if (target === "replaced") entry.check.isReachable = false;
      entries.set(key, entry);
    }
    for (const [name, entry] of before) if (!entries.has(name)) this.#removed.push(entry);
    this.#entries.set(node, entries);
    this.#lookedUp.add(node);
  }

  /** Probes each container once per round, within the limits. Uncertain results come first, and dead hosts last. */
  #select(checks: readonly TaskCheck[], nodeCount: number): Set<TaskCheck> {
    this.#credit = (this.#credit % 1) + Math.min(MAX_PROBES.perNode, MAX_PROBES.perCluster / nodeCount);
    const limit = Math.floor(this.#credit);
    const selected = new Set(checks.filter((check) => check.isUncertain).slice(0, limit));
    const { withPath = [], withoutPath = [] } = Object.groupBy(checks, (check) =>
      check.hasPath ? "withPath" : "withoutPath",
    );
    for (const [turn, group] of [
      [this.#turns.withPath, withPath],
      [this.#turns.withoutPath, withoutPath],
    ] as const) {
      const count = Math.min(limit - selected.size, Math.ceil(group.length / ROUND_TICKS));
      for (const check of turn.take(group, count)) selected.add(check);
    }
    return selected;
  }

  /** Without a socket, the check keeps its result. */
  #send(check: TaskCheck, { tunnel, underlay }: TasksInput): void {
    const { target } = check;
    const from = target?.kind === "host-port" ? underlay : tunnel;
    if (target === undefined || from === undefined) return;
    const { min, max } = PROBE_PORTS.task;
    const sourcePort = min + (this.#count++ % (max - min + 1));
    try {
      const socket = this.#sockets.getOrInsertComputed(from.value, () => this.#host.openSyn(from, PROBE_PORTS.task));
      socket.send(target.ip, sourcePort, target.port, chooseSequence(this.#host.clock), 0);
      this.#sent.set(sourcePort, check);
      this.#awaited.add(check);
    } catch (error) {
      this.#onError(error);
    }
  }

  #receive(): void {
    const answers = new Map<TaskCheck, Answer>(this.#awaited.values().map((check) => [check, ANSWER.none]));
    for (const { from, sourcePort, isAccepted } of this.#sockets.values().flatMap((socket) => socket.receive())) {
      const check = this.#sent.get(sourcePort);
      if (check?.target !== undefined && equalIp(check.target.ip, from))
        answers.set(check, isAccepted ? ANSWER.accepted : ANSWER.refused);
    }
    this.#awaited.clear();
    for (const [check, answer] of answers) check.record(answer);
  }

  #takeChanges(): FactChange[] {
    const changes = this.#removed.map(
      ({ key }): FactChange => ({ type: "probe", workload: key, isReachable: undefined }),
    );
    this.#removed = [];
    for (const entry of this.#entries.values().flatMap((entries) => entries.values())) {
      if (entry.shown === entry.check.isReachable) continue;
      entry.shown = entry.check.isReachable;
      changes.push({ type: "probe", workload: entry.key, isReachable: entry.shown });
    }
    return changes;
  }
}

function hasPath(target: TaskTarget | undefined, { host, isCurrent }: WatchedNode): boolean {
  return host === "serving" || (host === "host-only" && isCurrent && target?.kind === "host-port");
}
