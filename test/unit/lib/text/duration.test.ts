import { expect } from "chai";
import { integer } from "../../../../agent/config/kinds.ts";
import { formatDuration, tryParseDuration } from "../../../../lib/text/duration.ts";

describe("durations", () => {
  it("have units, and can have several terms", () => {
    const texts = ["500ms", "30s", "10m", "1h30m", "2d", "0s"];
    const values = [500, 30_000, 600_000, 5_400_000, 172_800_000, 0];
    expect(texts.map(tryParseDuration)).to.deep.equal(values);
    expect(values.map(formatDuration)).to.deep.equal(texts.with(3, "90m"));
  });

  it("reject everything else", () => {
    for (const text of ["", "30", "1.5h", "-1s", "1 s", "1w", "s", "1h30", "1234567890s", "11ss"])
      expect(tryParseDuration(text), text).to.equal(undefined);
  });

  it("are accepted by the settings in milliseconds, within their range", () => {
    const { accept } = integer(1000, "ms", 1000, 60_000, "");
    expect(["30s", "30000", "2m"].map(accept)).to.deep.equal([30_000, 30_000, undefined]);
    expect(integer(1, "bytes", 1, 60_000, "").accept("30s")).to.equal(undefined);
  });
});
