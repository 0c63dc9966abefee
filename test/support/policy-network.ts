import { systemClock } from "../../lib/clock.ts";
import { describeTopology, detectIpvs, type Topology } from "../../policy/agent/table-input.ts";
import { type AppliedChange, PolicyTable } from "../../policy/apply.ts";
import { parsePolicy } from "../../policy/document.ts";
import type { Policy, Workload } from "../../policy/model.ts";
import { DENIAL_SETS, type DenialCount, defineDenialSets } from "../../policy/table/denial-sets.ts";
import type { Restrictions } from "./closed-network.ts";
import { readDenialSet } from "./denial-sets.ts";
import type { Container } from "./overlay-network.ts";
import { PolicyTraffic } from "./policy-traffic.ts";
import { TenantNetwork } from "./tenant-network.ts";
import { setBridgedFirewall } from "./vip-network.ts";

export const DNS_ADDRESSES = ["198.51.100.1", "fd01:d::c633:6401"];
const NODES = [1, 2];

/** A container and its identity. */
export interface TestTask extends Container {
  readonly workload: Workload;
}

/** Two nodes on the real kernel, each with a policy table but without an agent. */
export class PolicyNetwork extends TenantNetwork {
  /** Tests that damage the table turn this off. */
  isProtected = true;
  readonly traffic = new PolicyTraffic();
  readonly #tables = new Map<number, { readonly table: PolicyTable; readonly topology: Topology }>();

  constructor(restrictions: Restrictions = { open: {}, other: {} }) {
    super(restrictions);
    for (const number of NODES) this.restart(number);
  }

  nodeId(number: number): string {
    return this.cluster.nodes[number - 1]?.name ?? "";
  }

  task(node: number, network: string, index: number, identity: Partial<Workload>): TestTask {
    const container = this.container(node, network, index);
    const { addresses } = container;
    const base = { id: `${addresses[0]}`, node: this.nodeId(node), network, addresses, groups: [], labels: {} };
    return { ...container, workload: { ...base, ports: [], ...identity } };
  }

  table(number: number): PolicyTable {
    return this.#at(number).table;
  }

  /** Discards a node's knowledge of its table, as a restart of the agent does. */
  restart(number: number): void {
    this.#tables.get(number)?.table.close();
    const table = new PolicyTable({
      nftables: this.node(number).kernel.nftables,
      clock: systemClock,
      isProtectionEnabled: () => this.isProtected,
    });
    const config = { dns_addresses: DNS_ADDRESSES.join(" ") };
    const hasIpvs = detectIpvs(this.node(number).kernel);
    this.#tables.set(number, {
      table,
      topology: describeTopology(this.cluster, this.nodeId(number), config, undefined, hasIpvs),
    });
  }

  /** Replaces parts of a node's topology for the next {@link apply}. */
  changeTopology(number: number, change: (topology: Topology) => Partial<Topology>): void {
    const { table, topology } = this.#at(number);
    this.#tables.set(number, { table, topology: { ...topology, ...change(topology) } });
  }

  async apply(policies: readonly Policy[], workloads: readonly Workload[], numbers = NODES): Promise<AppliedChange[]> {
    const changes: AppliedChange[] = [];
    for (const number of numbers) {
      const { table, topology } = this.#at(number);
      changes.push(await table.apply(topology.site, { policies, workloads, nodes: topology.nodes }));
      setBridgedFirewall(this.node(number).kernel, true);
    }
    return changes;
  }

  /** Applies documents, which need no name. */
  enforce(documents: readonly object[], tasks: readonly TestTask[], numbers = NODES): Promise<AppliedChange[]> {
    const policies = documents.map((document, index) => parsePolicy({ name: `p${index}`, ...document }));
    const workloads = tasks.map(({ workload }) => workload);
    return this.apply(policies, workloads, numbers);
  }

  denials(number: number): DenialCount[] {
    return DENIAL_SETS.flatMap((set) => readDenialSet(this.node(number).kernel.nftables, set));
  }

  clearDenials(number: number): void {
    const commands = DENIAL_SETS.map(
      ({ outcome, direction, family }) =>
        `flush set inet dcos_policy ${defineDenialSets(outcome, direction)[family].name}`,
    );
    this.node(number).kernel.nftables.run(commands);
  }

  override close(): void {
    this.traffic.close();
    for (const { table } of this.#tables.values()) table.close();
    super.close();
  }

  #at(number: number) {
    const found = this.#tables.get(number);
    if (found === undefined) throw new Error(`the test network has no node ${number}`);
    return found;
  }
}
