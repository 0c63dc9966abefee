import type { StoredPool } from "../../cluster/definition/kinds/pool.ts";
import { decodeFact, parseFact } from "../../facts/codec.ts";
import { type Fact, factName, parseFactName, type WorkloadFact } from "../../facts/fact.ts";
import type { GossipedValue } from "../../facts/gossiped.ts";
import type { FactChange, Snapshot } from "../../facts/view.ts";
import { findAllocationId } from "../../inventory/adapters/nomad/ids.ts";
import { isOnOverlay, UNKNOWN_RUNTIME } from "../../inventory/container.ts";
import { LIMIT } from "../../inventory/limit.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { kindOf, listRecordAddresses } from "../../inventory/record.ts";
import { keyOfTask, type Task } from "../../inventory/task.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { tryOr } from "../../lib/error.ts";
import {
  ContainerFacts,
  isContainerFact,
  isOfNewKind,
  NOMAD_TIME,
  nameEnvelope,
  openEnvelope,
  parseValue,
  publishesContainerFacts,
} from "../migrations/container-facts.ts";
import { isObjectFact } from "./peers.ts";

// While a node runs release 0.5.0, its peers put the new kinds of facts into envelopes, which it ignores, and add the
// facts that it expects. They never read these copies: an owner's node fact shows which form to read.

/** The kinds that a workload's record has replaced. */
export const PART_KINDS = ["task", "endpoint", "local-endpoint", "attachment", "host-ports"] as const;

export interface PartFact extends Pick<Fact, "owner" | "key" | "version" | "observedAt"> {
  readonly kind: (typeof PART_KINDS)[number];
  readonly body: object;
}

/** The kinds that are now records of the cluster definition. */
export const OBJECT_KINDS = ["drain", "pool"] as const;

export interface ObjectFact extends Omit<PartFact, "kind"> {
  readonly kind: (typeof OBJECT_KINDS)[number];
}

/** The limits of that release. */
const MAX_KEY_LENGTH = 1000;
const MAX_BYTES = 32_768;

/** One owner's gossip log. It already contains the values that are being read. */
export interface OwnerFacts {
  has(name: string): boolean;
  list(): readonly GossipedValue[];
}

/** Converts the gossip writes of nodes of both releases to changes of the view. */
export class FactReader {
  readonly #previousOwners = new Map<string, ContainerFacts>();

  read(
    owner: string,
    values: readonly GossipedValue[],
    log: OwnerFacts,
    decode: (values: readonly GossipedValue[]) => FactChange[],
  ): FactChange[] {
    const joined = this.#previousOwners.get(owner);
    const changes = joined
      ? [...decode(values.filter(({ key }) => !isContainerFact(key) && !isOfNewKind(key))), ...joined.apply(values)]
      : decode(toPlainForm(values, log));
    const isPrevious = publishesContainerFacts(owner, values);
    const isForgotten = joined !== undefined && !log.has(factName({ kind: "node", key: owner }));
    if (joined === undefined ? isPrevious !== true : isPrevious !== false && !isForgotten) return changes;

    // The owner has been upgraded or rolled back, or its node fact has arrived late.
    const records = toPlainForm(log.list(), log).filter(({ key }) => isOfNewKind(key));
    const remove = (name: string): FactChange => ({ type: "remove", owner, name });
    if (joined !== undefined) {
      this.#previousOwners.delete(owner);
      return [...changes, ...Array.from(joined.facts, (fact) => remove(factName(fact))), ...decode(records)];
    }
    const added = this.#previousOwners.getOrInsert(owner, new ContainerFacts(owner)).apply(log.list());
    return [...changes, ...records.map(({ key }) => remove(key)), ...added];
  }
}

/** An owner that changes the form of a fact writes the new form first, and then removes the other. */
export function toPlainForm(values: readonly GossipedValue[], log: OwnerFacts): GossipedValue[] {
  return values.flatMap((written) => {
    const isPlain = !isContainerFact(written.key);
    const plain = isPlain ? written : openEnvelope(written);
    if (plain === undefined || plain.value !== undefined || !isOfNewKind(plain.key)) return plain ?? [];
    return log.has(isPlain ? nameEnvelopeOf(plain.key) : plain.key) ? [] : plain;
  });
}

function nameEnvelopeOf(name: string): string {
  const { kind = "", key = "" } = parseFactName(name) ?? {};
  return nameEnvelope(kind, key);
}

/** Returns the writes that also give a node of release 0.5.0 these changes. `find` returns a fact's current state. */
export function toPreviousForm(
  values: readonly GossipedValue[],
  find: (name: string) => Fact | undefined = () => undefined,
): GossipedValue[] {
  const written = values.flatMap((each) => (isOfNewKind(each.key) ? convertValue(each) : each));
  const replaced = values.flatMap(({ key }) => listCopies(find(key)));
  // A copy can move from one record to another.
  const names = new Set(written.map(({ key }) => key));
  return [...written, ...replaced.flatMap(({ key }) => (names.has(key) ? [] : { key, value: undefined }))];
}

/** Returns the writes that bring a node's own log to the other form. */
export function switchForm(log: readonly GossipedValue[], usesPreviousForm: boolean): GossipedValue[] {
  if (usesPreviousForm) return toPreviousForm(log.filter(({ key }) => isOfNewKind(key)));
  const previous = log.filter(({ key }) => isContainerFact(key));
  return [
    ...previous.flatMap((each) => openEnvelope(each) ?? []),
    ...previous.map(({ key }) => ({ key, value: undefined })),
  ];
}

function convertValue({ key: name, value }: GossipedValue): GossipedValue[] {
  const fact = value && tryOr(() => decodeFact(value), undefined);
  const envelope = value && fact && wrap(fact, parseValue(value));
  const copies = listCopies(fact);
  // A record that does not fit keeps its plain form, which costs only a warning on the other node.
  const fits = envelope && envelope.key.length <= MAX_KEY_LENGTH && envelope.value.length <= MAX_BYTES;
  if (fits) return [envelope, ...copies, { key: name, value: undefined }];
  const key = nameEnvelopeOf(name);
  return [{ key: name, value }, ...copies, ...(key.length <= MAX_KEY_LENGTH ? [{ key, value: undefined }] : [])];
}

function listCopies(fact: Fact | undefined): GossipedValue[] {
  return fact?.kind === "workload" ? splitRecord(fact).map(encodePart) : [];
}

function encodePart(part: PartFact): GossipedValue {
  if (part.kind !== "task") return wrap(part, part.body);
  return {
    key: `task/${part.key}`,
    value: Buffer.from(JSON.stringify({ ...part, body: disguise(part.body as Task) })),
  };
}

const PART_COUNTERS = PART_KINDS.map((kind) => {
  const count = (fact: WorkloadFact) =>
    isReachable(fact) ? splitRecord(fact).filter((part) => part.kind === kind).length : 0;
  return [kind, TrieMap.createReducer(count, (a, b) => a + b, 0)] as const;
});

/** Returns the series of the metric `dcos_net_facts` that dashboards of that release can have. */
export function countReplacedKinds({ workloads, drains }: Snapshot, pools: number): [string, number][] {
  const parts = PART_COUNTERS.map(([kind, count]): [string, number] => [kind, count(workloads)]);
  return [...parts, ["drain", drains.size], ["pool", pools]];
}

/** Returns the drains and pools as that release lists them. Each node owns its copy of a pool. */
export function describeObjects(
  drains: Snapshot["drains"],
  pools: ReadonlyMap<string, StoredPool>,
  self: string,
): [name: string, fact: ObjectFact][] {
  const describe = (kind: ObjectFact["kind"], owner: string, key: string, at: number, body: object): ObjectFact => {
    return { kind, owner, key, version: at, observedAt: at, body };
  };
  return [
    ...Array.from(drains, ([name, { owner, key, body }]): [string, ObjectFact] => [
      `drain/${name}`,
      describe("drain", owner, key, body.since, body),
    ]),
    ...Array.from(pools, ([name, pool]): [string, ObjectFact] => [
      `pool/${name}`,
      describe("pool", self, name, pool.at, { name, ...pool }),
    ]),
  ];
}

export function isPartKind(kind: string | undefined): kind is PartFact["kind"] {
  return PART_KINDS.some((each) => each === kind);
}

/** Converts the facts that the API of either release lists to changes of a view. */
export function joinParts(facts: readonly (Fact | PartFact | ObjectFact)[]): FactChange[] {
  const isPart = (fact: Fact | PartFact | ObjectFact): fact is PartFact => isPartKind(fact.kind);
  const byOwner = Map.groupBy(facts.filter(isPart), ({ owner }) => owner);
  return [
    ...facts.flatMap((fact): FactChange | [] =>
      isPart(fact) || isObjectFact(`${fact.kind}/`) ? [] : { type: "put", fact: parseFact(fact) },
    ),
    ...[...byOwner].flatMap(([owner, parts]) => new ContainerFacts(owner).apply(parts.map(encodePart))),
  ];
}

/** Returns the facts that release 0.5.0 publishes for a workload. */
export function splitRecord({ owner, key: id, version, observedAt, body: record }: WorkloadFact): PartFact[] {
  const { names, tasks, container, leased, hostPorts = [] } = record;
  const parts: PartFact[] = [];
  const add = (kind: PartFact["kind"], key: string, body: object): void =>
    void parts.push({ kind, owner, key, version, observedAt, body });
  for (const task of tasks) add("task", keyOfTask(task), task);
  if (container !== undefined) {
    const { overlays = [], others = [] } = Object.groupBy(container.networks, (each) =>
      isOnOverlay(each) ? "overlays" : "others",
    );
    const key = `${owner}~${container.id}`;
    if (overlays.length > 0) add("endpoint", key, { ...container, networks: overlays });
    if (others.length > 0 || overlays.length === 0) add("local-endpoint", key, { ...container, networks: others });
  }
  const isOwn = kindOf(record) === "attachment" && record.containerId !== undefined;
  if (leased !== undefined || isOwn) {
    const { runtime, group, service, runtimeId = "", selector = { framework: group, name: service } } = names;
    const key = isOwn ? runtimeId : `${Bun.hash(id).toString(16)}.extra`;
    // That release joins an attachment to its workload by a common address.
    const addresses = [...new Set(listRecordAddresses(record))].slice(-LIMIT.addresses);
    const { identity } = tasks[0] ?? (record.identity ? record : (container ?? record));
    add("attachment", key, { id: key, ...selector, addresses, identity, group, service, runtime });
  }
  for (const { addresses, ranges } of hostPorts)
    for (const address of addresses) add("host-ports", `${owner}~${address.replaceAll(":", "-")}`, { address, ranges });
  return parts;
}

function wrap({ kind, owner, key, version, observedAt }: Fact | PartFact, wrapped: unknown) {
  const marker: Task = {
    id: key,
    framework: { id: `dcos-net/${kind}`, name: "dcos-net" },
    name: kind,
    agent: { id: "dcos-net", addresses: [] },
    addresses: [],
    mode: "container",
    runtime: "other",
    ports: [],
    agentPorts: [],
    state: "terminal",
    health: "unknown",
    observer: "node",
    at: 0,
  };
  const fact = { kind: "task", owner, key: keyOfTask(marker), version, observedAt, body: marker, wrapped };
  return { key: nameEnvelope(kind, key), value: Buffer.from(JSON.stringify(fact)) };
}

/** That release expects an allocation on an overlay under the framework `cni`. */
function disguise(task: Task): object {
  const allocationId = task.mode === "container" && task.at === undefined ? findAllocationId(task) : undefined;
  if (allocationId === undefined) return task;
  const { id, name } = task.framework;
  const framework = task.id === allocationId ? { id, name: UNKNOWN_RUNTIME, namespace: name } : task.framework;
  return { ...task, framework, at: NOMAD_TIME };
}
