import { expect } from "chai";
import { findViolations, type Operation } from "../../../../support/lab/change-history.ts";

/** A confirmed change of one binding, which takes one unit of time. */
function change(word: string, startedAt: number, before: string[], outcome: Operation["outcome"] = "confirmed") {
  return { host: 1, word, target: "b", startedAt, endedAt: startedAt + 1, outcome, before };
}

describe("the checker of recorded histories", () => {
  const cases: Record<string, [Operation[], string[], string[]]> = {
    "changes in order": [[change("a", 0, []), change("b", 2, ["a"])], ["a", "b"], []],
    "concurrent changes in either order": [[change("a", 0, ["b"]), change("b", 0.5, [])], ["a", "b"], []],
    "unconfirmed changes with either result": [
      [change("a", 0, [], "unknown"), change("b", 2, [], "unknown")],
      ["a"],
      [],
    ],
    "a lost change": [[change("a", 0, [])], [], ["a was confirmed and lost"]],
    "a refused change in effect": [[change("a", 0, [], "refused")], ["a"], ["a was refused and took effect"]],
    "two changes of one version": [
      [change("a", 0, []), change("b", 0.5, [])],
      ["a", "b"],
      ["b replaced a version without a or its predecessors"],
    ],
    "reordered changes": [[change("a", 0, ["b"]), change("b", 2, [])], ["a", "b"], ["a was ordered after the later b"]],
  };
  for (const [name, [operations, inEffect, violations]] of Object.entries(cases)) {
    it(`${violations.length === 0 ? "accepts" : "rejects"} ${name}`, () => {
      expect(findViolations(operations, new Set(inEffect))).to.deep.equal(violations);
    });
  }
});
