import type { Snapshot, ViewDelta } from "../facts/view.ts";
import { isReachable } from "../inventory/reachable.ts";
import { type Prefix, parsePrefix } from "../lib/address.ts";
import { type ClusterAddressOptions, deriveClusterAddresses } from "./cluster-addresses.ts";
import type { Name } from "./name.ts";
import { listNamedTasks, nameChanges, toSubject } from "./named-tasks.ts";
import {
  buildContainerPtrRecords,
  type CustomAlias,
  generateRecords,
  LOCAL_ZONES,
  type NamedNode,
  type NamedVip,
  type Subject,
} from "./naming.ts";
import type { DnsRecord } from "./record.ts";
import { reverseName } from "./reverse.ts";
import { isInZones, ReverseNames } from "./reverse-names.ts";
import { TaskRecords } from "./task-records.ts";
import type { RecordSource } from "./trace.ts";
import { createDcosZone, type Zone } from "./zone.ts";
import { Zones } from "./zones.ts";

/** The default DC/OS address ranges for containers and virtual IPs. */
export const DCOS_RANGES: readonly Prefix[] = ["9.0.0.0/8", "11.0.0.0/8", "fd01:b::/64", "fd01:c::/64"].map(
  parsePrefix,
);

export interface NamesOptions extends ClusterAddressOptions {
  readonly custom: readonly CustomAlias[];
  /** Initial ranges for reverse zones. {@link Names.ranges} replaces them. */
  readonly ranges: readonly Prefix[];
  /** Configured forward zones; see {@link ReverseClaims}. */
  readonly forwarded: readonly Name[];
  /** Zones to serve in addition to the DC/OS zones. */
  readonly zones: readonly Zone[];
}

/** The origin of a task's records in {@link Zones} is this prefix followed by the task key. */
const TASK_ORIGIN = "task/";
/**
 * The PTR records that a new reverse zone adds to a task have this prefix until the task changes. Under the task's
 * origin, they would make a joining node send all records to the DNS process a second time.
 */
const ADDED_ORIGIN = "ptr/";

/** Updates the local zones incrementally from facts. A task change touches only that task's records. */
export class Names {
  readonly zones: Zones;
  readonly #options: NamesOptions;
  readonly #vips = new Map<string, NamedVip>();
  /** Last known state of each node that has records. */
  readonly #nodes = new Map<string, NamedNode>();
  readonly #reverse: ReverseNames;
  readonly #taskRecords: TaskRecords;
  readonly #mesos = new Map<Name, readonly Subject[]>();
  /** Undefined until `begin`. */
  #tasks: Snapshot["inventory"]["registrations"] | undefined;
  /** The remaining steps of the last change of ranges. */
  #rangeSteps: IteratorObject<void> = [].values();

  constructor(options: NamesOptions) {
    this.#options = options;
    this.zones = new Zones([...LOCAL_ZONES.map(createDcosZone), ...options.zones]);
    this.#reverse = new ReverseNames(this.zones, options.forwarded);
    this.#taskRecords = new TaskRecords(this.zones, (key, records) => this.#putTaskRecords(key, records));
    this.ranges(options.ranges);
    this.finishRanges();
    this.zones.put("fixed", generateRecords({ kind: "fixed" }));
    for (const alias of options.custom)
      this.zones.put(`custom/${alias.name}`, generateRecords({ kind: "custom", alias }));
  }

  /** Replaces all task and node records from a snapshot. Pass subsequent deltas to `change`. */
  begin(snapshot: Snapshot): void {
    this.#tasks = snapshot.inventory.registrations;
    const tasks = [...this.#tasks.values().flatMap(listNamedTasks)];
    let current: ReadonlySet<string> | undefined;
    const staleOrigins = [...this.zones.origins()].filter((origin) => {
      if (!origin.startsWith(TASK_ORIGIN)) return origin.startsWith(ADDED_ORIGIN);
      current ??= new Set(tasks.map(({ key }) => key));
      return !current.has(origin.slice(TASK_ORIGIN.length));
    });
    for (const origin of staleOrigins) this.zones.put(origin, []);
    this.#taskRecords.begin(tasks);
    this.#updateClusterRecords([...this.#nodes.keys(), ...snapshot.nodes.keys()], snapshot);
  }

  /**
   * Sets the ranges for which reverse zones are served. The caller must run the returned steps, which add the tasks'
   * records to the new zones. Queries for a new zone are forwarded until then. Other updates may come between steps.
   */
  ranges(ranges: readonly Prefix[]): Iterator<void> {
    this.finishRanges();
    const opening = this.#reverse.claim(ranges, (isAffected, change) => {
      for (const [key, node] of this.#nodes) if (node.addresses.some(isAffected)) this.#putNodeRecords(key, node);
      for (const [key, vip] of this.#vips) if (vip.addresses.some(isAffected)) this.#putVipRecords(key, vip);
      if (change === "added") return;
      for (const task of this.#tasks?.values().flatMap(listNamedTasks) ?? []) {
        if (task.body.addresses.some(({ address }) => isAffected(address)))
          this.#putTaskRecords(task.key, this.#taskRecords.list(task));
      }
    });
    this.#rangeSteps = this.#fillZones(opening);
    return this.#rangeSteps;
  }

  /** Runs the remaining steps of {@link ranges} at once. */
  finishRanges(): void {
    while (this.#rangeSteps.next().done !== true);
  }

  *#fillZones(zones: ReadonlyMap<Name, Zone>): Generator<void> {
    if (zones.size === 0) return;
    for (const key of this.#tasks?.keys() ?? []) {
      // The task may have changed or ended since the first step.
      const registered = this.#tasks?.get(key);
      const isAffected = registered?.body.addresses.some(({ address }) => isInZones(reverseName(address), zones));
      const [task] = registered !== undefined && isAffected ? listNamedTasks(registered) : [];
      const all = task && isReachable(task) ? buildContainerPtrRecords(task.body) : [];
      const records = all.filter(({ name }) => isInZones(name, zones));
      if (records.length > 0) this.zones.add(`${ADDED_ORIGIN}${key}`, records);
      yield;
    }
    for (const zone of zones.values()) this.zones.open(zone);
  }

  /** Applies a delta. `snapshot` is the view after the delta. */
  change({ registrations, nodes }: ViewDelta, snapshot: Snapshot): void {
    this.#tasks = snapshot.inventory.registrations;
    this.#taskRecords.change(nameChanges(registrations));
    const keys = [...nodes.added, ...nodes.changed, ...nodes.removed].map(({ key }) => key);
    if (keys.length > 0) this.#updateClusterRecords(keys, snapshot);
  }

  /** Updates the cluster-wide records after a change of an input other than the facts. */
  refreshCluster(snapshot: Snapshot): void {
    this.#updateClusterRecords([], snapshot);
  }

  /** Updates virtual IPs by key. An undefined `vip` removes the entry. */
  vips(changed: readonly { readonly key: string; readonly vip: NamedVip | undefined }[]): void {
    for (const { key, vip } of changed) {
      if (vip === undefined) this.#vips.delete(key);
      else this.#vips.set(key, vip);
      this.#putVipRecords(key, vip);
    }
  }

  /** Replaces the records of a Mesos-DNS name and their copies under `mesos.thisdcos.directory`. */
  mesos(name: Name, records: readonly DnsRecord[], domain: Name): void {
    const subjects = records.map((record) => ({ kind: "mesos", record, domain }) as const);
    if (subjects.length === 0) this.#mesos.delete(name);
    else this.#mesos.set(name, subjects);
    this.zones.put(`mesos/${name}`, records);
    this.zones.put(`mesos-copy/${name}`, subjects.flatMap(generateRecords));
  }

  /** Yields all record sources for tracing. `snapshot` must be the most recently applied snapshot. */
  *sources(snapshot: Snapshot): Generator<RecordSource> {
    yield { subject: { kind: "fixed" }, fact: undefined };
    yield* this.#clusterSources(snapshot);
    for (const fact of snapshot.inventory.registrations.values())
      for (const task of listNamedTasks(fact)) yield { subject: toSubject(task), fact };
    for (const vip of this.#vips.values()) yield { subject: { kind: "vip", vip }, fact: undefined };
    for (const subjects of this.#mesos.values()) for (const subject of subjects) yield { subject, fact: undefined };
    for (const alias of this.#options.custom) yield { subject: { kind: "custom", alias }, fact: undefined };
  }

  /** Attributes each cluster-wide record to the node fact that produced it. */
  *#clusterSources(snapshot: Snapshot): Generator<RecordSource> {
    const allAddresses = deriveClusterAddresses(snapshot, this.#options);
    const isForeign = (address: string) =>
      !snapshot.nodes.values().some(({ fact }) => fact.body.addresses.includes(address));
    const [masters, leader] = [allAddresses.masters.filter(isForeign), allAddresses.leader.filter(isForeign)];
    if (masters.length + leader.length > 0)
      yield { subject: { kind: "cluster", cluster: { masters, leader, node: [], publicNode: [] } }, fact: undefined };
    for (const { fact } of snapshot.nodes.values()) {
      const filterToNode = (list: readonly string[]) => list.filter((address) => fact.body.addresses.includes(address));
      const [node, publicNode] =
        fact.key === this.#options.node ? [allAddresses.node, allAddresses.publicNode] : [[], []];
      const cluster = {
        masters: filterToNode(allAddresses.masters),
        leader: filterToNode(allAddresses.leader),
        node,
        publicNode,
      };
      yield { subject: { kind: "cluster", cluster }, fact };
      yield { subject: { kind: "node", node: fact.body }, fact };
    }
  }

  #putTaskRecords(key: string, records: readonly DnsRecord[]): void {
    this.zones.put(`${TASK_ORIGIN}${key}`, this.#reverse.inRanges(records));
    if (this.zones.recordsOf(`${ADDED_ORIGIN}${key}`) !== undefined) this.zones.put(`${ADDED_ORIGIN}${key}`, []);
  }

  #putVipRecords(key: string, vip: NamedVip | undefined): void {
    this.zones.put(
      `vip/${key}`,
      vip === undefined ? [] : this.#reverse.inRanges(generateRecords({ kind: "vip", vip })),
    );
  }

  #putNodeRecords(key: string, node: NamedNode): void {
    this.zones.put(`node/${key}`, this.#reverse.claimed(generateRecords({ kind: "node", node })));
  }

  /** Updates cluster and node records. `keys` lists the nodes that may have changed. */
  #updateClusterRecords(keys: readonly string[], snapshot: Snapshot): void {
    this.zones.put(
      "cluster",
      generateRecords({ kind: "cluster", cluster: deriveClusterAddresses(snapshot, this.#options) }),
    );
    for (const key of keys) {
      const [before, after] = [this.#nodes.get(key), snapshot.nodes.get(key)?.fact.body];
      if (after === undefined) {
        this.#nodes.delete(key);
        this.zones.put(`node/${key}`, []);
      } else {
        this.#nodes.set(key, after);
        this.#reverse.count(after.addresses, 1);
        this.#putNodeRecords(key, after);
      }
      if (before !== undefined) this.#reverse.count(before.addresses, -1);
    }
  }
}
