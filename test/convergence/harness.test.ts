import { expect } from "chai";
import { diffLines } from "./compare.ts";
import type { Model } from "./model.ts";
import { generateSteps } from "./steps.ts";

const MODEL: Model = {
  name: "example",
  settings: { feature: ["on"], port: [1, 2] },
  resources: { task: [undefined, "a", "b"] },
  disabled: { feature: "off" },
  invalidFiles: [{ path: "/task", text: "{" }],
  invalidSettings: [{ port: 0 }],
  documents: () => ({}),
  interference: () => ["true"],
  state: async () => [],
  traffic: async () => [],
  required: () => [],
};

describe("the convergence harness", () => {
  it("puts every step kind in a single round, for any seed", () => {
    const live = ["add", "change", "remove", "reload", "interfere", "invalid file"];
    const restarts = ["SIGTERM", "SIGKILL", "disable", "enable", "invalid settings"];
    for (let seed = 0; seed < 200; seed++) {
      const kinds = new Set(generateSteps(MODEL, seed, 1).map(({ kind }) => kind));
      expect([...kinds], `seed ${seed}`).to.have.members([...live, ...restarts]);
    }
  });

  it("derives the steps from the seed", () => {
    expect(generateSteps(MODEL, 1, 2)).to.deep.equal(generateSteps(MODEL, 1, 2));
    expect(generateSteps(MODEL, 1, 2)).to.not.deep.equal(generateSteps(MODEL, 2, 2));
  });

  it("reports missing and duplicate lines and ignores their order", () => {
    expect(diffLines(["a", "b", "c"], ["b", "a", "a"])).to.deep.equal(["- c", "+ a"]);
  });
});
