import { expect } from "chai";
import { DEFAULT_SETTINGS } from "../../../gossip/settings.ts";
import { Suspicion } from "../../../gossip/suspicion.ts";

const { suspicionMaxMs: max, suspicionMinMs: min } = DEFAULT_SETTINGS;

describe("a suspicion", () => {
  it("expires sooner with each confirmation and ignores duplicates", () => {
    const suspicion = new Suspicion(1000, "a", 50, DEFAULT_SETTINGS);
    const deadlines = [suspicion.deadline()];
    expect(suspicion.confirm("a")).to.equal(false);
    for (const by of ["b", "c", "d"]) {
      expect(suspicion.confirm(by)).to.equal(true);
      expect(suspicion.confirm(by)).to.equal(false);
      deadlines.push(suspicion.deadline());
    }
    expect(suspicion.confirm("e")).to.equal(false);
    expect(deadlines).to.deep.equal(deadlines.toSorted((a, b) => b - a));
    expect(deadlines[0]).to.equal(1000 + max);
    expect(deadlines.at(-1)).to.equal(1000 + min);
  });

  it("uses the midpoint timeout if no peer can confirm, and is extended after a stall", () => {
    const suspicion = new Suspicion(0, "a", 0, DEFAULT_SETTINGS);
    expect(suspicion.deadline()).to.equal((max + min) / 2);
    suspicion.postpone(700);
    expect(suspicion.deadline()).to.equal((max + min) / 2 + 700);
  });
});
