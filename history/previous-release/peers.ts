import type { DefinitionRecord } from "../../cluster/definition/record.ts";
import type { NodeBody } from "../../facts/kinds/node.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { namesPreviousRelease } from "./release.ts";

// Release 0.5.0 has no protocol number. It lists capabilities instead, and looks for them in its peers' lists.

/** The part of a node fact or a join request that only this file reads and writes. */
type Capabilities = Pick<NodeBody, "features">;

/** No earlier release has this capability. */
const NEWEST = "etcd";
const STORED_DRAINS = "stored-drains";
const MESOS_DNS = "mesos-dns";
const IN_EVERY_MODE = ["definition", STORED_DRAINS, NEWEST, "isolation", "policy-service"];
const OUTSIDE_DCOS_MODE = ["encryption", "policy", "canary", "nat", "udp-flows", "multicast"];

/** After a rollback, a static node discards its drain record unless its saved node fact has this list. */
export const STATIC_CAPABILITIES: Capabilities = { features: [STORED_DRAINS] };

/** Returns the field that release 0.5.0 would send in place of these. */
export function listCapabilities({ dcos, mesosDns }: Pick<NodeBody, "dcos" | "mesosDns"> = {}): Capabilities {
  return {
    features: [...IN_EVERY_MODE, ...(dcos?.mode === "dcos" ? [] : OUTSIDE_DCOS_MODE), ...(mesosDns ? [MESOS_DNS] : [])],
  };
}

/**
 * Returns true while a node runs release 0.5.0, or is about to. Its peers then also write their facts and records in
 * that release's formats. A node whose agent is stopped counts until it is upgraded or forgotten.
 */
export function needsPreviousFormats(nodes: Snapshot["nodes"]): boolean {
  return countPreviousNodes(nodes) > 0;
}

const countPreviousNodes = TrieMap.createCounter(
  ({ fact: { body } }: NodeView) => body.protocol === undefined || body.isRollingBack === true,
);

/** Returns the protocol of a node or joining host that announces no number. */
export function inferProtocol({ features = [] }: Capabilities): number {
  return features.includes(NEWEST) ? 1 : 0;
}

/** A join response has no capabilities. */
export function inferMemberProtocol(release: string): number {
  return namesPreviousRelease(release) ? 1 : 0;
}

/** The first node fact after each start lacks the field `dcos`. */
export function inferDcosMode({ features = [] }: Capabilities): boolean {
  return IN_EVERY_MODE.every((each) => features.includes(each)) && !features.includes("policy");
}

export function inferMesosDns({ features = [] }: Capabilities): boolean {
  return features.includes(MESOS_DNS);
}

/** Returns true for the gossip key of a pool or a drain. Release 0.5.0 also has them as records, which suffice. */
export function isObjectFact(key: string): boolean {
  return key.startsWith("pool/") || key.startsWith("drain/");
}

/** Implemented in records.ts. `exchange` and `propose` return undefined for a current peer. */
export interface RecordConverter {
  exchange(peer: string, flush: boolean): Promise<{ hasSynced: boolean; saveProblem: string | undefined }> | undefined;
  propose(
    leader: string,
    records: readonly DefinitionRecord[],
  ): Promise<{ verdict: "accepted" | "outdated" | "not-leader" }> | undefined;
  /** Returns the records in a form that every possible leader can read. */
  toLogEntry(records: readonly DefinitionRecord[]): readonly DefinitionRecord[];
}

/**
 * Removes the nodes without an allocation from the voters. Release 0.5.0 stores its contact record, and thus claims a
 * vote, even if its join never completes. If no voter has an allocation, the cluster has had no leader, and all remain.
 */
export function omitUnadmitted(voters: Set<string>, allocations: ReadonlyMap<string, unknown>): Set<string> {
  const admitted = voters.intersection(allocations);
  return admitted.size === 0 ? voters : admitted;
}
