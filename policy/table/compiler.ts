import { compareText } from "../../lib/compare-text.ts";
import { DIRECTIONS, type Policy, type Workload } from "../model.ts";
import { couldSelectOn, selects } from "../selector.ts";
import { buildBaseChains } from "./base-chains.ts";
import { TableContents } from "./contents.ts";
import { addressKey, FAMILIES, linkKey } from "./keys.ts";
import { type Member, resolveMember } from "./member.ts";
import type { Entry, TableChange } from "./objects.ts";
import { BRIDGES, DNS, GUARDED, NODES, READY, TUNNELS } from "./sets.ts";
import type { NodeAddresses, Site } from "./site.ts";
import { buildVerdictChains } from "./verdict-chains.ts";
import { affectsOtherNodes, WorkloadEntries } from "./workload-entries.ts";

/** Unchanged policies, workloads and nodes must be the same objects as in the previous input. */
export interface CompilerInput {
  readonly policies: readonly Policy[];
  readonly workloads: readonly Workload[];
  /** By node ID. */
  readonly nodes: ReadonlyMap<string, NodeAddresses>;
}

interface CompiledWorkload {
  readonly member: Member;
  /** The policies that select the workload and matter on this node, sorted by name. */
  policies: readonly Policy[];
  entries: readonly Entry[];
}

/** A list of policies, and those among them that matter for workloads on other nodes. */
interface Candidates {
  readonly local: readonly Policy[];
  readonly remote: readonly Policy[];
}

/** The number of workloads between two opportunities to yield. */
const BATCH_SIZE = 32;

/**
 * Compiles policies and workloads to the contents of the policy table. The contents depend only on the site and the
 * latest input, but an update compiles only the parts of the input that changed.
 */
export class TableCompiler {
  readonly #contents = new TableContents();
  readonly #entries: WorkloadEntries;
  readonly #workloads = new Map<Workload, CompiledWorkload>();
  #input: CompilerInput = { policies: [], workloads: [], nodes: new Map() };
  #candidates: Candidates = { local: [], remote: [] };
  #guards: readonly Entry[] = [];

  constructor(readonly site: Site) {
    const verdicts = { ingress: buildVerdictChains(site, "ingress"), egress: buildVerdictChains(site, "egress") };
    const families = FAMILIES.filter((family) =>
      site.networks.some(({ ranges }) => ranges.some(({ ip }) => ip.family === family)),
    );
    this.#entries = new WorkloadEntries(families, verdicts);
    // The denial sets keep their counts even while no workload's rules refer to them.
    const counting = DIRECTIONS.flatMap((direction) => [verdicts[direction].refuse, verdicts[direction].audit]);
    for (const chain of [...buildBaseChains(site, verdicts), ...counting]) this.#contents.retainChain(chain);
    this.#contents.replaceEntries([], buildSiteEntries(site));
  }

  /** Updates the contents, and yields between steps. An update must finish before the next call to any method. */
  *update(input: CompilerInput): Generator<void, void> {
    const before = this.#input;
    this.#input = input;
    const movedNodes = input.nodes === before.nodes ? new Set<string>() : this.#updateNodes(before.nodes, input.nodes);
    const hasWorkloadChanges = input.workloads !== before.workloads || movedNodes.size > 0;
    if (hasWorkloadChanges) yield* this.#removeWorkloads(new Set(input.workloads), movedNodes);
    if (input.policies !== before.policies) yield* this.#updatePolicies(before.policies, input.policies);
    if (hasWorkloadChanges) yield* this.#addWorkloads(input);
    yield* this.#contents.settle();
  }

  /** Returns the changes since the last call. With `isComplete`, returns the changes that fill an empty table. */
  takeChange(isComplete: boolean): TableChange {
    return this.#contents.takeChange(isComplete);
  }

  /** Lists the local workloads that an enforced policy selects, but that are not on an overlay. */
  listUnenforced(): Workload[] {
    const unenforced: Workload[] = [];
    for (const { member, policies } of this.#workloads.values()) {
      if (!member.isLocal || member.network !== undefined) continue;
      if (policies.some(({ mode }) => mode === "enforce")) unenforced.push(member.workload);
    }
    return unenforced;
  }

  /** Returns the nodes whose addresses changed. */
  #updateNodes(before: CompilerInput["nodes"], after: CompilerInput["nodes"]): Set<string> {
    const changed = new Set([...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id)));
    for (const id of changed)
      this.#contents.replaceEntries(buildNodeEntries(before.get(id)), buildNodeEntries(after.get(id)));
    return changed;
  }

  *#removeWorkloads(current: ReadonlySet<Workload>, movedNodes: ReadonlySet<string>): Generator<void, void> {
    for (const [workload, { member, entries }] of this.#workloads) {
      if (current.has(workload) && !movedNodes.has(workload.node)) continue;
      this.#workloads.delete(workload);
      this.#contents.removeMember(member);
      this.#contents.replaceEntries(entries, []);
      yield;
    }
  }

  *#addWorkloads({ workloads, nodes }: CompilerInput): Generator<void, void> {
    for (const workload of workloads) {
      if (this.#workloads.has(workload)) continue;
      const member = resolveMember(this.site, workload, nodes.get(workload.node));
      const compiled: CompiledWorkload = { member, policies: [], entries: [] };
      this.#workloads.set(workload, compiled);
      this.#contents.addMember(member);
      this.#compile(compiled, listSelecting(this.#candidates, member));
      yield;
    }
  }

  *#updatePolicies(before: readonly Policy[], after: readonly Policy[]): Generator<void, void> {
    const current = new Set(after);
    const added = listCandidates([...current.difference(new Set(before))]);
    const isCurrent = (policy: Policy) => current.has(policy);
    this.#candidates = listCandidates(after);
    const guards = buildGuardEntries(this.site, after);
    this.#contents.replaceEntries(this.#guards, guards);
    this.#guards = guards;
    let count = 0;
    for (const compiled of this.#workloads.values()) {
      const selecting = listSelecting(added, compiled.member);
      if (selecting.length > 0 || !compiled.policies.every(isCurrent)) {
        const policies = [...compiled.policies.filter(isCurrent), ...selecting];
        this.#compile(
          compiled,
          policies.sort((a, b) => compareText(a.name, b.name)),
        );
      }
      if (++count % BATCH_SIZE === 0) yield;
    }
  }

  #compile(compiled: CompiledWorkload, policies: readonly Policy[]): void {
    const entries = this.#entries.compile(compiled.member, policies);
    this.#contents.replaceEntries(compiled.entries, entries);
    compiled.policies = policies;
    compiled.entries = entries;
  }
}

function listCandidates(policies: readonly Policy[]): Candidates {
  return { local: policies, remote: policies.filter(affectsOtherNodes) };
}

function listSelecting({ local, remote }: Candidates, { isLocal, workload }: Member): Policy[] {
  return (isLocal ? local : remote).filter(({ tasks }) => selects(tasks, workload));
}

function buildSiteEntries({ networks, tunnels, dns }: Site): Entry[] {
  return [
    ...networks.flatMap(({ bridges }) => bridges.map((bridge) => ({ set: BRIDGES, key: linkKey(bridge) }))),
    ...tunnels.map((tunnel) => ({ set: TUNNELS, key: linkKey(tunnel) })),
    ...dns.map((ip) => ({ set: DNS[ip.family], key: addressKey(ip) })),
  ];
}

function buildNodeEntries(node: NodeAddresses | undefined): Entry[] {
  const addresses = node === undefined ? [] : [...node.own, ...node.gateways];
  return addresses.map((ip) => ({ set: NODES[ip.family], key: addressKey(ip) }));
}

function buildGuardEntries({ networks }: Site, policies: readonly Policy[]): Entry[] {
  return DIRECTIONS.flatMap((direction) => {
    const enforced = policies.filter((policy) => policy.mode === "enforce" && policy[direction] !== undefined);
    return networks
      .filter(({ name }) => enforced.some(({ tasks }) => couldSelectOn(tasks, name)))
      .flatMap(({ bridges }) => bridges.map(linkKey))
      .flatMap((key) => [GUARDED[direction], READY].map((set) => ({ set, key })));
  });
}
