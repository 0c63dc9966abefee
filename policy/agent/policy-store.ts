import { gzipSync } from "node:zlib";
import type { ClusterDefinition } from "../../cluster/definition/definition.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import { hashText } from "../../cluster/definition/record.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parsePolicy, salvagePolicy } from "../document.ts";
import { POLICY_LIMIT } from "../fields.ts";
import { toDocument } from "../format.ts";
import { NO_POLICIES, type Policy, type PolicySet } from "../model.ts";

/** Limits for all policies together, which travel between nodes in one message. */
const MAX_TOTAL_BYTES = 4 * 1024 * 1024;
const MAX_COMPRESSED_BYTES = 190 * 1024;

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
  #records: ReadonlyMap<string, string> | undefined;
  /** By name, in order. */
  #documents = new Map<string, string>();
  #unreadable: readonly string[] = [];
  /** By document text. */
  #parsed = new Map<string, ParsedDocument>();
  #set = NO_POLICIES;

  constructor(definition: ClusterDefinition) {
    this.#definition = definition;
  }

  /** Returns the same object until a policy changes. */
  current(): PolicySet {
    this.#refresh();
    return this.#set;
  }

  /** Returns the names of all stored policies, including those that this release cannot read. */
  names(): string[] {
    this.#refresh();
    return [...new Set([...this.#documents.keys(), ...this.#unreadable])];
  }

  /** Describes the policies that this release cannot read completely. */
  problems(): string[] {
    this.#refresh();
    const records = this.#unreadable.map((name) => `this release cannot read the record of policy ${name}`);
    return [...records, ...[...this.#parsed.values()].flatMap(({ problem }) => problem ?? [])];
  }

  /** Call within `OperatorChange.store`, which makes the writes atomic. Throws like {@link prepare}. */
  write(change: PolicyChange): void {
    for (const [name, document] of this.prepare(change)) this.#definition.put(policyKind, name, document);
    for (const name of change.remove) this.#definition.delete(policyKind, name);
  }

  /** Returns the new documents by name. Throws a NetError `exhausted` if the result would exceed a limit. */
  prepare({ put, remove }: PolicyChange): Map<string, string> {
    this.#refresh();
    const written = new Map(put.map((policy) => [policy.name, JSON.stringify(toDocument(policy))]));
    // Concurrent changes can merge to more than the limits, and removals must still work then.
    if (written.size === 0) return written;
    const all = new Map([...this.#documents, ...written]);
    for (const name of remove) all.delete(name);
    const [tried, remedy] = ["store the policies", "remove or combine policies; nothing was changed"];
    if (all.size > POLICY_LIMIT.policies)
      throw new NetError("exhausted", { tried, reason: `the limit is ${POLICY_LIMIT.policies} policies`, remedy });
    const text = Buffer.from([...all.values()].join());
    if (text.length > MAX_TOTAL_BYTES || gzipSync(text).length > MAX_COMPRESSED_BYTES)
      throw new NetError("exhausted", { tried, reason: "the policies exceed the total size limit", remedy });
    return written;
  }

  #refresh(): void {
    const records = this.#definition.list(policyKind);
    if (records === this.#records) return;
    this.#records = records;
    const stored = this.#definition.recordsOf(policyKind).flatMap(({ key, value }) => (value === undefined ? [] : key));
    const documents = new Map<string, string>();
    for (const name of stored.sort()) {
      // If a record becomes unreadable, its previous document stays in effect, because losing it would open tasks.
      const document = records.get(name) ?? this.#documents.get(name);
      if (document !== undefined) documents.set(name, document);
    }
    this.#documents = documents;
    this.#unreadable = stored.filter((name) => !records.has(name));
    const parsed = new Map<string, ParsedDocument>();
    for (const [name, document] of documents)
      parsed.set(document, this.#parsed.get(document) ?? parseStored(name, document));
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
