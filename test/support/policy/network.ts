import { systemClock } from "../../../lib/clock.ts";
import { describeTopology, detectIpvs, type Topology } from "../../../policy/agent/table-input.ts";
import { type AppliedChange, PolicyTable } from "../../../policy/apply.ts";
import { parsePolicy } from "../../../policy/document.ts";
import type { Policy, Subject } from "../../../policy/model.ts";
import { DENIAL_SETS, defineDenialSets } from "../../../policy/table/denial-sets.ts";
import { NamespaceLab } from "../kernel/namespace-lab.ts";
import { setBridgedFirewall } from "../l4lb/vip-network.ts";
import { LabState } from "../lab/state.ts";
import { getCluster, type Restrictions } from "../overlay/closed-network.ts";
import type { Container } from "../overlay/network.ts";
import { addTenantHosts, ensureTenant, getNode } from "../overlay/tenant-network.ts";
import { type DenialCount, readDenialSet } from "./denial-sets.ts";

export const DNS_ADDRESSES = ["198.51.100.1", "fd01:d::c633:6401"];
const NODES = [1, 2];

/** A container and its identity. */
export interface TestTask extends Container {
  readonly workload: Subject;
}

const policyState = new LabState((lab) => {
  const tables = new Map<number, { readonly table: PolicyTable; readonly topology: Topology }>();
  lab.onClose(() => {
    for (const { table } of tables.values()) table.close();
  });
  return { tables, isProtected: true };
});

/** Returns a new lab with two tenant hosts, each with a policy table. */
export function openPolicyNetwork(restrictions: Restrictions = { open: {}, other: {} }): NamespaceLab {
  const lab = new NamespaceLab();
  addTenantHosts(lab, restrictions);
  for (const number of NODES) restartPolicyTable(lab, number);
  return lab;
}

/** Allows a test to damage the tables after the next {@link applyPolicies}. */
export function disableTableProtection(lab: NamespaceLab): void {
  policyState.get(lab).isProtected = false;
}

export function getNodeId(lab: NamespaceLab, number: number): string {
  return getCluster(lab).nodes[number - 1]?.name ?? "";
}

export function createTask(
  lab: NamespaceLab,
  node: number,
  network: string,
  index: number,
  identity: Partial<Subject>,
): TestTask {
  const container = ensureTenant(lab, node, network, index);
  const { addresses } = container;
  const base = { id: `${addresses[0]}`, node: getNodeId(lab, node), network, addresses, groups: [], labels: {} };
  return { ...container, workload: { ...base, ports: [], ...identity } };
}

export function getPolicyTable(lab: NamespaceLab, number: number): PolicyTable {
  return getNodeState(lab, number).table;
}

/** Discards a node's knowledge of its table, as a restart of the agent does. */
export function restartPolicyTable(lab: NamespaceLab, number: number): void {
  policyState.get(lab).tables.get(number)?.table.close();
  const table = new PolicyTable({
    nftables: getNode(lab, number).kernel.nftables,
    clock: systemClock,
    isProtectionEnabled: () => policyState.get(lab).isProtected,
  });
  const config = { dns_addresses: DNS_ADDRESSES.join(" ") };
  const hasIpvs = detectIpvs(getNode(lab, number).kernel);
  policyState.get(lab).tables.set(number, {
    table,
    topology: describeTopology(getCluster(lab), getNodeId(lab, number), config, undefined, hasIpvs),
  });
}

/** Replaces parts of a node's topology for the next {@link applyPolicies}. */
export function changeTopology(
  lab: NamespaceLab,
  number: number,
  change: (topology: Topology) => Partial<Topology>,
): void {
  const { table, topology } = getNodeState(lab, number);
  policyState.get(lab).tables.set(number, { table, topology: { ...topology, ...change(topology) } });
}

export async function applyPolicies(
  lab: NamespaceLab,
  policies: readonly Policy[],
  workloads: readonly Subject[],
  numbers = NODES,
): Promise<AppliedChange[]> {
  const changes: AppliedChange[] = [];
  for (const number of numbers) {
    const { table, topology } = getNodeState(lab, number);
    changes.push(await table.apply(topology.site, { policies, workloads, nodes: topology.nodes }));
    setBridgedFirewall(getNode(lab, number).kernel, true);
  }
  return changes;
}

/** Applies documents, which need no name. */
export function enforceDocuments(
  lab: NamespaceLab,
  documents: readonly object[],
  tasks: readonly TestTask[],
  numbers = NODES,
): Promise<AppliedChange[]> {
  const policies = documents.map((document, index) => parsePolicy({ name: `p${index}`, ...document }));
  const workloads = tasks.map(({ workload }) => workload);
  return applyPolicies(lab, policies, workloads, numbers);
}

export function readDenials(lab: NamespaceLab, number: number): DenialCount[] {
  return DENIAL_SETS.flatMap((set) => readDenialSet(getNode(lab, number).kernel.nftables, set));
}

export function clearDenials(lab: NamespaceLab, number: number): void {
  const commands = DENIAL_SETS.map(
    ({ outcome, direction, family }) =>
      `flush set inet dcos_policy ${defineDenialSets(outcome, direction)[family].name}`,
  );
  getNode(lab, number).kernel.nftables.run(commands);
}

function getNodeState(lab: NamespaceLab, number: number) {
  const found = policyState.get(lab).tables.get(number);
  if (found === undefined) throw new Error(`the test network has no node ${number}`);
  return found;
}
