import { expect } from "chai";
import * as fc from "fast-check";
import { TrieMap } from "../../../../lib/collections/trie.ts";

/** A hash collision, found by brute force. */
const COLLIDING = ["1fkby66.9s06", "pomvw.e1eq"] as const;

// Few keys, so that they are set and removed again and again.
const key = fc.oneof(fc.constantFrom("a", "b", "c", "", "é", ...COLLIDING), fc.string({ maxLength: 3 }));
const step = fc.record({ key, value: fc.option(fc.nat(5), { nil: undefined }) });

function build(steps: readonly { key: string; value: number | undefined }[]): TrieMap<number> {
  let map = TrieMap.empty<number>();
  for (const { key, value } of steps) map = value === undefined ? map.without(key) : map.with(key, value);
  return map;
}

function modelOf(steps: readonly { key: string; value: number | undefined }[]): Map<string, number> {
  const model = new Map<string, number>();
  for (const { key, value } of steps) {
    if (value === undefined) model.delete(key);
    else model.set(key, value);
  }
  return model;
}

const byKey = ([a]: readonly [string, number], [b]: readonly [string, number]): number => (a < b ? -1 : 1);

describe("TrieMap", () => {
  it("lists differences from another map", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), fc.array(step, { maxLength: 20 }), (first, then) => {
        const [before, after] = [build(first), build([...first, ...then])];
        const model = modelOf(first);
        for (const { key, before: was, after: is } of after.since(before)) {
          expect(was).to.equal(before.get(key));
          expect(is).not.to.equal(was);
          if (is === undefined) model.delete(key);
          else model.set(key, is);
        }
        expect([...model].sort(byKey)).to.deep.equal([...after].sort(byKey));
      }),
    );
  });

  it("counts and lists the matching values of every version", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const countOdd = TrieMap.createCounter((value: number) => value % 2 === 1);
        const listOdd = TrieMap.createFilter((value: number) => value % 2 === 1);
        let map = TrieMap.empty<number>();
        for (const { key, value } of steps) {
          map = value === undefined ? map.without(key) : map.with(key, value);
          const odd = [...map.values()].filter((each) => each % 2 === 1);
          expect([countOdd(map), listOdd(map)]).to.deep.equal([odd.length, odd]);
        }
      }),
    );
  });

  it("evaluates only the neighbors of a changed entry again", () => {
    let visits = 0;
    const listNegative = TrieMap.createFilter((value: number) => ++visits > 0 && value < 0);
    const map = build(Array.from({ length: 10_000 }, (_, value) => ({ key: `node-${value}`, value })));
    expect([listNegative(map), visits]).to.deep.equal([[], 10_000]);
    expect(listNegative(map.with("node-7", -7))).to.deep.equal([-7]);
    expect(visits - 10_000).to.be.below(64);
  });

  it("keeps the filter of a function between calls of select", () => {
    let visits = 0;
    const isSeven = (value: number) => ++visits > 0 && value === 7;
    const map = build(Array.from({ length: 100 }, (_, value) => ({ key: `node-${value}`, value })));
    expect([map.select(isSeven), map.select(isSeven), visits]).to.deep.equal([[7], [7], 100]);
  });

  it("behaves like a Map", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const map = build(steps);
        const model = modelOf(steps);
        expect(map.size).to.equal(model.size);
        expect([...map].sort(byKey)).to.deep.equal([...model].sort(byKey));
        for (const { key } of steps) expect(map.get(key)).to.equal(model.get(key));
      }),
    );
  });

  it("leaves earlier versions unchanged", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        const maps = steps.map((_, index) => build(steps.slice(0, index)));
        const before = maps.map((map) => [...map]);
        steps.forEach(({ key, value }, index) => {
          if (value === undefined) maps[index]?.without(key);
          else maps[index]?.with(key, value);
        });
        expect(maps.map((map) => [...map])).to.deep.equal(before);
      }),
      { numRuns: 30 },
    );
  });

  it("iterates in an order independent of history", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const fresh = build([...modelOf(steps)].sort(byKey).map(([key, value]) => ({ key, value })));
        expect([...build(steps)]).to.deep.equal([...fresh]);
      }),
    );
  });

  it("handles hash collisions", () => {
    const [first, second] = COLLIDING;
    const map = TrieMap.empty<number>().with(second, 2).with(first, 1).with("other", 3);
    expect([map.get(first), map.get(second), map.size]).to.deep.equal([1, 2, 3]);
    expect([...map]).to.deep.equal([...TrieMap.empty<number>().with("other", 3).with(first, 1).with(second, 2)]);
    expect([...map.without(first).keys()].sort()).to.deep.equal(["other", second].sort());
  });

  it("shares all but one path with the previous version", () => {
    let map = TrieMap.empty<number>();
    for (let index = 0; index < 10_000; index++) map = map.with(`key ${index}`, index);
    const next = map.with("key 77", -1);
    expect(next.get("key 77")).to.equal(-1);
    expect(map.get("key 77")).to.equal(77);
    expect([...next.values()].filter((value) => value < 0)).to.have.length(1);
    expect(map.without("no such key")).to.equal(map);
  });
});
