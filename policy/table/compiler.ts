import { FAMILIES, type Family } from "../../lib/address.ts";
import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import { memoByItems, memoWeak, sameItems } from "../../lib/collections/memo.ts";
import { compareText } from "../../lib/text/compare.ts";
import { DIRECTIONS, type Direction, type Policy, type Subject } from "../model.ts";
import { findSelection, type Selection } from "../selection.ts";
import { couldSelectOn } from "../selector.ts";
import { buildBaseChains } from "./base-chains.ts";
import { buildBroadChains, isBroad, isInBroadChains } from "./broad-chains.ts";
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
  selections: readonly Selection[];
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
  readonly #share = memoByItems(MAX_SHARED_LISTS, (selections: readonly Selection[]) => selections);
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
    const broad = input.policies === before.policies ? this.#broad : listBroad(input.policies);
    const hasBroadChange = !sameItems(broad, this.#broad);
    this.#broad = broad;
    const hasProxyChange = hasProxiedPorts(input) !== hasProxiedPorts(before);
    if (isNewSite || hasBroadChange || hasProxyChange) this.#updateFixedChains();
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

  /** Returns the nodes whose own addresses changed. A new network gives every node a gateway, but moves no workload. */
  #updateNodes(before: CompilerInput["nodes"], after: CompilerInput["nodes"]): Set<string> {
    const changed = new Set([...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id)));
    for (const id of changed)
      this.#contents.replaceEntries(buildNodeEntries(before.get(id)), buildNodeEntries(after.get(id)));
    return new Set(changed.values().filter((id) => !Bun.deepEquals(before.get(id)?.own, after.get(id)?.own)));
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
      const compiled: CompiledSubject = { member, selections: this.#listSelections(member), entries: [] };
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
      const updateLists = memoWeak((selection: Selection) =>
        memoWeak((list: readonly Selection[]) => this.#updateList(list, selection, isAdded)),
      );
      for (const term of listSelectorTerms(policy.tasks)) this.#policies[isAdded ? "add" : "delete"](term, policy);
      for (const [compiled, selection] of this.#listSelected(policy, isLocalChange)) {
        const { selections, hasSameRemoteChains } = updateLists(selection)(compiled.selections);
        const { isLocal, hostPorts } = compiled.member;
        compiled.selections = selections;
        if (isLocal || hostPorts.length > 0 || !hasSameRemoteChains) affected.add(compiled);
      }
      yield;
    }
    for (const compiled of affected) {
      this.#compile(compiled);
      yield;
    }
  }

  #updateList(before: readonly Selection[], selection: Selection, isAdded: boolean) {
    const others = before.filter(({ policy }) => policy.name !== selection.policy.name);
    const selections = this.#share(isAdded ? sortByName([...others, selection]) : others);
    const hasSameRemoteChains = FAMILIES.every((family) =>
      this.#entries[family].hasSameRemoteChain(before, selections),
    );
    return { selections, hasSameRemoteChains };
  }

  #listSelected(policy: Policy, isLocalOnly: boolean): Map<CompiledSubject, Selection> {
    const skipsPlainRemote = isBroad(policy);
    const selected = new Map<CompiledSubject, Selection>();
    for (const term of listSelectorTerms(policy.tasks)) {
      for (const member of this.#contents.listMembers(term)) {
        const { isLocal, workload, hostPorts } = member;
        // This saves the evaluation for most of the cluster. Only a workload with an origin can have a fallback.
        const isPlain = hostPorts.length === 0 && workload.origin === undefined;
        if (!isLocal && (isLocalOnly || (skipsPlainRemote && isPlain))) continue;
        const selection = findOwnSelection(policy, member);
        const compiled = selection && this.#workloads.get(workload);
        if (selection && compiled) selected.set(compiled, selection);
      }
    }
    return selected;
  }

  #listSelections(member: Member): readonly Selection[] {
    const selections = new Set<Selection>();
    for (const term of member.terms) {
      for (const policy of this.#policies.at(term)) {
        const selection = findOwnSelection(policy, member);
        if (selection !== undefined) selections.add(selection);
      }
    }
    return this.#share(sortByName([...selections]));
  }

  #compile(compiled: CompiledSubject): void {
    const { member, selections } = compiled;
    const entries = this.#entries[4].compile(member, selections).concat(this.#entries[6].compile(member, selections));
    this.#contents.replaceEntries(compiled.entries, entries);
    compiled.entries = entries;
  }
}

function hasProxiedPorts({ proxiedPorts = [] }: CompilerInput): boolean {
  return proxiedPorts.length > 0;
}

function sortByName(selections: readonly Selection[]): Selection[] {
  return selections.toSorted((a, b) => compareText(a.policy.name, b.policy.name));
}

function listBroad(policies: readonly Policy[]): Policy[] {
  const broad = policies.filter((policy) => isBroad(policy) && affectsOtherNodes(policy));
  return broad.sort((a, b) => compareText(a.name, b.name));
}

/**
 * Returns undefined unless the policy contributes to the member's own elements. A policy that does not affect other
 * nodes can outrank a fallback that does, but then the member's node refuses every masqueraded client anyway.
 */
function findOwnSelection(policy: Policy, { isLocal, workload, hostPorts }: Member): Selection | undefined {
  const selection = findSelection(policy, workload);
  if (selection === undefined || isLocal) return selection;
  return affectsOtherNodes(policy) && (hostPorts.length > 0 || !isInBroadChains(selection)) ? selection : undefined;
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
