import { expect } from "chai";
import { releaseAfterLoads } from "../../../../agent/memory/release.ts";
import { FactView } from "../../../../facts/view.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the release of start-up memory", () => {
  it("happens once, unless the agent has stopped", async () => {
    const clock = fakeClock();
    const released: string[] = [];
    releaseAfterLoads(new FactView(), clock, () => released.push("running"));
    releaseAfterLoads(new FactView(), clock, () => released.push("stopped"))();
    await clock.advance(29_000);
    expect(released).to.deep.equal([]);
    await clock.advance(3_600_000);
    expect(released).to.deep.equal(["running"]);
  });
});
