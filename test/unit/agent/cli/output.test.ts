import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import { formatAge, formatCount, table } from "../../../../agent/cli/output.ts";

describe("output", () => {
  it("pads columns, right-aligns numbers and trims trailing spaces", () => {
    expect(
      renderPlain(
        table(
          ["NAME", "SIZE", "NOTE"],
          [
            ["a", "10", ""],
            ["longer", "5", "x"],
          ],
          { right: ["SIZE"] },
        ),
      ),
    ).to.deep.equal(["NAME    SIZE  NOTE", "a         10", "longer     5  x"]);
  });

  it("counts in singular and plural", () => {
    expect([formatCount(1, "peer"), formatCount(0, "peer"), formatCount(2, "process")]).to.deep.equal([
      "1 peer",
      "0 peers",
      "2 processes",
    ]);
  });

  it("formats ages in a suitable unit", () => {
    expect([0, 119_000, 120_000, 7_199_000, 7_200_000, 172_800_000].map(formatAge)).to.deep.equal([
      "0 s",
      "119 s",
      "2 min",
      "120 min",
      "2 h",
      "2 d",
    ]);
  });
});
