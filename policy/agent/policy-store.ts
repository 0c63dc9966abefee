import type { ClusterDefinition } from "../../cluster/definition/definition.ts";
import { policyKind, type StoredPolicies } from "../../cluster/definition/kinds/policy.ts";
import {
  type DecodedRecord,
  decodeRecord,
  type Entry,
  encodeEntries,
  MAX_DECODED_BYTES,
  mergeEntries,
} from "../../cluster/definition/policy-documents.ts";
import { hashText, MAX_RECORD_BYTES } from "../../cluster/definition/record.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parsePolicy, salvagePolicy } from "../document.ts";
import { POLICY_LIMIT } from "../fields.ts";
import { toDocument } from "../format.ts";
import { NO_POLICIES, type Policy, type PolicySet } from "../model.ts";

// Records replicate one by one, so one record per policy would expose half of a change: for example, a default deny
// without the policies that allow the traffic. One record for all policies would lose one of two concurrent changes.
// Each node that makes a change therefore writes all policies into its own record, and readers merge the records by
// policy name. The latest version of a policy wins.

/** Leaves room for the record's metadata. */
const MAX_ENCODED_BYTES = MAX_RECORD_BYTES - 1024;
/** A write removes all but this many records, because the new record includes the older ones. */
const MAX_RECORDS = 8;
/** The latest removals are kept, so that a backup or a partitioned node does not bring a removed policy back. */
const MAX_REMOVALS = 2000;

interface ParsedDocument {
  readonly policy: Policy | undefined;
  readonly problem?: string;
}

export interface PolicyChange {
  readonly put: readonly Policy[];
  readonly remove: readonly string[];
}

/** Reads and writes the network policies in the cluster definition. */
export class PolicyStore {
  readonly #definition: ClusterDefinition;
  readonly #now: () => number;
  #records: ReadonlyMap<string, StoredPolicies> | undefined;
  #decoded = new Map<string, DecodedRecord>();
  #latest = new Map<string, Entry>();
  /** By document text. */
  #parsed = new Map<string, ParsedDocument>();
  #set = NO_POLICIES;

  constructor(definition: ClusterDefinition, now: () => number) {
    this.#definition = definition;
    this.#now = now;
  }

  /** Returns the same object until a policy changes. */
  current(): PolicySet {
    this.#refresh();
    return this.#set;
  }

  /** Returns the names of all stored policies, including those that this release cannot read. */
  names(): string[] {
    this.#refresh();
    return [...this.#latest.values()].flatMap(({ name, document }) => (document === undefined ? [] : name));
  }

  /** Describes the records and policies that this release cannot read completely. */
  problems(): string[] {
    this.#refresh();
    return [...this.#decoded.values(), ...this.#parsed.values()].flatMap(({ problem }) => problem ?? []);
  }

  /** Stores a change as one record. Throws a NetError and changes nothing if the result exceeds a limit. */
  write(change: PolicyChange): void {
    const definition = this.#definition;
    const record = this.prepare(change);
    definition.put(policyKind, definition.self, record);
    const readable = [...definition.list(policyKind)].filter(([key]) => this.#decoded.get(key)?.problem === undefined);
    for (const [key] of readable.sort(([, a], [, b]) => b.at - a.at).slice(MAX_RECORDS)) {
      definition.delete(policyKind, key);
    }
  }

  /** Returns the record for a change without storing it. Throws like {@link write}. */
  prepare({ put, remove }: PolicyChange): StoredPolicies {
    this.#refresh();
    const { self } = this.#definition;
    const tried = "store the policies";
    const problem = this.#decoded.get(self)?.problem;
    if (problem !== undefined) throw new NetError("conflict", { tried, said: problem, remedy: "use another node" });
    const floor = this.#definition.record(policyKind, self)?.rank[0] ?? 0;
    const stamps = [...(this.#records?.values() ?? []), ...this.#latest.values()];
    const at = Math.max(Math.floor(this.#now()), stamps.reduce((max, each) => Math.max(max, each.at), floor) + 1);
    const entries = new Map(this.#latest);
    for (const name of remove) entries.set(name, { name, at });
    for (const policy of put) {
      entries.set(policy.name, { name: policy.name, at, document: JSON.stringify(toDocument(policy)) });
    }
    const live = [...entries.values()].filter(({ document }) => document !== undefined);
    const json = JSON.stringify([...live, ...this.#selectRemovals(entries.values())]);
    const encoded = encodeEntries(json);
    const remedy = "remove or combine policies; nothing was changed";
    // Concurrent changes can merge to more than the limit, and removals must still work then.
    if (live.length > POLICY_LIMIT.policies && put.length > 0) {
      throw new NetError("exhausted", { tried, said: `the limit is ${POLICY_LIMIT.policies} policies`, remedy });
    }
    if (Buffer.byteLength(json) > MAX_DECODED_BYTES || encoded.length > MAX_ENCODED_BYTES) {
      throw new NetError("exhausted", { tried, said: "the policies exceed the total size limit", remedy });
    }
    return { at, entries: encoded };
  }

  #selectRemovals(entries: Iterable<Entry>): Entry[] {
    const stored = [...this.#decoded].flatMap(([key, record]) => (key === this.#definition.self ? [] : record.entries));
    const liveElsewhere = new Set(stored.flatMap(({ name, document }) => (document === undefined ? [] : name)));
    return [...entries]
      .filter(({ document }) => document === undefined)
      .sort((a, b) => b.at - a.at)
      .filter(({ name }, index) => index < MAX_REMOVALS || liveElsewhere.has(name));
  }

  #refresh(): void {
    const records = this.#definition.list(policyKind);
    if (records === this.#records) return;
    this.#records = records;
    const unreadable = [...this.#definition.storage.records.unreadable].filter(({ kind }) => kind === policyKind.name);
    const keys = [...records.keys(), ...unreadable.map(({ key }) => key)];
    this.#decoded = new Map(keys.map((key) => [key, decodeRecord(key, records.get(key), this.#decoded.get(key))]));
    this.#latest = mergeEntries([...this.#decoded.values()].flatMap(({ entries }) => entries));
    const parsed = new Map<string, ParsedDocument>();
    for (const { name, document } of this.#latest.values()) {
      if (document !== undefined) parsed.set(document, this.#parsed.get(document) ?? parseStored(name, document));
    }
    this.#parsed = parsed;
    const revision = parsed.size === 0 ? "" : hashText([...parsed.keys()].join("\n"));
    if (revision === this.#set.revision) return;
    this.#set = { revision, policies: [...parsed.values()].flatMap(({ policy }) => policy ?? []) };
  }
}

function parseStored(name: string, document: string): ParsedDocument {
  let value: unknown;
  try {
    value = JSON.parse(document);
    const policy = parsePolicy(value);
    if (policy.name === name) return { policy };
    throw new Error("the document has another name");
  } catch (error) {
    const policy = salvagePolicy(name, value);
    const effect = policy === undefined ? "the policy is ignored" : "only its readable rules allow traffic";
    return { policy, problem: `this release cannot read policy ${name} (${messageOf(error)}), so ${effect}` };
  }
}
