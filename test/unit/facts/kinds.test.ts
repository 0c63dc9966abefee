import { readdirSync } from "node:fs";
import { expect } from "chai";
import { FACT_KINDS, KINDS } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";

describe("the table of fact kinds", () => {
  it("has exactly one kind for each file in facts/kinds", () => {
    const files = readdirSync(new URL("../../../facts/kinds", import.meta.url));
    expect(FACT_KINDS.map((kind) => `${kind}.ts`)).to.have.members(files);
  });

  it("lists the released kinds first, in their released order", () => {
    expect(FACT_KINDS.slice(0, 6).join(" ")).to.equal("node assignment status workload vip certificate");
  });

  it("gives each kind its own field in snapshots", () => {
    const fields = ["generation", "inventory", "drains", ...KINDS.map(({ table }) => table)];
    expect(Object.keys(new FactView().snapshot())).to.have.members(fields);
  });
});
