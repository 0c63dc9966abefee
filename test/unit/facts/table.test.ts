import { expect } from "chai";
import { Table } from "../../../facts/table.ts";
import { hasNoChanges } from "../../../lib/collections/delta.ts";

const word = (owner: string, number: number) => ({ owner, number });
type Word = ReturnType<typeof word>;

/** Selects the highest number among all owners. */
function greatest(): Table<Word, Word> {
  const choose = (words: Iterable<Word>) => [...words].sort((a, b) => b.number - a.number)[0];
  return new Table<Word, Word>({ choose, same: Bun.deepEquals, factOf: (shown) => shown });
}

describe("Table", () => {
  it("coalesces a key's changes within a batch", () => {
    const table = greatest();
    table.put("a", word("x", 1));
    table.put("a", word("y", 3));
    table.drop("a", "x");
    expect(table.settle()).to.deep.equal({ added: [{ key: "a", value: word("y", 3) }], changed: [], removed: [] });
    table.put("a", word("y", 5));
    table.put("a", word("y", 3));
    expect(hasNoChanges(table.settle())).to.equal(true);
  });

  it("reports the previous and current values", () => {
    const table = greatest();
    table.put("a", word("x", 1));
    table.put("b", word("x", 1));
    table.settle();
    table.put("a", word("y", 2));
    table.drop("b", "x");
    expect(table.settle()).to.deep.equal({
      added: [],
      changed: [{ key: "a", before: word("x", 1), after: word("y", 2) }],
      removed: [{ key: "b", value: word("x", 1) }],
    });
  });

  it("discards a key that has no owners", () => {
    const table = greatest();
    table.put("a", word("x", 1));
    table.drop("a", "x");
    table.drop("a", "nobody");
    expect(table.candidates("a")).to.deep.equal([]);
    expect([hasNoChanges(table.settle()), table.shown.size]).to.deep.equal([true, 0]);
  });
});
