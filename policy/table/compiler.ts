import { FAMILIES, type Family } from "../../lib/address.ts";
import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import { memoByItems, memoWeak } from "../../lib/collections/memo.ts";
import { compareText } from "../../lib/text/compare.ts";
import { DIRECTIONS, type Direction, type Policy, type Subject } from "../model.ts";
import { couldSelectOn, selects } from "../selector.ts";
import { buildBaseChains } from "./base-chains.ts";
import { buildBroadChains, isBroad } from "./broad-chains.ts";
import { TableContents } from "./contents.ts";
import { addressKey, linkKey } from "./keys.ts";
import { hasOtherNetwork, type Member, resolveMember } from "./member.ts";
import type { Chain, Entry, TableChange } from "./objects.ts";
import { buildClosedProxyEntry, buildProxyChain, buildProxyEntry, type ProxiedPort } from "./proxied-ports.ts";
import { BRIDGES, DNS, GUARDED, NODES, READY } from "./sets.ts";
import type { NodeAddresses, Site } from "./site.ts";
import { listSelectorTerms } from "./terms.ts";
import { buildVerdictChains, type VerdictChains } from "./verdict-chains.ts";
import { affectsOtherNodes, areEqualForOtherNodes, WorkloadEntries } from "./workload-entries.ts";

const MAX_SHARED_LISTS = 8192;

/** Unchanged policies, workloads and nodes must be the same objects as in the previous input. */
export interface CompilerInput {
  readonly policies: readonly Policy[];
  readonly workloads: readonly Subject[];
  /** By node ID. */
  readonly nodes: ReadonlyMap<string, NodeAddresses>;
  readonly proxiedPorts?: readonly ProxiedPort[];
}

interface CompiledSubject {
  readonly member: Member;
  /**
   * The policies that affect the workload, sorted by name. For a remote workload, a policy can be an older version that
   * leads to the same elements.
   */
  policies: readonly Policy[];
  entries: readonly Entry[];
}

/**
 * Compiles policies and workloads to the contents of the policy table. The contents depend only on the site and the
 * latest input, but an update compiles only the parts of the input that changed.
 */
export class TableCompiler {
  readonly #contents = new TableContents();
  readonly #entries: Readonly<Record<Family, WorkloadEntries>>;
  readonly #workloads = new Map<Subject, CompiledSubject>();
  #input: CompilerInput = { policies: [], workloads: [], nodes: new Map() };
  /** The current policies by the terms of their selectors. */
  readonly #policies = new IndexedKeys<Policy>();
  /** Returns one object for equal lists, so that each list is compiled once. */
  readonly #share = memoByItems(MAX_SHARED_LISTS, (policies: readonly Policy[]) => policies);
  #site: Site;
  #fixedChains: readonly Chain[] = [];
  /** The broad policies that affect other nodes, sorted by name. */
  #broad: readonly Policy[] = [];
  /** The elements that depend only on the site and the policies. */
  #siteEntries: readonly Entry[] = [];
  #proxyEntries: readonly Entry[] = [];

  constructor(site: Site) {
    this.#site = site;
    const verdicts = buildVerdicts(site);
    this.#entries = { 4: new WorkloadEntries(4, verdicts), 6: new WorkloadEntries(6, verdicts) };
    this.#updateFixedChains();
    this.#updateSiteEntries();
  }

  /** Updates the contents, and yields between steps. An update must finish before the next call to any method. */
  *update(input: CompilerInput, site = this.#site): Generator<void, void> {
    const before = this.#input;
    const isNewSite = site !== this.#site;
    this.#input = input;
    this.#site = site;
    const broadBefore = this.#broad;
    if (input.policies !== before.policies) this.#broad = this.#share(listBroad(input.policies));
    const hasProxyChange = hasProxiedPorts(input) !== hasProxiedPorts(before);
    if (isNewSite || this.#broad !== broadBefore || hasProxyChange) this.#updateFixedChains();
    if (isNewSite || input.policies !== before.policies) this.#updateSiteEntries();
    const movedNodes = input.nodes === before.nodes ? new Set<string>() : this.#updateNodes(before.nodes, input.nodes);
    const hasWorkloadChanges = input.workloads !== before.workloads || movedNodes.size > 0 || isNewSite;
    const hasMoved = (member: Member) =>
      movedNodes.has(member.workload.node) || (isNewSite && hasOtherNetwork(site, member));
    if (hasWorkloadChanges) yield* this.#removeWorkloads(new Set(input.workloads), hasMoved);
    if (input.policies !== before.policies) yield* this.#updatePolicies(before.policies, input.policies);
    if (hasWorkloadChanges) yield* this.#addWorkloads(input);
    if (hasProxiedPorts(input) || hasProxyChange) this.#updateProxyEntries();
    yield* this.#contents.settle();
  }

  /** Returns the changes since the last call. With `isComplete`, returns the changes that fill an empty table. */
  takeChange(isComplete: boolean): TableChange {
    return this.#contents.takeChange(isComplete);
  }

  /** Lists the local workloads that an enforced policy selects, but that are not on an overlay. */
  listUnenforced(): Subject[] {
    const unenforced: Subject[] = [];
    for (const { member, policies } of this.#workloads.values()) {
      if (!member.isLocal || member.network !== undefined) continue;
      if (policies.some(({ mode }) => mode === "enforce")) unenforced.push(member.workload);
    }
    return unenforced;
  }

  #updateFixedChains(): void {
    const site = this.#site;
    const verdicts = buildVerdicts(site);
    const broad = buildBroadChains(this.#broad, verdicts.ingress, (policy, family) =>
      this.#entries[family].rules.masqueradedIngress(policy),
    );
    // The denial sets keep their counts even while no workload's rules refer to them.
    const counting = Object.values(verdicts).flatMap(({ refuse, discard, audit }) => [refuse, discard, audit]);
    const chains = [...buildBaseChains(site, verdicts, broad), ...counting, ...broad.steps];
    if (hasProxiedPorts(this.#input)) chains.push(buildProxyChain());
    this.#contents.replaceFixedChains(this.#fixedChains, chains);
    this.#fixedChains = chains;
  }

  #updateSiteEntries(): void {
    const entries = [...buildSiteEntries(this.#site), ...buildGuardEntries(this.#site, this.#input.policies)];
    this.#contents.replaceEntries(this.#siteEntries, entries);
    this.#siteEntries = entries;
  }

  #updateProxyEntries(): void {
    const { proxiedPorts = [], policies } = this.#input;
    const local = new Map<string, CompiledSubject>();
    for (const [{ addresses }, compiled] of this.#workloads)
      if (compiled.member.isLocal) for (const address of addresses) local.set(address, compiled);
    const verdicts = buildVerdictChains(this.#site, "ingress");
    const isGuarded = policies.some(({ mode, ingress }) => mode === "enforce" && ingress !== undefined);
    const entries = proxiedPorts.flatMap((port) => {
      const workload = local.get(port.address);
      if (workload !== undefined) return buildProxyEntry(port, workload, this.#entries[6].rules, verdicts);
      return isGuarded ? buildClosedProxyEntry(port, verdicts) : [];
    });
    this.#contents.replaceEntries(this.#proxyEntries, entries);
    this.#proxyEntries = entries;
  }

  /** Returns the nodes whose addresses changed. */
  #updateNodes(before: CompilerInput["nodes"], after: CompilerInput["nodes"]): Set<string> {
    const changed = new Set([...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id)));
    for (const id of changed)
      this.#contents.replaceEntries(buildNodeEntries(before.get(id)), buildNodeEntries(after.get(id)));
    return changed;
  }

  *#removeWorkloads(current: ReadonlySet<Subject>, hasMoved: (member: Member) => boolean): Generator<void, void> {
    for (const [workload, { member, entries }] of this.#workloads) {
      if (current.has(workload) && !hasMoved(member)) continue;
      this.#workloads.delete(workload);
      this.#contents.removeMember(member);
      this.#contents.replaceEntries(entries, []);
      yield;
    }
  }

  *#addWorkloads({ workloads, nodes }: CompilerInput): Generator<void, void> {
    for (const workload of workloads) {
      if (this.#workloads.has(workload)) continue;
      const member = resolveMember(this.#site, workload, nodes.get(workload.node));
      const compiled: CompiledSubject = { member, policies: this.#listSelecting(member), entries: [] };
      this.#workloads.set(workload, compiled);
      this.#contents.addMember(member);
      this.#compile(compiled);
      yield;
    }
  }

  *#updatePolicies(before: readonly Policy[], after: readonly Policy[]): Generator<void, void> {
    const [previous, current] = [new Set(before), new Set(after)];
    const affected = new Set<CompiledSubject>();
    // The old version of a policy must leave the lists before the new version enters them.
    const changed = [...previous.difference(current), ...current.difference(previous)];
    const versions = Map.groupBy(changed, ({ name }) => name);
    for (const policy of changed) {
      const isAdded = current.has(policy);
      const other = versions.get(policy.name)?.find((version) => version !== policy);
      const isLocalChange = !affectsOtherNodes(policy) || (other !== undefined && areEqualForOtherNodes(policy, other));
      const updateList = memoWeak((policies: readonly Policy[]) => this.#updateList(policies, policy, isAdded));
      for (const term of listSelectorTerms(policy.tasks)) this.#policies[isAdded ? "add" : "delete"](term, policy);
      for (const compiled of this.#listSelected(policy, isLocalChange)) {
        const { policies, hasSameRemoteChains } = updateList(compiled.policies);
        const { isLocal, hostPorts } = compiled.member;
        compiled.policies = policies;
        if (isLocal || hostPorts.length > 0 || !hasSameRemoteChains) affected.add(compiled);
      }
      yield;
    }
    for (const compiled of affected) {
      this.#compile(compiled);
      yield;
    }
  }

  #updateList(before: readonly Policy[], policy: Policy, isAdded: boolean) {
    const others = before.filter(({ name }) => name !== policy.name);
    const policies = this.#share(isAdded ? sortByName([...others, policy]) : others);
    const hasSameRemoteChains = FAMILIES.every((family) => this.#entries[family].hasSameRemoteChain(before, policies));
    return { policies, hasSameRemoteChains };
  }

  #listSelected(policy: Policy, isLocalOnly: boolean): CompiledSubject[] {
    const { tasks } = policy;
    const needsHostPort = isBroad(policy);
    const selected: CompiledSubject[] = [];
    for (const term of listSelectorTerms(tasks)) {
      for (const { isLocal, workload, hostPorts } of this.#contents.listMembers(term)) {
        if (!isLocal && (isLocalOnly || (needsHostPort && hostPorts.length === 0))) continue;
        const compiled = selects(tasks, workload) && this.#workloads.get(workload);
        if (compiled) selected.push(compiled);
      }
    }
    return selected;
  }

  #listSelecting(member: Member): readonly Policy[] {
    const selecting: Policy[] = [];
    for (const term of member.terms) {
      for (const policy of this.#policies.at(term)) if (affects(policy, member)) selecting.push(policy);
    }
    return this.#share(sortByName(selecting));
  }

  #compile(compiled: CompiledSubject): void {
    const { member, policies } = compiled;
    const entries = this.#entries[4].compile(member, policies).concat(this.#entries[6].compile(member, policies));
    this.#contents.replaceEntries(compiled.entries, entries);
    compiled.entries = entries;
  }
}

function hasProxiedPorts({ proxiedPorts = [] }: CompilerInput): boolean {
  return proxiedPorts.length > 0;
}

function sortByName(policies: readonly Policy[]): Policy[] {
  return policies.toSorted((a, b) => compareText(a.name, b.name));
}

function listBroad(policies: readonly Policy[]): Policy[] {
  return sortByName(policies.filter((policy) => isBroad(policy) && affectsOtherNodes(policy)));
}

/** Returns true if the policy contributes to the member's own elements. */
function affects(policy: Policy, { isLocal, workload, hostPorts }: Member): boolean {
  if (!selects(policy.tasks, workload)) return false;
  return isLocal || (affectsOtherNodes(policy) && (hostPorts.length > 0 || !isBroad(policy)));
}

function buildVerdicts(site: Site): Record<Direction, VerdictChains> {
  return { ingress: buildVerdictChains(site, "ingress"), egress: buildVerdictChains(site, "egress") };
}

function buildSiteEntries({ networks, dns }: Site): Entry[] {
  return [
    ...networks.flatMap(({ bridges }) => bridges.map((bridge) => ({ set: BRIDGES, key: linkKey(bridge) }))),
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
