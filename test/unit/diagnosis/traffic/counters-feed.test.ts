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
    expect(feed.failingEdges()).to.deep.equal([]);
    await feed.publish(reading(20, { attempts: 1 }));
    expect(feed.failingEdges()).to.deep.equal([{ ...ENDS, attempts: 3, resets: 1, since: 0 }]);
    await feed.publish(reading(30, { attempts: 9, accepted: 1 }));
    expect(feed.failingEdges()).to.deep.equal([]);
  });

  it("forgets a failing edge a minute after its last attempt", async () => {
    await feed.publish(reading(10, { attempts: 3 }));
    await feed.publish(reading(80, { sentBytes: 60 }));
    expect(feed.failingEdges()).to.deep.equal([]);
  });

  it("draws no conclusion from unanswered UDP or from a full set", async () => {
    await feed.publish(reading(10, { protocol: "udp", attempts: 9 }));
    await feed.publish(reading(20, { attempts: 9 }, 1));
    expect(feed.report()).to.deep.include({ failingEdges: 0, totals: { ...NO_COUNTS, attempts: 18, overflow: 1 } });
  });

  it("adds bytes that bypassed the counters to exactly one reading", async () => {
    feed.addBytes(ENDS, 1, 1);
    feed.setStatus({ state: "on" });
    feed.addBytes(ENDS, 100, 20);
    await feed.sample(reading(5, { sentBytes: 64 }));
    feed.addBytes(ENDS, 1000, 0);
    await feed.publish(reading(10, {}));
    expect(feed.report()).to.include({ activeEdges: 1 });
    await feed.publish(reading(20, {}));
    expect(feed.report().totals).to.include({ sentBytes: 1164, receivedBytes: 20 });
  });

  it("passes early readings to samplers at once, and to listeners as part of the next reading", async () => {
    const [samples, readings]: [unknown[], TrafficReading[]] = [[], []];
    feed.subscribeSamples(([edge]) => void samples.push(edge?.attempts));
    feed.subscribe((each) => void readings.push(each));
    await feed.sample({ ...reading(4, { attempts: 2 }), intervalMs: 4000 });
    await feed.publish({ ...reading(10, { attempts: 3, accepted: 1 }), intervalMs: 6000 });
    await feed.publish(reading(20, { attempts: 1 }));
    expect(samples).to.deep.equal([2, 3, 1]);
    expect(readings).to.deep.equal([reading(10, { attempts: 5, accepted: 1 }), reading(20, { attempts: 1 })]);
  });

  it("hides excluded edges, and serves the other listeners if one fails", async () => {
    const seen: number[] = [];
    feed.subscribe(() => Promise.reject("broken"));
    feed.subscribe(({ edges }) => void seen.push(edges.length));
    const cancel = feed.exclude(({ client }) => client === ENDS.client);
    await feed.publish(reading(10, { attempts: 9 }));
    expect(feed.report()).to.deep.include({ failingEdges: 0, totals: { ...NO_COUNTS, overflow: 0 } });
    cancel();
    await feed.publish(reading(20, { attempts: 1 }));
    expect([seen, errors]).to.deep.equal([
      [0, 1],
      ["broken", "broken"],
    ]);
  });
});
