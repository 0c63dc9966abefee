import { expect } from "chai";
import { findBudgetProblems } from "../../../runner/budget.ts";
import { makeJob } from "./fixture.ts";

const JOBS = [makeJob("a", { cpuBound: true }), makeJob("b", { cpuBound: true }), makeJob("c")];

describe("the time budget of the tests", () => {
  it("weighs each job by the cores that it reserves", () => {
    expect(findBudgetProblems(JOBS, { a: 700, b: 700, c: 80 })).to.deep.equal([]);
    expect(findBudgetProblems(JOBS, { a: 700, b: 700, c: 84 })).to.deep.equal([
      "the jobs take 721 s, but the budget is 720 s",
    ]);
  });

  it("is exceeded by one long job", () => {
    expect(findBudgetProblems(JOBS, { a: 1, b: 1, c: 800 })).to.deep.equal([
      "the jobs take 800 s, but the budget is 720 s",
    ]);
  });

  it("requires exactly one duration for each job", () => {
    expect(findBudgetProblems(JOBS, { a: 1, b: 1, d: 1 })).to.deep.equal([
      "job c has no recorded duration",
      "job d has a recorded duration but does not exist",
    ]);
  });
});
