import type { RegisteredTask } from "../inventory/task.ts";
import { IndexedKeys } from "../lib/collections/indexed-keys.ts";
import { listDeclaredVips } from "./declare.ts";
import { formatVip, type Vip } from "./label.ts";
import type { Member, VipRow } from "./row.ts";

/** One virtual IP that tasks declare. */
export interface KnownVip {
  readonly vip: Vip;
  /** Sorted by task key. The rows share this array, so it is copied before the first change after a rebuild. */
  members: Member[];
  /** The current row in each address family. */
  ipv4: VipRow | undefined;
  ipv6: VipRow | undefined;
}

/**
 * The virtual IPs and their member tasks. There is no index by task, because it would be larger than the members: a
 * task's labels lead to its virtual IPs.
 */
export class KnownVips {
  /** Named virtual IPs are indexed by name, and literal ones by `formatVip`. */
  readonly #vips = new IndexedKeys<KnownVip>();
  readonly literal = new Set<KnownVip>();
  /** The virtual IPs whose rows need rebuilding. The caller clears this set. */
  readonly dirty = new Set<KnownVip>();

  /** Returns the virtual IPs with this name, which differ in protocol or port. */
  named(name: string): readonly KnownVip[] {
    return this.#vips.list(name);
  }

  *[Symbol.iterator](): Generator<KnownVip> {
    for (const bucket of this.#vips.buckets()) yield* this.#vips.list(bucket);
  }

  find(vip: Vip): KnownVip | undefined {
    const { protocol, port } = vip;
    return this.#vips.list(bucketOf(vip)).find((each) => each.vip.port === port && each.vip.protocol === protocol);
  }

  create(vip: Vip): KnownVip {
    const known: KnownVip = { vip, members: [], ipv4: undefined, ipv6: undefined };
    this.#vips.add(bucketOf(vip), known);
    if (vip.host.kind === "ip") this.literal.add(known);
    return known;
  }

  delete(known: KnownVip): void {
    this.#vips.delete(bucketOf(known.vip), known);
    this.literal.delete(known);
  }

  markDirty(known: KnownVip): void {
    if (this.dirty.has(known)) return;
    this.dirty.add(known);
    known.members = known.members.slice();
  }

  addMember(known: KnownVip, member: Member): void {
    this.markDirty(known);
    const index = findPosition(known.members, member.fact.key);
    if (index === known.members.length) known.members.push(member);
    else known.members.splice(index, 0, member);
  }

  /** Replaces a task's member in each of its virtual IPs. If `update` returns undefined, the member is removed. */
  updateMembers(fact: RegisteredTask, update: (member: Member) => Member | undefined): void {
    for (const vip of listDeclaredVips(fact)) {
      const known = this.find(vip);
      const index = findPosition(known?.members ?? [], fact.key);
      const member = known?.members[index];
      if (known === undefined || member?.fact.key !== fact.key) continue;
      const updated = update(member);
      if (updated === member) continue;
      this.markDirty(known);
      if (updated === undefined) known.members.splice(index, 1);
      else known.members[index] = updated;
    }
  }
}

export function collectRows(vips: Iterable<KnownVip>): VipRow[] {
  const rows: VipRow[] = [];
  for (const { ipv4, ipv6 } of vips) {
    if (ipv4 !== undefined) rows.push(ipv4);
    if (ipv6 !== undefined) rows.push(ipv6);
  }
  return rows;
}

/** A formatted virtual IP contains a space, so it cannot equal a name. */
function bucketOf(vip: Vip): string {
  return vip.host.kind === "name" ? vip.host.name : formatVip(vip);
}

/** Returns the index of the first member whose task key is not below `key`. */
function findPosition(members: readonly Member[], key: string): number {
  let low = 0;
  let high = members.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((members[middle]?.fact.key ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
