import { expect } from "chai";
import { formatBytes, formatRate } from "../../../../diagnosis/traffic/format.ts";

describe("traffic formats", () => {
  it("rounds bytes to three digits", () => {
    const texts = [0, 0.2, 999, 999.9, 1_254_000, 999_900_000].map(formatBytes);
    expect(texts).to.deep.equal(["0 B", "1 B", "999 B", "1 kB", "1.25 MB", "1 GB"]);
  });

  it("never shows a low rate as zero", () => {
    expect([formatRate(0, 0), formatRate(1, 3600), formatRate(150, 60)]).to.deep.equal(["0/s", "0.017/min", "2.5/s"]);
  });
});
