import { expect } from "chai";
import { TrafficFeed } from "../../../../diagnosis/traffic/counters-feed.ts";
import { type EdgeTraffic, NO_COUNTS, type TrafficReading } from "../../../../diagnosis/traffic/edge.ts";

const ENDS = { protocol: "tcp", client: "9.0.1.2", destination: "11.0.0.1", port: 80, backend: "9.0.2.2" } as const;

function reading(seconds: number, counts: Partial<EdgeTraffic>, overflow = 0): TrafficReading {
  return { at: 1000 * seconds, intervalMs: 10_000, edges: [{ ...ENDS, ...NO_COUNTS, ...counts }], overflow };
}

describe("the traffic feed", () => {
  let errors: unknown[];
  let feed: TrafficFeed;
  beforeEach(() => {
    errors = [];
    feed = new TrafficFeed((error) => errors.push(error));
  });

  it("lists an edge as failing from its third unaccepted attempt until one is accepted", async () => {
    await feed.publish(reading(10, { attempts: 2, resets: 1 }));
    expect(feed.failures.listEdges()).to.deep.equal([]);
    await feed.publish(reading(20, { attempts: 1 }));
    expect(feed.failures.listEdges()).to.deep.equal([{ ...ENDS, attempts: 3, resets: 1, since: 0 }]);
    await feed.publish(reading(30, { attempts: 9, accepted: 1 }));
    expect(feed.failures.listEdges()).to.deep.equal([]);
  });

  it("forgets a failing edge a minute after its last attempt", async () => {
    await feed.publish(reading(10, { attempts: 3 }));
    await feed.publish(reading(80, { sentBytes: 60 }));
    expect(feed.failures.listEdges()).to.deep.equal([]);
  });

  it("draws no conclusion from unanswered UDP or from a full set", async () => {
    await feed.publish(reading(10, { protocol: "udp", attempts: 9 }));
    await feed.publish(reading(20, { attempts: 9 }, 1));
    expect(feed.report()).to.deep.include({ failingEdges: 0, totals: { ...NO_COUNTS, attempts: 18, overflow: 1 } });
  });

  it("adds bytes that bypassed the counters to exactly one reading", async () => {
    feed.addCounts(ENDS, { sentBytes: 1, receivedBytes: 1 });
    feed.setStatus({ state: "on" });
    feed.addCounts(ENDS, { sentBytes: 100, receivedBytes: 20 });
    feed.addCounts(ENDS, { sentBytes: 1000, receivedBytes: 0 });
    await feed.publish(reading(10, { sentBytes: 64 }));
    expect(feed.report()).to.include({ activeEdges: 1 });
    await feed.publish(reading(20, {}));
    expect(feed.report().totals).to.include({ sentBytes: 1164, receivedBytes: 20 });
  });

  it("reports a path that has failed in two readings, with the sum of its backends, until it succeeds or ends", async () => {
    await feed.publish(reading(10, { attempts: 9, resets: 9 }));
    expect(feed.failures.listPaths(10_000)).to.deep.equal([]);
    await feed.publish(reading(20, { attempts: 1, backend: "9.0.3.2" }));
    const { backend, ...path } = ENDS;
    expect(feed.failures.listPaths(20_000)).to.deep.equal([
      { ...path, since: 0, backends: [backend, "9.0.3.2"], attempts: 10, resets: 9 },
    ]);
    expect(feed.failures.listPaths(50_000)).to.deep.equal([]);
    await feed.publish(reading(30, { attempts: 1, accepted: 1 }));
    expect(feed.failures.listPaths(30_000)).to.deep.equal([]);
  });

  describe("with a policy that refuses one backend", () => {
    const refusal = { policies: ["db"], explanation: "no ingress rule of policy db matches" };
    const judge = (now: number, refused?: string) => {
      for (const suspect of feed.failures.listSuspects(now))
        suspect.setRefusal(suspect.backend === refused ? refusal : undefined);
      return feed.failures.listPaths(now).map((path) => [path.backends, path.refusal?.policies]);
    };

    it("reports the failure of another backend separately", async () => {
      for (const seconds of [10, 20])
        for (const backend of [ENDS.backend, "9.0.3.2"]) await feed.publish(reading(seconds, { attempts: 3, backend }));
      expect(judge(20_000, ENDS.backend)).to.deep.equal([
        [[ENDS.backend], ["db"]],
        [["9.0.3.2"], undefined],
      ]);
    });

    it("forgets the refusals once the policy allows the backend, and reports later failures", async () => {
      const seen = [];
      for (const seconds of [10, 20, 30, 40]) {
        await feed.publish(reading(seconds, { attempts: 3 }));
        seen.push(judge(1000 * seconds, seconds === 10 ? ENDS.backend : undefined));
      }
      expect(seen).to.deep.equal([[], [], [], [[[ENDS.backend], undefined]]]);
    });
  });

  it("reports unanswered DNS queries, but no other UDP", async () => {
    for (const seconds of [10, 20])
      for (const port of [53, 8125]) await feed.publish(reading(seconds, { protocol: "udp", port, attempts: 2 }));
    expect(feed.failures.listPaths(20_000).map(({ port, attempts }) => [port, attempts])).to.deep.equal([[53, 4]]);
  });

  it("ignores two brief losses, such as those of two firewall reloads", () => {
    const dropped = { protocol: "tcp", client: ENDS.client, destination: ENDS.backend, port: 80 } as const;
    for (const now of [0, 18_000]) feed.failures.addDrops([dropped, dropped], now);
    expect(feed.failures.listPaths(18_000)).to.deep.equal([]);
  });

  it("reports lasting drops, although the counters show replies, unless the counters report the path", async () => {
    const dropped = { protocol: "tcp", client: ENDS.client, destination: ENDS.backend, port: 80 } as const;
    const listAttempts = (now: number) => feed.failures.listPaths(now).map(({ attempts }) => attempts);
    for (const now of [0, 6000]) feed.failures.addDrops([dropped], now);
    expect(listAttempts(6000)).to.deep.equal([]);
    feed.failures.addDrops([dropped], 12_000);
    await feed.publish(reading(12, { attempts: 2, accepted: 2 }));
    expect(listAttempts(12_000)).to.deep.equal([0]);
    for (const seconds of [20, 30]) await feed.publish(reading(seconds, { attempts: 2 }));
    expect(listAttempts(30_000)).to.deep.equal([4]);
  });

  it("keeps a repeated failure during a port scan, and admits a new one after it", async () => {
    const scan = Array.from({ length: 3000 }, (_, index) => ({
      ...ENDS,
      ...NO_COUNTS,
      port: 1000 + index,
      attempts: 1,
    }));
    for (const seconds of [10, 20]) await feed.publish(reading(seconds, { attempts: 3 }));
    await feed.publish({ ...reading(21, {}), edges: scan });
    for (const seconds of [22, 32]) await feed.publish(reading(seconds, { attempts: 2, port: 81 }));
    expect(feed.failures.listPaths(32_000).map(({ port }) => port)).to.deep.equal([80, 81]);
  });

  it("hides excluded edges, and keeps delivering if the listener fails", async () => {
    const seen: number[] = [];
    feed.listen(({ edges }) => {
      seen.push(edges.length);
      return Promise.reject("broken");
    });
    feed.probeAddresses.add(ENDS.client);
    await feed.publish(reading(10, { attempts: 9 }));
    expect(feed.report()).to.deep.include({ failingEdges: 0, totals: { ...NO_COUNTS, overflow: 0 } });
    feed.probeAddresses.clear();
    await feed.publish(reading(20, { attempts: 1 }));
    expect([seen, errors]).to.deep.equal([
      [0, 1],
      ["broken", "broken"],
    ]);
  });
});
