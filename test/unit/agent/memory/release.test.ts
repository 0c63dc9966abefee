import { expect } from "chai";
import { releaseAfterLoads } from "../../../../agent/memory/release.ts";
import { FactView } from "../../../../facts/view.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the release of memory without a load", () => {
  it("happens after start-up and then every ten minutes, unless the agent has stopped", async () => {
    const clock = fakeClock();
    const released: string[] = [];
    releaseAfterLoads(new FactView(), clock, () => released.push("running"));
    releaseAfterLoads(new FactView(), clock, () => released.push("stopped"))();
    await clock.advance(29_000);
    expect(released).to.deep.equal([]);
    await clock.advance(600_000);
    expect(released).to.deep.equal(["running"]);
    await clock.advance(601_000);
    expect(released).to.deep.equal(["running", "running", "running"]);
  });
});
