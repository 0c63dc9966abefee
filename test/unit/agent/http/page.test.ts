import { expect } from "chai";
import * as fc from "fast-check";
import { paginate, readPage } from "../../../../agent/http/page.ts";

describe("pagination", () => {
  it("defaults to 100 entries and accepts limits from 1 to 1000", () => {
    expect(readPage(undefined, undefined)).to.deep.equal({ limit: 100, after: "" });
    expect(() => readPage("1001", undefined)).to.throw("from 1 to 1000");
  });

  it("returns each match once, in order, with the total on every page", async () => {
    const keys = fc.uniqueArray(fc.string({ minLength: 1, maxLength: 4 }), { maxLength: 60 });
    await fc.assert(
      fc.property(keys, fc.integer({ min: 1, max: 9 }), fc.nat(3), (unsorted, limit, modulus) => {
        const sorted = [...unsorted].sort();
        const find = (key: string) => (key.length > modulus ? { key } : undefined);
        const expected = sorted.flatMap((key) => find(key) ?? []);
        const seen: { key: string }[] = [];
        for (let after: string | undefined = ""; after !== undefined;) {
          const page: ReturnType<typeof paginate<{ key: string }>> = paginate(sorted, find, { limit, after });
          expect(page.total).to.equal(expected.length);
          expect(page.entries.length).to.be.at.most(limit);
          seen.push(...page.entries);
          after = page.next;
        }
        expect(seen).to.deep.equal(expected);
      }),
    );
  });

  it("neither skips nor repeats entries if the list changes between pages", () => {
    const first = paginate(["a", "c", "e"], (key) => key, { limit: 2, after: "" });
    expect(first).to.deep.equal({ entries: ["a", "c"], total: 3, next: "c" });
    expect(paginate(["b", "d", "e"], (key) => key, { limit: 2, after: "c" }).entries).to.deep.equal(["d", "e"]);
  });

  it("limits the page size but returns at least one entry", () => {
    const large = "x".repeat(1_500_000);
    const page = paginate(["a", "b"], () => large, { limit: 10, after: "" });
    expect(page.entries).to.have.lengthOf(1);
    expect(page.next).to.equal("a");
    expect(paginate(["a"], () => "x".repeat(3_000_000), { limit: 10, after: "" }).next).to.equal(undefined);
  });
});
