import { expect } from "chai";
import * as fc from "fast-check";
import type { VipPool } from "../../../cluster/networks/vip-pools.ts";
import { type PublishedClaim, VipAddressTable } from "../../../l4lb/address-table.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { byLevel } from "../../support/level.ts";

/** A small pool forces frequent hash collisions. */
const POOL: VipPool = { min: parseIp("11.0.0.0"), max: parseIp("11.0.0.11") };
const NODES = ["n1", "n2", "n3", "n4"] as const;
const NAMES = ["a", "b", "c", "d", "e", "f", "g"] as const;
type NodeId = (typeof NODES)[number];

/** A node's published state: the names that it hosts and its claims. */
interface Announcement {
  readonly version: number;
  readonly hosts: ReadonlySet<string>;
  readonly claims: ReadonlyMap<string, Pick<PublishedClaim, "address" | "since">>;
}

/** A node and its view of all nodes, including itself. */
class Member {
  readonly received = new Map<string, Announcement>();
  readonly id: NodeId;

  constructor(id: NodeId) {
    this.id = id;
    this.received.set(id, { version: 0, hosts: new Set(), claims: new Map() });
  }

  get announcement(): Announcement {
    return this.received.get(this.id) ?? { version: 0, hosts: new Set(), claims: new Map() };
  }

  /** Recomputes the addresses from scratch, as after a restart. */
  addressTable(reaches: (owner: string) => boolean): VipAddressTable {
    const addressTable = new VipAddressTable(POOL);
    for (const [owner, { hosts, claims }] of this.received) {
      for (const name of hosts) addressTable.addName(name);
      for (const [name, claim] of claims) addressTable.claim({ owner, name, ...claim, reachable: reaches(owner) });
    }
    addressTable.settle();
    return addressTable;
  }

  /** Updates the claims for hosted names. Returns false if nothing changed. */
  publishClaims(reaches: (owner: string) => boolean, now: number, hosts = this.announcement.hosts): boolean {
    this.received.set(this.id, { ...this.announcement, hosts });
    const addressTable = this.addressTable(reaches);
    const claims = new Map<string, Pick<PublishedClaim, "address" | "since">>();
    for (const name of hosts) {
      const assignment = addressTable.assignment(name);
      if (assignment !== undefined) claims.set(name, { address: assignment.address, since: assignment.since ?? now });
    }
    const { version, claims: before } = this.announcement;
    this.received.set(this.id, { version: version + 1, hosts, claims });
    return !Bun.deepEquals(before, claims);
  }

  receiveFrom(other: Member): boolean {
    let changed = false;
    for (const [owner, announcement] of other.received) {
      if (announcement.version <= (this.received.get(owner)?.version ?? -1)) continue;
      this.received.set(owner, announcement);
      changed = true;
    }
    return changed;
  }
}

/** A cluster whose nodes communicate only within their partition. */
class World {
  readonly members = new Map(NODES.map((id) => [id, new Member(id)]));
  part: ReadonlyMap<NodeId, number> = new Map(NODES.map((id) => [id, 0]));
  now = 1000;

  reaches(id: NodeId): (owner: string) => boolean {
    return (owner) => this.part.get(owner as NodeId) === this.part.get(id);
  }

  member(id: NodeId): Member {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return member;
  }

  host(id: NodeId, name: string, hosts: boolean): void {
    const member = this.member(id);
    const next = new Set(member.announcement.hosts);
    if (hosts) next.add(name);
    else next.delete(name);
    this.now += 1;
    member.publishClaims(this.reaches(id), this.now, next);
  }

  deliver(from: NodeId, to: NodeId): void {
    if (this.part.get(from) !== this.part.get(to)) return;
    this.now += 1;
    if (this.member(to).receiveFrom(this.member(from))) this.member(to).publishClaims(this.reaches(to), this.now);
  }

  /**
   * Exchanges updates until the cluster converges, and fails if it does not. Updates from returning nodes arrive before
   * any claim is abandoned, which models the delay in l4lb/own-claims.ts.
   */
  settle(): void {
    for (const _ of NODES) this.#pairs((from, to) => this.member(to).receiveFrom(this.member(from)));
    for (let round = 0; round < 50; round++) {
      const before = NODES.map((id) => this.member(id).announcement.claims);
      this.#pairs((from, to) => this.deliver(from, to));
      for (const id of NODES) this.member(id).publishClaims(this.reaches(id), this.now);
      this.#pairs((from, to) => this.deliver(from, to));
      if (
        Bun.deepEquals(
          before,
          NODES.map((id) => this.member(id).announcement.claims),
        )
      )
        return;
    }
    throw new Error("the nodes don't come to an end");
  }

  #pairs(action: (from: NodeId, to: NodeId) => void): void {
    for (const from of NODES) for (const to of NODES) if (this.part.get(from) === this.part.get(to)) action(from, to);
  }

  /** Returns node `id`'s address for each name hosted in its partition. */
  addresses(id: NodeId): Map<string, string> {
    const addressTable = this.member(id).addressTable(this.reaches(id));
    const hosted = NODES.filter(this.reaches(id)).flatMap((node) => [...this.member(node).announcement.hosts]);
    return new Map(
      [...new Set(hosted)].sort().map((name) => {
        const assignment = addressTable.assignment(name);
        if (assignment === undefined) throw new Error(`${name} has no address on ${id}`);
        return [name, formatIp(assignment.address)];
      }),
    );
  }

  /** Checks that each partition agrees internally, and returns the addresses by partition. */
  agreed(): Map<number, Map<string, string>> {
    const parts = new Map<number, Map<string, string>>();
    for (const [id, part] of this.part) {
      const own = this.addresses(id);
      expect(new Set(own.values()).size, "two names have one address").to.equal(own.size);
      const others = parts.get(part);
      if (others !== undefined) expect(own).to.deep.equal(others);
      parts.set(part, own);
    }
    return parts;
  }
}

const node = fc.constantFrom(...NODES);
const event = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constant("host" as const),
      node,
      name: fc.constantFrom(...NAMES),
      hosts: fc.boolean(),
    }),
  },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("deliver" as const), from: node, to: node }) },
);
const parts = fc.tuple(...NODES.map(() => fc.integer({ min: 0, max: 1 })));
const history = fc.array(fc.record({ events: fc.array(event, { maxLength: 12 }), parts }), { maxLength: 8 });

/** Returns the names that a node in this partition hosted continuously. */
function liveNames(world: World, before: Map<string, Set<NodeId>>, part: number): Set<string> {
  return new Set(
    NAMES.filter((name) =>
      [...(before.get(name) ?? [])].some(
        (id) => world.part.get(id) === part && world.member(id).announcement.hosts.has(name),
      ),
    ),
  );
}

type Event = typeof event extends fc.Arbitrary<infer T> ? T : never;

/** Runs random events and checks that continuously hosted names keep their addresses. */
function play(world: World, events: readonly Event[], before: Map<number, Map<string, string>>) {
  // A name that was stopped and restarted may move.
  const stopped = new Set(events.flatMap((each) => (each.type === "host" && !each.hosts ? each.name : [])));
  const hosts = new Map(
    NAMES.map((name) => [name, new Set(NODES.filter((id) => world.member(id).announcement.hosts.has(name)))]),
  );
  for (const each of events) {
    if (each.type === "deliver") world.deliver(each.from, each.to);
    else world.host(each.node, each.name, each.hosts);
  }
  world.settle();
  const after = world.agreed();
  for (const [part, addresses] of after) {
    for (const name of liveNames(world, hosts, part).difference(stopped))
      expect(addresses.get(name)).to.equal(before.get(part)?.get(name));
  }
  return after;
}

describe("virtual IP addresses across a cluster", () => {
  it("are consistent within a partition, unique and stable", async () => {
    await fc.assert(
      fc.property(history, (stages) => {
        const world = new World();
        let agreed = world.agreed();
        for (const { events, parts: split } of stages) agreed = regroup(world, play(world, events, agreed), split);
      }),
      { numRuns: byLevel(100, 400) },
    );
  });
});

/** Splits and merges partitions, waits for convergence and checks which names moved. */
function regroup(world: World, before: Map<number, Map<string, string>>, split: readonly number[]) {
  const was = world.part;
  world.part = new Map(NODES.map((id, index) => [id, split[index] ?? 0]));
  world.settle();
  const after = world.agreed();
  for (const [part, addresses] of after) {
    const sides = new Set(NODES.filter((id) => world.part.get(id) === part).map((id) => was.get(id) ?? 0));
    const known = [...sides].map((side) => before.get(side) ?? new Map<string, string>());
    const disputed = disputes(known);
    const moved = [...addresses].filter(([name, address]) =>
      known.some((side) => (side.get(name) ?? address) !== address),
    );
    for (const [name] of moved) expect(disputed.names, `${name} moved`).to.include(name);
    if (disputed.apart === 0) expect(moved.length).to.be.at.most(disputed.addresses);
  }
  return after;
}

/**
 * Finds conflicts between partitions. `addresses` counts addresses with two names; `apart` counts names with two
 * addresses.
 */
function disputes(sides: readonly ReadonlyMap<string, string>[]) {
  const names = new Set<string>();
  let [addresses, apart] = [0, 0];
  const [one = new Map<string, string>(), two = new Map<string, string>()] = sides;
  for (const [name, address] of one) {
    if (two.has(name) && two.get(name) !== address) {
      names.add(name);
      apart += 1;
    }
    for (const [other, same] of two) {
      if (other === name || same !== address) continue;
      names.add(name).add(other);
      addresses += 1;
    }
  }
  return { names, addresses, apart };
}
