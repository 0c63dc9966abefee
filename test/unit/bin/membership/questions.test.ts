import { expect } from "chai";
import { askForSetup } from "../../../../bin/membership/questions.ts";

describe("the questions of init", () => {
  for (const [typed, expected, problem] of [
    [["", ""], { preset: "docker", encrypt: true }],
    [[" Mesos", "n"], { preset: "mesos" }],
    [["no", "swarm", "nom", "maybe", "y"], { preset: "nomad", encrypt: true }],
    [["none", "no"], {}],
    [[undefined], {}],
    [["docker", undefined], { preset: "docker" }],
    [[""], { preset: "docker" }, "the kernel has no WireGuard"],
  ] as const)
    it(`reads the answers ${JSON.stringify(typed)}`, async () => {
      const remaining: (string | undefined)[] = [...typed];
      const notes: string[] = [];
      const answers = await askForSetup(
        (text) => notes.push(text),
        async () => remaining.shift(),
        problem,
      );
      expect([answers, remaining]).to.deep.equal([expected, []]);
      expect(notes.join()).to.include(problem ?? "private address ranges");
    });
});
