import { expect } from "chai";
import { openLinux } from "../../kernel/linux.ts";
import { readTimedSet } from "../../kernel/nft/timed-set.ts";
import { needsRoot } from "../support/needs-root.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

const TABLE = "timed_set_test";
const SIZE = 16_384;
const HOUR_MS = 3_600_000;

describe("reading a set with timeouts", () => {
  before(needsRoot);

  it("returns undefined for a missing table", async () => {
    expect(await readTimedSet("inet", TABLE, "seen")).to.equal(undefined);
  });

  it("returns the counters and expiry times of a large set, and lets timers run meanwhile", async () => {
    const kernel = openLinux();
    const elements = Array.from({ length: SIZE }, (_, n) => `${n} counter packets ${n} bytes 0`);
    kernel.nftables.run([
      `add table inet ${TABLE}`,
      `add set inet ${TABLE} seen { type inet_service; size ${SIZE}; timeout 1h; counter; }`,
      `add element inet ${TABLE} seen { ${elements.join(", ")} }`,
    ]);
    try {
      let hasYielded = false;
      setImmediate(() => {
        hasYielded = true;
      });
      const found = (await readTimedSet("inet", TABLE, "seen")) ?? [];
      expect([found.length, hasYielded]).to.deep.equal([SIZE, true]);
      expect(found.filter(({ key, packets }) => Number.parseInt(key, 16) !== packets)).to.deep.equal([]);
      expect(found[0]?.expiresMs).to.be.within(HOUR_MS - TEST_LIMIT_MS, HOUR_MS);
    } finally {
      kernel.nftables.run([`delete table inet ${TABLE}`]);
      kernel.close();
    }
  });
});
