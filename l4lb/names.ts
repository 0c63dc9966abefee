import type { VipPools } from "../cluster/networks/vip-pools.ts";
import type { VipFact } from "../facts/fact.ts";
import type { NodeView } from "../facts/view.ts";
import { FAMILIES, type Family, type Ip, parseIp } from "../lib/address.ts";
import type { Changes } from "../lib/collections/delta.ts";
import { type NameAssignment, VipAddressTable } from "./address-table.ts";

export interface NameKey {
  readonly name: string;
  readonly family: Family;
}

/** Assigns IPv4 and IPv6 addresses to named virtual IPs, based on the claims of all nodes. */
export class VipNames {
  /** The address families that have a pool. */
  readonly families: ReadonlySet<Family>;
  readonly #addressTables: ReadonlyMap<Family, VipAddressTable>;
  /** Claim facts, indexed by owner and then by fact key. */
  readonly #claims = new Map<string, Map<string, VipFact>>();
  readonly #unreachable = new Set<string>();
  /** Node addresses by node ID. */
  readonly #reserved = new Map<string, readonly string[]>();

  constructor(pools: VipPools) {
    const tables = FAMILIES.flatMap((family) => {
      const pool = pools[family];
      return pool === undefined ? [] : [[family, new VipAddressTable(pool)] as const];
    });
    this.#addressTables = new Map(tables);
    this.families = new Set(this.#addressTables.keys());
  }

  /** Applies the claim and node changes from a view delta. */
  change(vips: Changes<VipFact>, nodes: Changes<NodeView>): void {
    for (const { value } of vips.removed) this.#withdraw(value);
    for (const { after } of vips.changed) this.#claim(after);
    for (const { value } of vips.added) this.#claim(value);
    for (const { key } of nodes.removed) this.#updateReachability(key, "alive");
    for (const { key, value } of nodes.added) this.#updateReachability(key, value.liveness);
    for (const { key, after } of nodes.changed) this.#updateReachability(key, after.liveness);
    for (const { key } of nodes.removed) this.#reserve(key, []);
    for (const { key, value } of nodes.added) this.#reserve(key, value.fact.body.addresses);
    for (const { key, after } of nodes.changed) this.#reserve(key, after.fact.body.addresses);
  }

  /** Requests an address for a name, or cancels the request. */
  setRequested(name: string, family: Family, isRequested: boolean): void {
    const table = this.#addressTables.get(family);
    if (isRequested) table?.addName(name);
    else table?.removeName(name);
  }

  /** Reserves the address of a literal virtual IP. */
  take(ip: Ip): void {
    this.#addressTables.get(ip.family)?.take(ip);
  }

  free(ip: Ip): void {
    this.#addressTables.get(ip.family)?.free(ip);
  }

  assignment({ name, family }: NameKey): NameAssignment | undefined {
    return this.#addressTables.get(family)?.assignment(name);
  }

  /** Applies pending updates and returns the names whose assignment may have changed. */
  settle(): NameKey[] {
    return [...this.#addressTables].flatMap(([family, table]) => [...table.settle()].map((name) => ({ name, family })));
  }

  #claim(fact: VipFact): void {
    const claims = this.#claims.get(fact.owner) ?? new Map<string, VipFact>();
    this.#claims.set(fact.owner, claims.set(fact.key, fact));
    this.#registerClaim(fact);
  }

  #withdraw({ owner, key, body: { name, address } }: VipFact): void {
    const claims = this.#claims.get(owner);
    claims?.delete(key);
    if (claims?.size === 0) this.#claims.delete(owner);
    this.#addressTables.get(parseIp(address).family)?.withdraw(owner, name);
  }

  #registerClaim({ owner, body: { name, address, since } }: VipFact): void {
    const ip = parseIp(address);
    this.#addressTables
      .get(ip.family)
      ?.claim({ owner, name, address: ip, since, reachable: !this.#unreachable.has(owner) });
  }

  /** Reserves a node's addresses. Assigning a node's address to a name would make that node unreachable. */
  #reserve(node: string, addresses: readonly string[]): void {
    const before = this.#reserved.get(node) ?? [];
    for (const address of before) {
      const ip = parseIp(address);
      if (!addresses.includes(address)) this.#addressTables.get(ip.family)?.unreserve(node, ip);
    }
    for (const address of addresses) {
      const ip = parseIp(address);
      if (!before.includes(address)) this.#addressTables.get(ip.family)?.reserve(node, ip);
    }
    if (addresses.length === 0) this.#reserved.delete(node);
    else this.#reserved.set(node, addresses);
  }

  /** Updates the reachability of a node's claims. Removed and unknown nodes count as reachable. */
  #updateReachability(node: string, liveness: NodeView["liveness"]): void {
    const isUnreachable = liveness === "unreachable";
    if (isUnreachable === this.#unreachable.has(node)) return;
    if (isUnreachable) this.#unreachable.add(node);
    else this.#unreachable.delete(node);
    for (const fact of this.#claims.get(node)?.values() ?? []) this.#registerClaim(fact);
  }
}
