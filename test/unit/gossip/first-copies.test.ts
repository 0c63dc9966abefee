import { expect } from "chai";
import { FirstCopies } from "../../../gossip/first-copies.ts";

function start() {
  const held = new Map<string, readonly [generation: number, version: number]>();
  const copies = new FirstCopies(({ owner, generation, version }) => {
    const [heldGeneration, heldVersion] = held.get(owner) ?? [0, 0];
    return heldGeneration === generation ? heldVersion < version : heldGeneration < generation;
  });
  return {
    hear: (owner: string) => copies.expect({ owner, generation: 1, version: 100, base: 0 }),
    receive(owner: string, to: number, generation = 1): boolean {
      held.set(owner, [generation, to]);
      copies.onDelta({ owner, generation, from: 0, to, latest: 200, floor: 0, entries: [] });
      return copies.isLoading;
    },
    round(): boolean {
      copies.housekeeping();
      return copies.isLoading;
    },
  };
}

describe("the first copies of the logs", () => {
  it("load for as long as they progress, up to the first position heard", () => {
    const { hear, receive, round } = start();
    hear("a");
    for (let version = 1; version < 100; version++) expect(receive("a", version) && round()).to.equal(true);
    expect(receive("a", 100)).to.equal(false);
  });

  it("stop loading after three rounds in which a transfer only starts over", () => {
    const { hear, receive, round } = start();
    hear("a");
    expect([50, 10, 50].map((version) => receive("a", version) && round())).to.deep.equal([true, true, false]);
  });

  it("do not include the owners that appear later", () => {
    const { hear, round } = start();
    const results = ["a", "b", "c", "d", "e"].map((owner) => {
      hear(owner);
      return round();
    });
    expect(results).to.deep.equal([true, true, true, true, false]);
  });

  it("include the new log of an owner that restarts", () => {
    const { hear, receive } = start();
    hear("a");
    expect([receive("a", 150, 2), receive("a", 200, 2)]).to.deep.equal([true, false]);
  });
});
