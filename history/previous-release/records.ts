import { gzipSync } from "node:zlib";
import * as v from "valibot";
import { isSameObject, OBJECT_KINDS } from "../../cluster/definition/changes/objects.ts";
import type { ClusterDefinition } from "../../cluster/definition/definition.ts";
import { exchange, type RecordCopy, serveExchanges } from "../../cluster/definition/exchange.ts";
import { definitionPath, formatDefinitionFile, loadDefinitionFile } from "../../cluster/definition/file.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import {
  countChanges,
  type DefinitionRecord,
  encodeRecord,
  hashText,
  isCovered,
  listChanges,
  MAX_RECORD_BYTES,
  sortChanges,
  withChanges,
} from "../../cluster/definition/record.ts";
import { RecordSet } from "../../cluster/definition/record-set.ts";
import { decodeLogEntry, encodeLogEntry } from "../../cluster/masters/change-log.ts";
import { PROPOSE } from "../../cluster/masters/change-order.ts";
import type { ClusterMember } from "../../cluster/membership/member.ts";
import { defineMethod, type Rpc, type RpcMethod } from "../../cluster/rpc/rpc.ts";
import type { FactView } from "../../facts/view.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { messageOf } from "../../lib/error.ts";
import { asRecord } from "../../lib/formats/object.ts";
import type { Log } from "../../lib/log.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import {
  CHANGE,
  findType,
  MAX_POLICIES_BYTES,
  type OldChange,
  POLICIES,
  readChanges,
  readValues,
  upgradeRecords,
} from "../migrations/records.ts";
import { isObjectFact, needsPreviousFormats } from "./peers.ts";

// Release 0.5.0 uses the records that ../migrations/records.ts describes, and other RPC method names. This node shows
// such a peer a second copy of the definition in that form. The copy is only in memory, and ends with the last of them.

const OLD_NAMES: Readonly<Record<string, string>> = {
  "records.push": "definition.push",
  "records.list": "definition.list",
  "records.fetch": "definition.fetch",
};

const OLD_PROPOSE = defineMethod({
  name: "changes.propose",
  request: v.object({ entry: v.string(), basis: v.string() }),
  response: PROPOSE.response,
});

/** Converts the records that this node exchanges with release 0.5.0, until canceled. */
export function convertRecords(
  definition: ClusterDefinition,
  rpc: Rpc,
  view: Pick<FactView, "snapshot" | "subscribe">,
  onMatch?: (caller: string) => void,
): Cancel {
  let copy: OldCopy | undefined;
  const openCopy = (): RecordSet => {
    copy ??= new OldCopy(definition);
    return copy.refresh();
  };
  const side: RecordCopy = {
    storage: {
      get records() {
        return openCopy();
      },
      get hasSynced() {
        return definition.storage.hasSynced;
      },
      flush: () => definition.flush(),
    },
    merge(records, sender) {
      const old = openCopy();
      for (const record of records) old.add(encodeRecord(record));
      // A `policy` record is a current one that the peer has found in an engine, perhaps without the rest of its set.
      const received = records.filter(({ kind }) => kind !== policyKind.name);
      const hasPolicies = received.some(({ kind }) => kind === CHANGE || kind === POLICIES);
      const related = hasPolicies ? [...old.recordsOf({ name: CHANGE }), ...old.recordsOf({ name: POLICIES })] : [];
      definition.merge(upgradeRecords([...received, ...related], definition), sender);
      openCopy();
    },
  };
  const rename = <Q, R>(method: RpcMethod<Q, R>) => ({ ...method, name: OLD_NAMES[method.name] ?? method.name });
  const oldRpc: Rpc = {
    call: (node, method, request) => rpc.call(node, rename(method), request),
    handle: (method, handler) => rpc.handle(rename(method), handler),
  };
  const isOld = (node: string): boolean =>
    node !== definition.self && view.snapshot().nodes.get(node)?.fact.body.protocol === undefined;
  definition.converter = {
    exchange: (peer, flush) => (isOld(peer) ? exchange(side, oldRpc, { peer, recent: [], flush }) : undefined),
    propose(leader, records) {
      if (!isOld(leader)) return undefined;
      const old = records.flatMap(downgradeRecord);
      if (records.some(isReadablePolicy))
        old.push(...packAllPolicies(RecordSet.from([...definition.recordsOf(policyKind), ...records]), openCopy()));
      return rpc.call(leader, OLD_PROPOSE, {
        entry: encodeLogEntry(old).toBase64(),
        basis: hashBasis(openCopy(), old),
      });
    },
    toLogEntry: (records) => (needsPreviousFormats(view.snapshot().nodes) ? downgradeRecords(records) : records),
  };
  const cancels = [
    serveExchanges(side, oldRpc, onMatch),
    rpc.handle(OLD_PROPOSE, ({ entry }) => {
      const records = upgradeRecords(decodeLogEntry(Buffer.from(entry, "base64"), "the proposed change"));
      const changed = records.filter(({ kind, changes }) => kind !== policyKind.name || changes !== undefined);
      return rpc.call(definition.self, PROPOSE, { entry: encodeLogEntry(changed).toBase64() });
    }),
    view.subscribe((_, { nodes }) => {
      if (copy !== undefined && !needsPreviousFormats(nodes)) copy = undefined;
    }),
  ];
  return () => {
    for (const cancel of cancels) cancel();
  };
}

/** Holds the peers' own records too, so that the digests of both sides match. */
class OldCopy {
  readonly #definition: ClusterDefinition;
  readonly #records = new RecordSet();
  readonly #converted = new WeakSet<DefinitionRecord>();
  #digest: string | undefined;

  constructor(definition: ClusterDefinition) {
    this.#definition = definition;
  }

  /** Adds the records that have changed in the definition. */
  refresh(): RecordSet {
    const [current, old] = [this.#definition.storage.records, this.#records];
    if (current.digest === this.#digest) return old;
    this.#digest = current.digest;
    const changed = current.records().filter((record) => !this.#converted.has(record));
    for (const record of changed) this.#converted.add(record);
    for (const record of changed.flatMap(downgradeRecord)) old.add(encodeRecord(record));
    for (const record of packAllPolicies(current, old)) old.add(encodeRecord(record));
    return old;
  }
}

/** Returns a record with all policies, so that a change is atomic, unless `old` has them already. */
function packAllPolicies(current: RecordSet, old: RecordSet): DefinitionRecord[] {
  const policies = current.recordsOf(policyKind).filter(isReadablePolicy);
  const packs = old.recordsOf({ name: POLICIES });
  const packed = readValues(packs);
  if (policies.every(({ key, version }) => version <= (packed.record(policyKind, key)?.version ?? -1))) return [];
  // Peers merge these records by policy name, so a key for each author keeps the changes of both sides of a partition.
  const { author } = policies.reduce((a, b) => (b.version > a.version ? b : a));
  return packPolicies(policies, `converted/${author}`, Math.max(0, ...packs.map(({ rank }) => rank[0] ?? 0)) + 1);
}

/** Converts the definition files of a stopped agent. The current agent converts them back when it reads them. */
export async function downgradeDefinitionFiles(files: Files, stateDir: string): Promise<void> {
  for (const dir of [stateDir, `${stateDir}/static`]) {
    const { records, hasSynced, damage } = loadDefinitionFile(files, dir);
    if (damage !== undefined || records.size === 0) continue;
    const old = RecordSet.from(downgradeRecords(records.records()));
    await replaceDurably(files, definitionPath(dir), formatDefinitionFile({ records: old, hasSynced }));
  }
}

/**
 * The load balancers of release 0.5.0 read drains only as facts. This function publishes them while such a node exists,
 * and withdraws all other facts of pools and drains.
 */
export function publishDrainFacts(member: ClusterMember, clock: Pick<Clock, "now">, log: Log): Cancel {
  const { id, view, gossip } = member;
  let published: ReadonlyMap<string, unknown> | undefined;
  let isStopped = false;
  const publish = (): void => {
    if (isStopped) return;
    const { nodes, drains } = view.snapshot();
    // The live node with the lowest ID stands in for forgotten nodes.
    const isFirst = () => !nodes.values().some(({ fact, liveness }) => fact.key < id && liveness === "alive");
    const shown = needsPreviousFormats(nodes) ? [...drains.values()] : [];
    const own = shown.filter(({ owner }) => owner === id || (!nodes.has(owner) && isFirst()));
    const wanted = new Map(own.map(({ key, body }) => [`drain/${key}`, { kind: "drain", owner: id, key, body }]));
    if (Bun.deepEquals(wanted, published)) return;
    const stale = gossip.replica.facts(id).filter(({ key }) => isObjectFact(key) && !wanted.has(key));
    const now = Math.floor(clock.now());
    const values = [...wanted]
      .filter(([key, fact]) => !Bun.deepEquals(fact, published?.get(key)))
      .map(([key, fact]) => ({ key, value: Buffer.from(JSON.stringify({ ...fact, version: 1, observedAt: now })) }));
    try {
      member.transport.send(gossip.write([...stale.map(({ key }) => ({ key, value: undefined })), ...values]));
      published = wanted;
    } catch (error) {
      log.warn("drains not published", { problem: messageOf(error) });
    }
  };
  queueMicrotask(publish);
  const cancel = view.subscribe(({ nodes, drains }) => {
    if (!hasNoChanges(nodes) || !hasNoChanges(drains)) queueMicrotask(publish);
  });
  return () => {
    isStopped = true;
    cancel();
  };
}

function downgradeRecords(records: readonly DefinitionRecord[]): DefinitionRecord[] {
  const policies = records.filter(isReadablePolicy);
  // The record must not replace one with other policies.
  const key = `converted/${hashText(JSON.stringify(policies))}`;
  return [...records.flatMap(downgradeRecord), ...packPolicies(policies, key, 0)];
}

/** Returns an object's own record, unless it is a policy, and a record for each of its changes. */
function downgradeRecord(record: DefinitionRecord): DefinitionRecord[] {
  const subject = findType(record);
  if (subject === undefined) return [record];
  const { key, rank, version } = record;
  const open = listChanges(record);
  // The peer adds this lead to the version of concurrent changes, and reports no conflict if the record is newer.
  const lead = open.length > 1 ? countChanges(open) : 0;
  const isInEffect = isSameObject(subject, open[0]?.value, record.value);
  const position = isInEffect ? { rank: [...rank], version: Math.max(0, version - lead) } : { rank: [], version: 0 };
  const changes = open.map(({ author, at, seen, value }) => {
    const { at: _, ...pool } = asRecord(value);
    const content = subject === "pool" ? (pool["document"] === undefined ? undefined : pool) : (value ?? undefined);
    const change: OldChange = { subject, key, author, at, seen, ...position, value: content };
    const derived = derive(CHANGE, `${hashText(`${subject}/${key}`)}/${author}`, seen[author] ?? 0, change);
    return lead === 0 ? derived : { ...derived, version };
  });
  if (subject === "policy") return changes;
  if (subject === "pool")
    return [
      { ...withChanges(record, []), rank: [version], version: 0, value: { ...asRecord(record.value), at: version } },
      ...changes,
    ];
  return [withChanges(record, []), ...changes];
}

function isReadablePolicy({ kind, value = "" }: DefinitionRecord): boolean {
  return kind === policyKind.name && typeof value === "string";
}

/** Uses several records only if the policies and their tombstones do not fit into one. */
function packPolicies(policies: readonly DefinitionRecord[], key: string, floor: number): DefinitionRecord[] {
  if (policies.length === 0) return [];
  const sorted = policies.toSorted((a, b) => (a.key < b.key ? -1 : 1));
  const json = JSON.stringify(sorted.map(({ key, version, value }) => ({ name: key, at: version, document: value })));
  const entries = gzipSync(json).toBase64();
  const at = policies.reduce((max, { version }) => Math.max(max, version), floor);
  if (Buffer.byteLength(json) <= MAX_POLICIES_BYTES && entries.length <= MAX_RECORD_BYTES - 1024)
    return [derive(POLICIES, key, at, { at, entries })];
  const second = sorted.splice(sorted.length >> 1);
  return [sorted, second].flatMap((half, index) => packPolicies(half, `${key}/${index}`, floor));
}

/** Every node derives the same record. */
function derive(kind: string, key: string, rank: number, value: unknown): DefinitionRecord {
  return { kind, key, rank: [rank], version: 0, author: "", value };
}

/** The leader accepts a proposal only with this hash of the versions that it has of the changed objects. */
function hashBasis(old: RecordSet, proposal: readonly DefinitionRecord[]): string {
  const values = readValues(old.records().filter(({ kind }) => kind !== policyKind.name));
  const known = readChanges(old.recordsOf({ name: CHANGE }));
  const versions = readChanges(proposal.toSorted((a, b) => (a.key < b.key ? -1 : 1))).map(({ subject, key }) => {
    const { rank = [], version = 0 } = values.record(OBJECT_KINDS[subject], key) ?? {};
    const all = known.filter((change) => change.subject === subject && change.key === key);
    const open = all.filter((change, index) => !isCovered(change, all.toSpliced(index, 1)));
    return [rank, version, sortChanges(open).map(({ author, seen }) => [author, seen[author]])];
  });
  return hashText(JSON.stringify(versions));
}
