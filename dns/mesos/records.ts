import { TimeSlice } from "../../lib/scheduling/time-slice.ts";
import { type LabelMode, toMesosFragment, toMesosLabel } from "../label.ts";
import { agentSuffix, taskHash } from "../zbase32.ts";
import type { IpSource } from "./config.ts";
import type { HostPort, MesosState, StateTask } from "./state.ts";

/**
 * Selects a task's addresses. `first` uses the first source that has an address, as Mesos-DNS has done since 2020.
 * `together` uses the first IPv4 and first IPv6 address across all sources, as the older version in DC/OS does.
 * `reachable` ignores the sources, and selects the addresses and ports at which all nodes reach the task.
 */
export type SourceRule = "first" | "together" | "reachable";

export interface RecordOptions {
  readonly domain: string;
  readonly labels: LabelMode;
  readonly sources: readonly IpSource[];
  readonly sourceRule: SourceRule;
  /** Returns true if a task's address is on a network that exists only on its agent's host. */
  readonly isHostLocal?: ((address: string, agentAddresses: readonly string[]) => boolean) | undefined;
  readonly isOnOverlay?: ((address: string) => boolean) | undefined;
  /** Masters in order. The first master is treated as the leader until the actual leader is known. */
  readonly masters: readonly HostPort[];
  /** The name server's fully qualified name, with a trailing dot. */
  readonly server: string;
  readonly serverAddresses: readonly string[];
  /** Returns a host's canonical addresses, or an empty list if resolution failed. An IP address resolves to itself. */
  readonly resolve: (host: string) => readonly string[];
}

/** A record in /v1/axfr format: a fully qualified name and either an address or `host.:port`. */
export interface MesosRecord {
  readonly name: string;
  readonly rtype: "A" | "AAAA" | "SRV";
  readonly host: string;
}

/** The records of one task, for /v1/enumerate. */
export interface TaskRecords {
  readonly framework: string;
  readonly name: string;
  readonly id: string;
  readonly records: readonly MesosRecord[];
}

export interface MesosRecords {
  /** Contains no duplicates. */
  readonly records: readonly MesosRecord[];
  readonly tasks: readonly TaskRecords[];
}

/** Generates the records for a state in the same order as Mesos-DNS. Yields to the event loop periodically. */
export async function generateMesosRecords(state: MesosState, options: RecordOptions): Promise<MesosRecords> {
  const timeSlice = await TimeSlice.begin();
  const collector = new RecordCollector();
  const { domain, resolve } = options;
  for (const { name, scheduler } of state.frameworks) {
    const fragment = toMesosFragment(name, options.labels);
    // A framework name without letters or digits would collide with the zone apex.
    if (scheduler === undefined || fragment === "") continue;
    const host = `${joinDomain(fragment, domain)}.`;
    collector.addresses(host, resolve(scheduler.host));
    if (scheduler.port !== undefined) collector.service(`_framework._tcp.${host}`, host, scheduler.port);
  }
  for (const { endpoint } of state.agents) {
    const addresses = endpoint === undefined ? [] : resolve(endpoint.host);
    if (endpoint === undefined || addresses.length === 0) continue;
    collector.addresses(`slave.${domain}.`, addresses);
    collector.service(`_slave._tcp.${domain}.`, `slave.${domain}.`, endpoint.port);
  }
  collector.addresses(options.server, options.serverAddresses);
  addMasters(collector, state.leader, options);
  const agents = new Map(state.agents.map(({ id, endpoint }) => [id, endpoint && resolve(endpoint.host)]));
  for (const framework of state.frameworks) {
    await timeSlice.each(framework.tasks, (task) => {
      if (!agents.has(task.agentId)) return;
      collector.task(framework.name, task, () =>
        addTask(collector, framework.name, task, agents.get(task.agentId) ?? [], options),
      );
    });
  }
  return collector;
}

class RecordCollector implements MesosRecords {
  readonly records: MesosRecord[] = [];
  readonly tasks: TaskRecords[] = [];
  readonly #seen = new Set<string>();

  addresses(name: string, addresses: readonly string[]): void {
    for (const address of addresses) this.#add({ name, rtype: address.includes(":") ? "AAAA" : "A", host: address });
  }

  service(name: string, target: string, port: number): void {
    this.#add({ name, rtype: "SRV", host: `${target}:${port}` });
  }

  /** Calls `add` and lists the new records under the task. A shared record is listed only under the first task. */
  task(framework: string, { name, id }: StateTask, add: () => void): void {
    const before = this.records.length;
    add();
    this.tasks.push({ framework, name, id, records: this.records.slice(before) });
  }

  #add(record: MesosRecord): void {
    const key = `${record.rtype} ${record.name} ${record.host}`;
    if (this.#seen.has(key)) return;
    this.#seen.add(key);
    this.records.push(record);
  }
}

/**
 * Adds the records of the leader and the masters. The `masterN` names are numbered in the order of `masters`. If the
 * leader is not in that list, it gets the last number.
 */
function addMasters(collector: RecordCollector, leader: HostPort | undefined, options: RecordOptions): void {
  const { domain, masters, resolve } = options;
  if (leader !== undefined) {
    const leaders = resolve(leader.host);
    collector.addresses(`leader.${domain}.`, leaders);
    for (const protocol of ["_tcp", "_udp"])
      collector.service(`_leader.${protocol}.${domain}.`, `leader.${domain}.`, leader.port);
    collector.addresses(`master.${domain}.`, leaders);
  }
  const numbered = new Set<string>();
  for (const { host } of masters.concat(leader ?? [])) {
    const addresses = resolve(host);
    if (addresses.length === 0 || addresses.every((address) => numbered.has(address))) continue;
    collector.addresses(`master.${domain}.`, addresses);
    collector.addresses(`master${numbered.size}.${domain}.`, addresses);
    numbered.add(addresses[0] ?? "");
  }
}

/**
 * Adds a task's records. A name from the task's Mesos discovery info is published twice: unchanged, for older clients,
 * and as a sanitized label.
 */
function addTask(
  collector: RecordCollector,
  framework: string,
  task: StateTask,
  agentAddresses: readonly string[],
  options: RecordOptions,
): void {
  const label = toMesosLabel(task.discovery?.name ?? task.name, options.labels);
  const names = task.discovery === undefined ? [label] : [...new Set([task.discovery.name, label])];
  for (const name of names) addNames(collector, name, framework, task, agentAddresses, options);
}

function addNames(
  collector: RecordCollector,
  name: string,
  framework: string,
  task: StateTask,
  agentAddresses: readonly string[],
  options: RecordOptions,
): void {
  const { domain, labels } = options;
  const fragment = toMesosFragment(framework, labels);
  const host = joinDomain(fragment, domain);
  const agentHost = joinDomain(fragment, `slave.${domain}`);
  const instance = `${name}-${taskHash(task.id)}-${agentSuffix(task.agentId)}`;
  const { addresses, isOwn, translate } = locateTask(task, agentAddresses, options);
  for (const each of [name, instance]) {
    collector.addresses(`${each}.${host}.`, addresses);
    collector.addresses(`${each}.${agentHost}.`, agentAddresses);
  }
  const target = `${instance}.${isOwn ? host : agentHost}.`;
  for (const protocol of ["_tcp", "_udp"]) {
    for (const port of task.ports) {
      collector.service(`_${name}.${protocol}.${agentHost}.`, `${instance}.${agentHost}.`, port);
      if (task.discovery === undefined) collector.service(`_${name}.${protocol}.${host}.`, target, translate(port));
    }
  }
  for (const { number: declared, protocol, name: port } of task.discovery?.ports ?? []) {
    const number = translate(declared);
    for (const each of protocol === "" ? ["tcp", "udp"] : [toMesosLabel(protocol, labels)]) {
      const service = `_${name}._${each}.${host}.`;
      collector.service(service, `${instance}.${host}.`, number);
      if (port !== "") collector.service(`_${toMesosLabel(port, labels)}.${service}`, `${instance}.${host}.`, number);
    }
  }
}

interface TaskLocation {
  readonly addresses: readonly string[];
  /** True if the task's ports belong to `addresses` instead of its agent's addresses. */
  readonly isOwn: boolean;
  /** Converts a declared port to the port at which the task is reached. */
  readonly translate: (port: number) => number;
}

function locateTask(task: StateTask, agentAddresses: readonly string[], options: RecordOptions): TaskLocation {
  if (options.sourceRule !== "reachable")
    return { addresses: selectTaskAddresses(task, agentAddresses, options), isOwn: false, translate: (port) => port };
  const { addresses, mappings, isBridged } = task;
  const usable = [...addresses.netinfo, ...addresses.docker].filter(
    (address) => !agentAddresses.includes(address) && options.isHostLocal?.(address, agentAddresses) !== true,
  );
  const onOverlay = usable.filter((address) => options.isOnOverlay?.(address));
  const own = onOverlay.length > 0 || isBridged || mappings.length > 0 ? onOverlay : usable;
  const isOwn = own.length > 0;
  // Frameworks declare either side of a port mapping.
  const [wanted, other] = isOwn ? (["container", "host"] as const) : (["host", "container"] as const);
  const translate = (port: number): number =>
    (mappings.find((each) => each[wanted] === port) ?? mappings.find((each) => each[other] === port))?.[wanted] ?? port;
  return { addresses: selectOnePerFamily(isOwn ? own : agentAddresses), isOwn, translate };
}

function selectTaskAddresses(
  { addresses }: StateTask,
  agentAddresses: readonly string[],
  { sources, sourceRule, isHostLocal }: RecordOptions,
): readonly string[] {
  const isUsable = (address: string): boolean => isHostLocal?.(address, agentAddresses) !== true;
  const lists = sources.map((source) => (source === "host" ? agentAddresses : addresses[source].filter(isUsable)));
  if (sourceRule === "first") return lists.find((each) => each.length > 0) ?? [];
  return selectOnePerFamily(lists.flat());
}

function selectOnePerFamily(all: readonly string[]): string[] {
  const v4 = all.find((address) => !address.includes(":"));
  const v6 = all.find((address) => address.includes(":"));
  return [v4, v6].flatMap((address) => address ?? []);
}

/** A framework whose name has no letters or digits is left out of its tasks' names. */
function joinDomain(fragment: string, domain: string): string {
  return fragment === "" ? domain : `${fragment}.${domain}`;
}
