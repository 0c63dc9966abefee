import { expect } from "chai";
import { formatByteRate, formatBytes, formatRate, formatSampledBytes } from "../../../../diagnosis/traffic/format.ts";
import { zeroCounts } from "../../../../diagnosis/traffic/pairs.ts";

describe("traffic formats", () => {
  it("rounds bytes to three digits", () => {
    const texts = [0, 0.2, 999, 999.9, 1_254_000, 999_900_000].map(formatBytes);
    expect(texts).to.deep.equal(["0 B", "1 B", "999 B", "1 kB", "1.25 MB", "1 GB"]);
  });

  it("omits bytes and rates that come from few samples", () => {
    expect([354_000, 6_000_000].map(formatSampledBytes)).to.deep.equal([undefined, "6 MB"]);
    const rates = [354_000, 6_000_000].map((sentBytes) => formatByteRate({ ...zeroCounts(), sentBytes }, 60));
    expect(rates).to.deep.equal([undefined, "100 kB/s"]);
  });

  it("never shows a low rate as zero", () => {
    expect([formatRate(0, 0), formatRate(1, 3600), formatRate(150, 60)]).to.deep.equal(["0/s", "0.017/min", "2.5/s"]);
  });
});
