import { expect } from "chai";
import * as fc from "fast-check";
import { type DeferredQuery, QueryRing } from "../../../../dns/fast/query-ring.ts";

/** The maximum query size that a worker accepts. */
const MAX_LENGTH = 2048;

function queryOf(number: number, length: number): DeferredQuery {
  const message = Uint8Array.from({ length }, (_, index) => number + index);
  return { fd: number % 1000, message, source: Uint8Array.from({ length: 28 }, (_, index) => number * 3 + index) };
}

/** Enqueues a query from a nonzero buffer offset, as a worker does. */
function put(queries: QueryRing, { fd, message, source }: DeferredQuery): boolean {
  const input = new Uint8Array(message.length + 64);
  input.set(message, 32);
  const sources = new Uint8Array(96);
  sources.set(source, 32);
  return queries.put(fd, input, 32, message.length, sources, 32);
}

describe("the query ring", () => {
  it("delivers queries intact and in order across wraparound", async () => {
    const writer = new QueryRing();
    const reader = new QueryRing(writer.memory);
    const waiting: DeferredQuery[] = [];
    let number = 0;
    const step = fc.oneof(
      { weight: 9, arbitrary: fc.record({ length: fc.nat(MAX_LENGTH), count: fc.integer({ min: 1, max: 60 }) }) },
      { weight: 1, arbitrary: fc.constant("take" as const) },
    );
    const property = fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      for (const each of steps) {
        if (each === "take") {
          expect(Bun.deepEquals([...reader.take()], waiting.splice(0))).to.equal(true);
          continue;
        }
        for (let left = each.count; left > 0; left--) {
          const query = queryOf(number++, each.length);
          if (put(writer, query)) waiting.push(query);
        }
      }
    });
    await fc.assert(property, { numRuns: 40 });
    expect(Bun.deepEquals([...reader.take()], waiting)).to.equal(true);
  });

  it("rejects queries when full and accepts them after draining", () => {
    const queries = new QueryRing();
    let held = 0;
    while (put(queries, queryOf(held, MAX_LENGTH))) held++;
    expect(held).to.be.greaterThan(100);
    expect([...queries.take()].length).to.equal(held);
    expect(put(queries, queryOf(0, MAX_LENGTH))).to.equal(true);
  });

  it("gives each socket a share, which a drain renews", () => {
    const queries = new QueryRing();
    while (queries.claim(7, MAX_LENGTH)) expect(put(queries, queryOf(7, MAX_LENGTH))).to.equal(true);
    expect([queries.claim(8, MAX_LENGTH), put(queries, queryOf(8, MAX_LENGTH))]).to.deep.equal([true, true]);
    expect([...queries.take()]).to.have.length(16);
    expect(queries.claim(7, MAX_LENGTH)).to.equal(true);
  });

  it("requests only one wakeup until it is drained", () => {
    const queries = new QueryRing();
    put(queries, queryOf(1, 40));
    expect([queries.requestWakeup(), queries.requestWakeup()]).to.deep.equal([true, false]);
    expect([...queries.take()].length).to.equal(1);
    expect(queries.requestWakeup()).to.equal(true);
  });

  it("defers queries that arrive during a drain to the next drain", () => {
    const queries = new QueryRing();
    put(queries, queryOf(1, 40));
    const taken: number[] = [];
    for (const { fd } of queries.take()) {
      taken.push(fd);
      put(queries, queryOf(2, 40));
      expect(queries.requestWakeup()).to.equal(true);
    }
    expect(taken).to.deep.equal([1]);
    expect([...queries.take()].map(({ fd }) => fd)).to.deep.equal([2]);
  });
});
