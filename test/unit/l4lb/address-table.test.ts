import { expect } from "chai";
import * as fc from "fast-check";
import type { VipPool } from "../../../cluster/networks/vip-pools.ts";
import { computePreferredAddress } from "../../../l4lb/address.ts";
import { VipAddressTable } from "../../../l4lb/address-table.ts";
import { formatIp, offsetIp, parseIp } from "../../../lib/address.ts";

const POOL: VipPool = { min: parseIp("11.0.0.0"), max: parseIp("11.0.0.15") };
const NAMES = ["a", "b", "c", "d", "e", "f"] as const;
const OWNERS = ["n1", "n2", "n3"] as const;

const claim = (owner: string, name: string, address: string, since: number, reachable = true) => ({
  owner,
  name,
  address: parseIp(address),
  since,
  reachable,
});

function addressOf(table: VipAddressTable, name: string): string | undefined {
  table.settle();
  const assignment = table.assignment(name);
  return assignment && formatIp(assignment.address);
}

const name = fc.constantFrom(...NAMES);
const owner = fc.constantFrom(...OWNERS);
const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constant("claim" as const),
      owner,
      name,
      address: fc.integer({ min: 0, max: 17 }).map((number) => parseIp(`11.0.0.${number}`)),
      since: fc.integer({ min: 0, max: 5 }),
      reachable: fc.boolean(),
    }),
  },
  fc.record({ do: fc.constant("withdraw" as const), owner, name }),
  fc.record({ do: fc.constantFrom("addName" as const, "removeName" as const), name }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

function take(table: VipAddressTable, step: Step): void {
  if (step.do === "claim") table.claim(step);
  else if (step.do === "withdraw") table.withdraw(step.owner, step.name);
  else table[step.do](step.name);
}

describe("VipAddressTable", () => {
  it("uses a name's hashed address until a node claims a different one", () => {
    const table = new VipAddressTable(POOL);
    table.addName("a");
    expect(addressOf(table, "a")).to.equal(formatIp(computePreferredAddress("a", POOL)));
    table.claim(claim("n1", "a", "11.0.0.3", 10));
    expect(addressOf(table, "a")).to.equal("11.0.0.3");
    table.withdraw("n1", "a");
    expect(addressOf(table, "a")).to.equal(formatIp(computePreferredAddress("a", POOL)));
  });

  it("never assigns a node's address to a name, even if the name had it first", () => {
    const table = new VipAddressTable(POOL);
    table.addName("a");
    const hashed = computePreferredAddress("a", POOL);
    table.reserve("n1", hashed);
    const other = addressOf(table, "a");
    expect(other).not.to.equal(formatIp(hashed));
    table.claim(claim("n1", "a", "11.0.0.3", 10));
    expect(addressOf(table, "a")).to.equal("11.0.0.3");
    table.reserve("n2", parseIp("11.0.0.3"));
    expect(addressOf(table, "a")).to.equal(other);
    table.unreserve("n2", parseIp("11.0.0.3"));
    expect(addressOf(table, "a")).to.equal("11.0.0.3");
  });

  it("gives a contested address to the earlier claim and moves the other name", () => {
    const table = new VipAddressTable(POOL);
    for (const name of ["a", "b"]) table.addName(name);
    table.claim(claim("n1", "a", "11.0.0.3", 20));
    table.claim(claim("n2", "b", "11.0.0.3", 10));
    expect(addressOf(table, "b")).to.equal("11.0.0.3");
    expect(addressOf(table, "a")).not.to.be.oneOf(["11.0.0.3", undefined]);
  });

  it("falls back to a name's next available claim if its earliest claim loses", () => {
    const table = new VipAddressTable(POOL);
    for (const name of ["a", "b"]) table.addName(name);
    table.claim(claim("n1", "b", "11.0.0.3", 5));
    table.claim(claim("n1", "a", "11.0.0.3", 10));
    table.claim(claim("n2", "a", "11.0.0.4", 30));
    expect([addressOf(table, "a"), addressOf(table, "b")]).to.deep.equal(["11.0.0.4", "11.0.0.3"]);
  });

  it("uses claims from unreachable nodes only if no reachable node has one", () => {
    const table = new VipAddressTable(POOL);
    table.addName("a");
    table.claim(claim("n1", "a", "11.0.0.3", 5, false));
    expect(addressOf(table, "a")).to.equal("11.0.0.3");
    table.claim(claim("n2", "a", "11.0.0.4", 30));
    expect(addressOf(table, "a")).to.equal("11.0.0.4");
  });

  it("keeps unclaimed names off literal virtual IP addresses but honors existing claims", () => {
    const table = new VipAddressTable(POOL);
    const first = computePreferredAddress("a", POOL);
    table.take(first);
    table.addName("a");
    expect(addressOf(table, "a")).to.equal(formatIp(offsetIp(first, 1) ?? first));
    table.claim(claim("n1", "a", formatIp(first), 5));
    expect(addressOf(table, "a")).to.equal(formatIp(first));
  });

  it("ignores claims outside the pool", () => {
    const table = new VipAddressTable(POOL);
    table.addName("a");
    table.claim(claim("n1", "a", "10.0.0.1", 5));
    expect(addressOf(table, "a")).to.equal(formatIp(computePreferredAddress("a", POOL)));
  });

  it("is independent of update order and reports every changed name", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 50 }), fc.integer(), async (steps, seed) => {
        const table = new VipAddressTable(POOL);
        const reported = new Map<string, string | undefined>();
        const last = new Map<string, Step>();
        for (const each of steps) {
          take(table, each);
          last.set("owner" in each ? `${each.owner} ${each.name}` : each.name, each);
          for (const name of table.settle()) reported.set(name, text(table, name));
        }
        const rebuilt = new VipAddressTable(POOL);
        const shuffled = fc.shuffledSubarray([...last.values()], { minLength: last.size });
        for (const each of (await fc.sample(shuffled, { numRuns: 1, seed }))[0] ?? []) take(rebuilt, each);
        rebuilt.settle();
        for (const name of NAMES) {
          expect(text(table, name)).to.equal(text(rebuilt, name));
          expect(reported.get(name)).to.equal(text(table, name));
        }
        const addresses = NAMES.flatMap((name) => table.assignment(name)?.address.value ?? []);
        expect(new Set(addresses).size).to.equal(addresses.length);
      }),
      { numRuns: 1000 },
    );
  });
});

function text(table: VipAddressTable, name: string): string | undefined {
  const assignment = table.assignment(name);
  return assignment && `${formatIp(assignment.address)} ${assignment.since}`;
}
