import { expect } from "chai";
import { nearest } from "../../../lib/nearest.ts";

describe("nearest", () => {
  const words = ["run_dir", "data_dir", "node", "nodes_file"];

  it("suggests a word with a changed, added, omitted or swapped letter", () => {
    expect(nearest("run_dri", words)).to.equal("run_dir");
    expect(nearest("rundir", words)).to.equal("run_dir");
    expect(nearest("Data_Dirr", words)).to.equal("data_dir");
  });

  it("returns undefined if no candidate is close", () => {
    expect(nearest("colour", words)).to.equal(undefined);
    expect(nearest("", words)).to.equal(undefined);
    expect(nearest("x", words)).to.equal(undefined);
  });
});
