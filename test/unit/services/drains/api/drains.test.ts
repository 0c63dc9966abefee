import { expect } from "chai";
import { NetError } from "../../../../../lib/error.ts";
import { changeDrain, listDrainEntries } from "../../../../../services/drains/api/drains.ts";
import { sampleState } from "../../../../support/agent/api-state.ts";
import { drainChange, nodeFact, sampleTask, taskFact } from "../../../../support/cluster/facts.ts";

async function refusal(work: Promise<unknown>): Promise<string> {
  const error = await work.then(
    () => undefined,
    (cause: unknown) => cause,
  );
  if (!(error instanceof NetError)) throw new Error("it was not refused");
  return `${error.code}: ${error.message}`;
}

describe("drain routes", () => {
  it("create and cancel a drain", async () => {
    const { state, learn } = sampleState();
    learn(taskFact("m1", sampleTask()));
    const since = "2027-01-15T08:00:00.000Z";
    const one = {
      target: "task",
      id: "F-0000/app.1",
      since,
      owner: "m1",
      service: "app.marathon",
      instance: "app.1@m1.example",
    };
    expect(await changeDrain(state, { target: "task", id: "F-0000/app.1", drain: true, force: true })).to.deep.equal({
      ...one,
      drains: [one],
      receipt: { storedOn: ["m1"], nodes: 1, hasMajority: true },
    });
    expect(await changeDrain(state, { target: "node", id: "m1", drain: true })).to.include({
      target: "node",
      id: "m1",
    });
    expect(listDrainEntries(state).map(({ id }) => id)).to.deep.equal(["m1", "F-0000/app.1"]);
    await changeDrain(state, { target: "node", id: "m1", drain: false });
    expect(listDrainEntries(state)).to.deep.equal([one]);
  });

  it("reject unknown targets and drains owned by another node", async () => {
    const { state, learn } = sampleState();
    learn(nodeFact("n2"), drainChange("n2", "node", "m1"));
    expect(await refusal(changeDrain(state, { target: "node", id: "n9", drain: true }))).to.match(
      /^not-found: .*no such node/,
    );
    expect(await refusal(changeDrain(state, { target: "node", id: "n2", drain: false }))).to.match(
      /^not-found: .*not drained/,
    );
    expect(await refusal(changeDrain(state, { target: "node", id: "m1", drain: false }))).to.match(
      /^conflict: .*cancel the drain on n2.example/,
    );
    expect(await refusal(changeDrain(state, { target: "rack", id: "1", drain: true }))).to.match(/^invalid: /);
    for (const selection of [{}, { ids: [] }, { id: "n2", ids: ["m1"] }])
      expect(await refusal(changeDrain(state, { target: "node", ...selection, drain: true }))).to.match(/^invalid: /);
    expect(await refusal(changeDrain(state, []))).to.match(/^invalid: /);
  });
});
