import { expect } from "chai";
import * as fc from "fast-check";
import { TrafficHistory } from "../../../../diagnosis/traffic/history.ts";
import { MINUTE_MS } from "../../../../diagnosis/traffic/report.ts";
import { finish, samplePair } from "../../../support/diagnosis/traffic-pairs.ts";
import { SEED } from "../../../support/seed.ts";

const at = (minute: number): number => (30_000_000 + minute) * MINUTE_MS;
const HOUR = { minutes: 60, limit: 100 };
const record = (history: TrafficHistory, minute: number, client: string, successes: number): void =>
  finish(history.record(at(minute), [samplePair(client, "db.app", { successes })]));

describe("the traffic history", () => {
  it("adds up the requested minutes, and forgets a pair after an hour", () => {
    const history = new TrafficHistory();
    for (const [minute, count] of [
      [0, 1],
      [4, 10],
      [5, 100],
    ] as const)
      record(history, minute, "web.app", count);
    const { pairs, minutes } = history.read(at(5), { minutes: 1, limit: 1 });
    expect(pairs.map(({ successes }) => successes)).to.deep.equal([110]);
    expect(minutes.slice(-6).map(({ successes }) => successes)).to.deep.equal([1, 0, 0, 0, 10, 100]);
    expect(history.read(at(65), HOUR).pairs[0]?.successes).to.equal(100);
    expect([history.read(at(66), HOUR).pairs, history.size]).to.deep.equal([[], 0]);
  });

  it("names a policy only in the minutes in which it refused the pair", () => {
    const history = new TrafficHistory();
    finish(history.record(at(0), [{ ...samplePair("web.app", "db.app", { denied: 1 }), policies: ["db"] }]));
    finish(history.record(at(10), [samplePair("web.app", "db.app", { failures: 1 })]));
    const read = (minutes: number) => history.read(at(10), { ...HOUR, minutes }).pairs.map(({ policies }) => policies);
    expect([read(10), read(9)]).to.deep.equal([[["db"]], [undefined]]);
  });

  it("keeps its minutes if the clock is set back", () => {
    const history = new TrafficHistory();
    for (const minute of [0, -500, -499]) record(history, minute, "web.app", 1);
    expect(
      history
        .read(at(-499), HOUR)
        .minutes.slice(-2)
        .map(({ successes }) => successes),
    ).to.deep.equal([2, 1]);
  });

  it("replaces a past pair with a current one, and reports the difference as other traffic", () => {
    const history = new TrafficHistory(1);
    record(history, 0, "old", 1000);
    record(history, 0, "rare", 1);
    record(history, 10, "new", 5);
    const { pairs, other, hasOverflowed } = history.read(at(10), HOUR);
    expect([pairs.map(({ client }) => client.name), other.successes, hasOverflowed]).to.deep.equal([
      ["new"],
      1001,
      true,
    ]);
    expect(history.read(at(10), { ...HOUR, service: "new" }).other.successes).to.equal(0);
  });

  it("filters by service, direction and virtual IP, and lists problems first", () => {
    const history = new TrafficHistory();
    const incoming = samplePair("shop.app", "web.app", { successes: 500, vip: "web.app:80" });
    finish(history.record(at(0), [incoming, samplePair("web.app", "web2.app", { failures: 1 })]));
    const list = (filter: object) => history.read(at(0), { ...HOUR, ...filter }).pairs.map(({ client }) => client.name);
    expect(list({ service: "web" })).to.deep.equal(["web.app", "shop.app"]);
    expect(list({ service: "web", direction: "in" })).to.deep.equal(["shop.app"]);
    expect(list({ service: "web.app", direction: "out" })).to.deep.equal(["web.app"]);
    expect([list({ vip: "web.app" }), list({ vip: "web.app:8" })]).to.deep.equal([["shop.app"], []]);
  });

  it("never exceeds its size or loses a count", async () => {
    const steps = fc.array(fc.tuple(fc.nat(1), fc.nat(9), fc.integer({ min: 1, max: 1000 })), { maxLength: 60 });
    const property = fc.property(steps, (entries) => {
      const history = new TrafficHistory(3);
      let [minute, total] = [0, 0];
      for (const [elapsed, client, count] of entries) {
        minute += elapsed;
        total += count;
        record(history, minute, `c${client}`, count);
      }
      const { pairs, other, minutes } = history.read(at(minute), { minutes: 60, limit: 2 });
      const sums = [[...pairs, other], minutes].map((all) => all.reduce((sum, { successes }) => sum + successes, 0));
      expect([history.size <= 3, sums]).to.deep.equal([true, [total, total]]);
    });
    await fc.assert(property, { seed: SEED, numRuns: 30 });
  });
});
