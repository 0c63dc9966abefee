import { encodeFact } from "../../facts/codec.ts";
import { type Fact, factName, type WorkloadFact } from "../../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../../facts/gossiped.ts";
import type { FactChange } from "../../facts/view.ts";
import type { NodeState, SavedLog } from "../../gossip/state.ts";
import { findAllocationId } from "../../inventory/adapters/nomad/ids.ts";
import { type ContainerReport, UNKNOWN_RUNTIME } from "../../inventory/container.ts";
import { identityShape } from "../../inventory/identity.ts";
import { nameContainer, nameLease } from "../../inventory/local/names.ts";
import { type Lease, LocalWorkloads } from "../../inventory/local/workloads.ts";
import { listRecordAddresses, qualifyId, type WorkloadRecord } from "../../inventory/record.ts";
import { containerShape, rangesShape } from "../../inventory/record-shape.ts";
import { keyOfTask, type Task, taskKey } from "../../inventory/task.ts";
import { label, taskShape } from "../../inventory/task-shape.ts";
import { tryOr } from "../../lib/error.ts";
import { integer, ipText, list, maybe, object, readField } from "../../lib/formats/shape.ts";

// Up to release 0.5.0, a container was up to five facts, whose names all start with `task/`. Four of these kinds were
// in an envelope: the end marker of a task that never existed, with the real body in the field `wrapped`.

const PREFIX = "task/";
const ENVELOPE = /^task\/dcos-net%2F([a-z-]+)\/(.*)$/s;
/** The `at` of a Nomad task on an overlay. Its real framework name is then in an extra field. */
export const NOMAD_TIME = 1;

const count = integer(0, Number.MAX_SAFE_INTEGER);
const headShape = object<Pick<Fact, "version" | "observedAt">>({ version: count, observedAt: count });
const hostPortsShape = object({ address: ipText, ranges: rangesShape });
const attachmentShape = object<{
  id: string;
  framework: string;
  name: string;
  addresses: readonly string[];
  identity?: NonNullable<Task["identity"]>;
  group?: string;
  service?: string;
  runtime?: string;
}>({
  id: label,
  framework: label,
  name: label,
  addresses: list(ipText, 64, 1),
  identity: maybe(identityShape),
  group: maybe(label),
  service: maybe(label),
  runtime: maybe(label),
});

export function isContainerFact(name: string): boolean {
  return name.startsWith(PREFIX);
}

export function nameEnvelope(kind: string, key: string): string {
  return PREFIX + taskKey({ frameworkId: `dcos-net/${kind}`, taskId: key });
}

export function parseEnvelopeName(name: string): { readonly kind: string; readonly key: string } | undefined {
  const [, kind, key] = ENVELOPE.exec(name) ?? [];
  return kind === undefined || key === undefined ? undefined : { kind, key: tryOr(() => decodeURIComponent(key), key) };
}

export function parseValue(value: Uint8Array): unknown {
  return JSON.parse(new TextDecoder().decode(value));
}

/** Joins the facts of one owner into the records that it would publish today. */
export class ContainerFacts {
  readonly #owner: string;
  readonly #workloads: LocalWorkloads;
  /** By `localIdOf`. */
  readonly #facts = new Map<string, WorkloadFact>();
  /** The parts other than tasks, by the key of their fact. */
  readonly #endpoints = new Map<string, ContainerReport>();
  readonly #localEndpoints = new Map<string, ContainerReport>();
  readonly #attachments = new Map<string, ReturnType<typeof attachmentShape>>();
  readonly #hostPorts = new Map<string, ReturnType<typeof hostPortsShape>>();
  /** The containers that only an address ties to their workload. */
  readonly #loose = new Map<string, ContainerReport>();
  #head = { version: 1, observedAt: 0 };
  readonly #changed = new Set<string>();

  constructor(owner: string) {
    this.#owner = owner;
    const put = (id: string, body: WorkloadRecord): void => {
      if (Bun.deepEquals(this.#facts.get(id)?.body, body)) return;
      this.#facts.set(id, { kind: "workload", owner, key: qualifyId(id, owner), ...this.#head, body });
      this.#changed.add(id);
    };
    const remove = (id: string): void => void (this.#facts.delete(id) && this.#changed.add(id));
    this.#workloads = new LocalWorkloads({ put, remove, check: () => {} });
  }

  get facts(): Iterable<WorkloadFact> {
    return this.#facts.values();
  }

  /** Ignores other names. An invalid fact counts as removed. */
  apply(values: readonly GossipedValue[]): FactChange[] {
    const selected = values.filter(({ key }) => isContainerFact(key));
    for (const { key, value } of selected) {
      try {
        this.#store(key, value && parseValue(value));
      } catch {
        this.#store(key, undefined);
      }
    }
    if (selected.length > 0) this.#workloads.setLeases(this.#listLeases());
    const changes = Array.from(this.#changed, (id): FactChange => {
      const [owner, fact] = [this.#owner, this.#facts.get(id)];
      if (fact !== undefined) return { type: "put", fact };
      return { type: "remove", owner, name: factName({ kind: "workload", key: qualifyId(id, owner) }) };
    });
    this.#changed.clear();
    return changes;
  }

  #store(name: string, fact: unknown): void {
    if (fact !== undefined) this.#head = headShape(fact, "");
    const { kind = "task", key = name.slice(PREFIX.length) } = parseEnvelopeName(name) ?? {};
    const store = <T>(parts: Map<string, T>, parse: (value: unknown, at: string) => T): void =>
      void (fact === undefined ? parts.delete(key) : parts.set(key, parse(readField(fact, "wrapped"), "")));
    if (kind === "attachment") store(this.#attachments, attachmentShape);
    else if (kind === "host-ports") store(this.#hostPorts, hostPortsShape);
    else if (kind === "endpoint" || kind === "local-endpoint") {
      store(kind === "endpoint" ? this.#endpoints : this.#localEndpoints, containerShape);
      this.#updateContainer(key);
    } else if (kind === "task") {
      const task = fact === undefined ? undefined : readTask(readField(fact, "body"));
      if (task !== undefined && keyOfTask(task) === key) this.#workloads.putTask(key, task);
      else this.#workloads.removeTask(key);
    }
  }

  #updateContainer(key: string): void {
    const id = key.slice(this.#owner.length + 1);
    const parts = [this.#endpoints.get(key), this.#localEndpoints.get(key)].filter((part) => part !== undefined);
    const container = parts[0] && { ...parts[0], id, networks: parts.flatMap(({ networks }) => networks) };
    if (container?.runtime === "mesos" || container?.runtime === UNKNOWN_RUNTIME) this.#loose.set(id, container);
    else this.#loose.delete(id);
    if (container === undefined || container.runtime === UNKNOWN_RUNTIME) this.#workloads.removeContainer(id);
    else this.#workloads.putContainer(container);
  }

  /** These facts share only an address with the other facts of their container. */
  #listLeases(): Map<string, Lease> {
    const leases = new Map<string, Lease>();
    if (this.#attachments.size + this.#hostPorts.size + this.#loose.size === 0) return leases;
    const holders = this.#indexReported();
    const extend = (id: string, fields: (lease: Lease) => Partial<Lease>): void => {
      const names = this.#facts.get(id)?.body.names;
      const lease = leases.get(id) ?? (names && { names, addresses: [] });
      if (lease !== undefined) leases.set(id, { ...lease, ...fields(lease) });
    };
    const findHolders = (addresses: readonly string[]) => [
      ...new Set(addresses.flatMap((each) => holders.get(each) ?? [])),
    ];
    const addUnreported = (id: string, addresses: readonly string[], lease: Omit<Lease, "isUnreported">): void => {
      leases.set(id, { ...lease, isUnreported: true });
      for (const address of addresses) holders.set(address, [id]);
    };
    for (const { id, addresses, identity, ...owner } of this.#attachments.values()) {
      const known = findHolders(addresses);
      for (const each of known) extend(each, (lease) => ({ addresses: [...lease.addresses, ...addresses] }));
      if (known.length === 0) addUnreported(id, addresses, { names: nameLease(id, owner), identity, addresses });
    }
    for (const [id, container] of this.#loose) {
      const addresses = container.networks.flatMap((network) => network.addresses);
      if (container.runtime === UNKNOWN_RUNTIME)
        addUnreported(id, addresses, { names: nameContainer(container), container, addresses: [] });
      else for (const each of findHolders(addresses).slice(0, 1)) extend(each, () => ({ dockerId: id }));
    }
    for (const { address, ranges } of this.#hostPorts.values())
      for (const each of findHolders([address]))
        extend(each, ({ hostPorts = [] }) => ({ hostPorts: [...hostPorts, { addresses: [address], ranges }] }));
    return leases;
  }

  /** Returns the workloads whose own task or container has each address. */
  #indexReported(): Map<string, string[]> {
    const holders = new Map<string, string[]>();
    for (const [id, { body }] of this.#facts) {
      const { names, tasks, container } = body;
      if (tasks[0]?.observer === "master" || tasks[0]?.state === "terminal") continue;
      const reported = { names, tasks, ...(container && !this.#loose.has(container.id) && { container }) };
      for (const address of new Set(listRecordAddresses(reported))) holders.getOrInsert(address, []).push(id);
    }
    return holders;
  }
}

function readTask(value: unknown): Task {
  const task = taskShape(value, "");
  if (task.at !== NOMAD_TIME || findAllocationId(task) === undefined) return task;
  const name = readField(readField(value, "framework"), "namespace") ?? task.framework.name;
  return taskShape({ ...task, framework: { id: task.framework.id, name }, at: undefined }, "");
}

/** The kinds that release 0.5.0 does not know. It ignores an unknown kind silently only in an envelope. */
export const NEW_KINDS: readonly string[] = ["workload", "claim"];

/** Returns the plain form of a new kind's envelope, or undefined for any other value. */
export function openEnvelope({ key: name, value }: GossipedValue): GossipedValue | undefined {
  const { kind = "", key = "" } = parseEnvelopeName(name) ?? {};
  if (!NEW_KINDS.includes(kind)) return undefined;
  const fact = value && tryOr(() => readField(parseValue(value), "wrapped"), undefined);
  return { key: `${kind}/${key}`, value: fact === undefined ? undefined : Buffer.from(JSON.stringify(fact)) };
}

export function isOfNewKind(name: string): boolean {
  return NEW_KINDS.some((kind) => name.startsWith(`${kind}/`));
}

/** Returns true if the owner's node fact is among the values, and shows that the owner publishes no records. */
export function publishesContainerFacts(owner: string, values: readonly GossipedValue[]): boolean | undefined {
  const name = factName({ kind: "node", key: owner });
  const [change] = changesFromGossip(owner, values.filter(({ key }) => key === name).slice(-1), () => {});
  return change?.type === "put" && change.fact.kind === "node" ? change.fact.body.protocol === undefined : undefined;
}

/** Returns a saved log in today's format, whichever release has written it. */
export function migrateLog(log: SavedLog): SavedLog {
  const { owner, entries } = log;
  if (!entries.some(({ key }) => isContainerFact(key))) return log;
  const others = entries.filter(({ key }) => !isContainerFact(key));
  const values =
    publishesContainerFacts(owner, entries) === false
      ? [...others, ...entries.flatMap((entry) => openEnvelope(entry) ?? [])]
      : [...others.filter(({ key }) => !isOfNewKind(key)), ...encodeRecords(owner, entries)];
  return replaceEntries(log, values);
}

function encodeRecords(owner: string, entries: readonly GossipedValue[]): GossipedValue[] {
  return new ContainerFacts(owner).apply(entries).flatMap((change) => {
    if (change.type !== "put") return [];
    return tryOr(() => [{ key: factName(change.fact), value: encodeFact(change.fact) }], []);
  });
}

/** The entries get new versions, so gossip must not continue the log. A node's own log restarts with each run. */
export function replaceEntries(log: SavedLog, values: readonly GossipedValue[]): SavedLog {
  const present = [...new Map(values.map(({ key, value }) => [key, value]))].filter(([, value]) => value !== undefined);
  const entries = present.map(([key, value], index) => ({ key, value, version: log.version + index + 1 }));
  return { ...log, version: log.version + entries.length, entries };
}

/** The peers' logs stay as they are, so that they still match the peers' own. */
export function migrateOwnLog(state: NodeState | undefined, self: string): NodeState | undefined {
  return state && { ...state, logs: state.logs.map((log) => (log.owner === self ? migrateLog(log) : log)) };
}
