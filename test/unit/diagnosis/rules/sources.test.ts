import { expect } from "chai";
import type { Observations } from "../../../../diagnosis/observations.ts";
import { SOURCE_RULES } from "../../../../diagnosis/rules/sources.ts";

const find = (observations: Observations) => SOURCE_RULES.flatMap((rule) => [...rule.find(observations)]);

describe("the findings about task sources", () => {
  it("name each invalid task file once, as a problem of the node", () => {
    const taskProblems = ["a.yaml is invalid", "b.yaml is invalid"];
    const found = find({ sources: [{ name: "file", problem: "b.yaml is invalid", taskProblems }] });
    expect(found.map(({ cause, area }) => [cause, area])).to.deep.equal(taskProblems.map((each) => [each, undefined]));
  });

  it("report an invalid label as a problem of the application", () => {
    const found = find({ sources: [{ name: "docker", problem: "wrong label", taskProblems: ["wrong label"] }] });
    expect(found.map(({ cause, area }) => [cause, area])).to.deep.equal([["wrong label", "application"]]);
  });
});
