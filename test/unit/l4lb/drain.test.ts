import { expect } from "chai";
import { Drains } from "../../../l4lb/drain.ts";

describe("Drains", () => {
  it("reports a timeout exactly once", () => {
    const drains = new Drains(1000);
    drains.update("a", "killing", 500, 500);
    expect(drains.expire(1499)).to.deep.equal([]);
    expect(drains.of("a")?.isOver).to.equal(false);
    expect(drains.expire(1500)).to.deep.equal(["a"]);
    expect(drains.of("a")).to.deep.equal({ cause: "killing", since: 500, isOver: true });
    expect(drains.expire(1501)).to.deep.equal([]);
  });

  it("keeps the start time when the cause changes", () => {
    const drains = new Drains(1000);
    drains.update("a", "unhealthy", 500, 500);
    drains.update("a", "killing", 1400, 1400);
    expect(drains.of("a")).to.deep.equal({ cause: "killing", since: 500, isOver: false });
  });

  it("restarts the timeout after a drain was canceled", () => {
    const drains = new Drains(1000);
    drains.update("a", "unhealthy", 500, 500);
    drains.update("a", undefined, 600, 600);
    expect([drains.of("a"), drains.size]).to.deep.equal([undefined, 0]);
    drains.update("a", "unhealthy", 700, 700);
    expect(drains.of("a")?.since).to.equal(700);
  });

  it("caps future start times and expires old drains immediately", () => {
    const drains = new Drains(1000);
    drains.update("ahead", "drained", 9000, 500);
    drains.update("old", "drained", 10, 5000);
    expect([drains.of("ahead")?.since, drains.of("old")?.isOver]).to.deep.equal([500, true]);
  });
});
