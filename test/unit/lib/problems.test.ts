import { expect } from "chai";
import { ProblemRegistry } from "../../../lib/problems.ts";

describe("ProblemRegistry", () => {
  it("reports a problem when it appears, changes or recurs", () => {
    const problems = new ProblemRegistry();
    const reported = ["a", "a", "b", undefined, "b"].map((problem) => problems.note(problem));
    expect(reported).to.deep.equal([true, false, true, false, true]);
  });

  it("tracks each operation separately", () => {
    const problems = new ProblemRegistry();
    expect(problems.note("denied", "read")).to.equal(true);
    expect(problems.note("denied", "write")).to.equal(true);
    problems.clear("read");
    expect(problems.list()).to.deep.equal(["denied"]);
  });
});
