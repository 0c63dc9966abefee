import { expect } from "chai";
import { CONTROL } from "../../../../dns/fast/layout.ts";
import { MARK, markName, mayHaveMark } from "../../../../dns/fast/marks.ts";
import { SharedTable } from "../../../../dns/fast/table.ts";

function createSet(bytes: number) {
  const table = new SharedTable(bytes);
  const words = new Int32Array(table.memory);
  const markOf = (index: number): number => markName(`app-${index}.zk`, MARK.name);
  return {
    table,
    add: (index: number) => table.nameMarks.add(markOf(index)),
    remove: (index: number) => table.nameMarks.delete(markOf(index)),
    mayHave: (index: number) => mayHaveMark(words, CONTROL.nameMarks, markOf(index)),
  };
}

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

describe("a set of marks", () => {
  it("has exactly the added marks while it grows", () => {
    const { add, remove, mayHave } = createSet(1 << 20);
    for (const index of range(5000)) {
      add(index);
      if (index % 2 === 1) remove(index - 1);
    }
    expect(range(6000).filter(mayHave)).to.deep.equal(range(5000).filter((index) => index % 2 === 1));
  });

  it("keeps a mark that two names share until both are removed", () => {
    const { add, remove, mayHave } = createSet(1 << 20);
    add(1);
    add(1);
    remove(1);
    expect(mayHave(1)).to.equal(true);
    remove(1);
    expect(mayHave(1)).to.equal(false);
  });

  it("reuses its memory while names come and go", () => {
    const { table, add, remove } = createSet(1 << 22);
    let usedEarly = 0;
    for (const index of range(60_000)) {
      add(index);
      if (index >= 300) remove(index - 300);
      if (index === 10_000) usedEarly = table.bytesUsed;
    }
    expect(table.bytesUsed).to.equal(usedEarly);
  });

  it("excludes no mark while some do not fit, and recovers when those are removed", () => {
    const { add, remove, mayHave } = createSet(1 << 16);
    for (const index of range(5000)) add(index);
    expect(range(6000).every(mayHave)).to.equal(true);
    for (const index of range(5000).slice(10)) remove(index);
    expect(range(6000).filter(mayHave)).to.deep.equal(range(10));
  });
});
