import { expect } from "chai";
import * as fc from "fast-check";
import { TokenBucket } from "../../../../agent/http/bucket.ts";

describe("the token bucket", () => {
  it("allows a burst, reports the wait time, and then allows another request", () => {
    const bucket = new TokenBucket(3, 10, 0);
    expect([0, 0, 0, 0].map(() => bucket.take(0))).to.deep.equal([0, 0, 0, 100]);
    expect(bucket.take(50)).to.equal(50);
    expect(bucket.take(100)).to.equal(0);
    expect(bucket.take(100)).to.equal(100);
  });

  it("never exceeds the burst size plus the sustained rate", async () => {
    const gaps = fc.array(fc.integer({ min: 0, max: 500 }), { maxLength: 200 });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 50 }), gaps, (burst, perSecond, times) => {
        const bucket = new TokenBucket(burst, perSecond, 0);
        let now = 0;
        let passed = 0;
        for (const gap of times) {
          now += gap;
          if (bucket.take(now) === 0) passed += 1;
          expect(passed).to.be.at.most(burst + (now * perSecond) / 1000 + 1e-6);
        }
      }),
    );
  });
});
