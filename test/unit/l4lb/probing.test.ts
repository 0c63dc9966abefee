import { expect } from "chai";
import * as fc from "fast-check";
import type { VipPool } from "../../../cluster/networks/vip-pools.ts";
import { computePreferredAddress, nextAddress, poolSize } from "../../../l4lb/address.ts";
import { ProbingAllocator } from "../../../l4lb/probing.ts";
import { parseIp } from "../../../lib/address.ts";

const POOL: VipPool = { min: parseIp("11.0.0.0"), max: parseIp("11.0.0.7") };
const FIRST = POOL.min.value;

type Step =
  { readonly do: "add" | "remove"; readonly name: string } | { readonly do: "take" | "free"; readonly at: bigint };

const name = fc.constantFrom("a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k");
const at = fc.bigInt({ min: FIRST - 1n, max: FIRST + 8n });
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ do: fc.constant("add" as const), name }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("remove" as const), name }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constantFrom("take" as const, "free" as const), at }) },
);

/** The reference model: in sorted order, each name takes the first free address. */
function expected(names: Iterable<string>, taken: ReadonlyMap<bigint, number>): Map<string, bigint> {
  const slots = new Map<bigint, string>();
  for (const each of [...names].sort()) {
    let slot = computePreferredAddress(each, POOL);
    for (let probed = 0n; probed < poolSize(POOL); probed++) {
      if (!slots.has(slot.value) && !taken.has(slot.value)) {
        slots.set(slot.value, each);
        break;
      }
      slot = nextAddress(slot, POOL);
    }
  }
  return new Map([...slots].map(([value, each]) => [each, value]));
}

/** Records and applies operations. */
class AllocatorModel {
  readonly probing = new ProbingAllocator(POOL);
  readonly names = new Set<string>();
  readonly taken = new Map<bigint, number>();
  /** The addresses according to the reported changes. */
  readonly assigned = new Map<string, bigint>();

  run(step: Step): void {
    if ("name" in step) {
      this.names[step.do === "add" ? "add" : "delete"](step.name);
      this.probing[step.do](step.name);
    } else {
      this.#count(step.at, step.do === "take" ? 1 : -1);
      this.probing[step.do](step.at);
    }
    for (const changed of this.probing.settle()) {
      const address = this.probing.addressOf(changed);
      if (address === undefined) this.assigned.delete(changed);
      else this.assigned.set(changed, address);
    }
  }

  #count(address: bigint, more: number): void {
    const times = Math.max(0, (this.taken.get(address) ?? 0) + more);
    if (times === 0 || address < FIRST || address > FIRST + 7n) this.taken.delete(address);
    else this.taken.set(address, times);
  }
}

describe("ordered linear probing", () => {
  it("assigns sorted names the first free address from their hash, regardless of history", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const model = new AllocatorModel();
        for (const each of steps) model.run(each);
        const { probing, names, taken, assigned: reported } = model;
        const wanted = [...expected(names, taken)].sort();
        expect([...reported].sort()).to.deep.equal(wanted);
        expect([...names].flatMap((each) => probing.addressOf(each) ?? [])).to.have.length(wanted.length);
      }),
      { numRuns: 2000 },
    );
  });
});
