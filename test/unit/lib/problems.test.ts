import assert from "node:assert/strict";
import { ProblemRegistry } from "../../../lib/problems.ts";

describe("ProblemRegistry", () => {
  it("reports a problem when it appears, changes or recurs", () => {
    const problems = new ProblemRegistry();
    const reported = ["a", "a", "b", undefined, "b"].map((problem) => problems.note(problem));
    assert.deepEqual(reported, [true, false, true, false, true]);
  });

  it("tracks each operation separately", () => {
    const problems = new ProblemRegistry();
    assert.ok(problems.note("denied", "read"));
    assert.ok(problems.note("denied", "write"));
    problems.clear("read");
    assert.deepEqual(problems.list(), ["denied"]);
  });
});
