import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import { Path } from "../../../../services/reachability/path.ts";
import type { ProbePayload } from "../../../../services/reachability/payload.ts";
import { RULES } from "../../../support/agent/features.ts";
import { HEALTHY_NODE, SEEN_AT } from "../../../support/diagnosis/examples/all.ts";

const BYTES = 64;

/** Sends probes, of which a dot gets a reply and an `x` is lost. Returns the kinds of the findings afterward. */
function findAfter(pattern: string): string[] {
  const path = new Path(1440);
  let now = 0;
  for (const outcome of pattern) {
    const sequence = path.sent(now, BYTES);
    if (outcome === ".") path.returned({ sequence, bytes: BYTES } as ProbePayload, 80);
    now += 1000;
    path.expire(now);
  }
  const paths = [{ node: "n2", name: "n2", ...path.report(now) }];
  return diagnose({ ...HEALTHY_NODE, paths }, () => SEEN_AT, RULES).map(({ kind }) => kind);
}

/** Returns `count` losses, each of which ends `period` probes. */
const loseEvery = (period: number, count: number): string => `${".".repeat(period - 1)}x`.repeat(count);

describe("packet loss", () => {
  it("is no finding at 2%, even if some losses are close together", () => {
    expect(findAfter(loseEvery(50, 20) + loseEvery(6, 6))).to.deep.equal([]);
  });

  it("is no finding at 2% after an outage", () => {
    expect(findAfter(`${loseEvery(50, 2)}.${"x".repeat(50)}${loseEvery(15, 2)}`)).to.deep.equal([]);
  });

  for (const [period, count] of [
    [3, 10],
    [10, 15],
    [20, 45],
  ] as const) {
    it(`is a finding after ${count} losses of one in ${period} probes, until 40 probes in a row succeed`, () => {
      expect(findAfter(loseEvery(period, count))).to.deep.equal(["tunnel-lossy"]);
      expect(findAfter(loseEvery(period, count) + ".".repeat(40))).to.deep.equal([]);
    });
  }
});
