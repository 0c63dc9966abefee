import { expect } from "chai";
import { ConnectionLimiter } from "../../../../lib/listeners/limiter.ts";
import { LISTENER_LIMITS } from "../../../../lib/listeners/limits.ts";
import { ListenerStats } from "../../../../lib/listeners/stats.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const { total, perClient, handshakeMs, idleMs } = LISTENER_LIMITS.gossip;

function setUp() {
  const clock = fakeClock();
  const stats = new ListenerStats("gossip");
  const limiter = new ConnectionLimiter("gossip", clock, stats);
  const closed: string[] = [];
  let sequence = 0;
  const connect = (client: string, count = 1) =>
    Array.from({ length: count }, () => {
      const name = `${client}#${sequence++}`;
      return limiter.admit(client, () => closed.push(name));
    });
  return { clock, limiter, closed, connect, report: () => stats.report(clock.monotonic()) };
}

describe("the connection limiter", () => {
  it("enforces the handshake deadline and the idle timeout, except during work", async () => {
    const { clock, closed, connect, report } = setUp();
    const [, established, busy] = connect("a", 3);
    const work = Promise.withResolvers<void>();
    established?.touch();
    void busy?.hold(work.promise);
    await clock.advance(handshakeMs);
    expect(closed).to.deep.equal(["a#0"]);
    await clock.advance(10 * idleMs);
    expect(closed).to.deep.equal(["a#0", "a#1"]);
    work.resolve();
    await clock.advance(idleMs);
    expect([closed.length, report().open, report().dropped.handshake_timeout]).to.deep.equal([3, 0, 1]);
  });

  it("evicts the oldest idle connection of a client that exceeds its quota", () => {
    const { closed, connect } = setUp();
    connect("other");
    connect("a")[0]?.touch();
    expect(connect("a", perClient)).not.to.include(undefined);
    expect(closed).to.deep.equal(["a#2"]);
  });

  it("evicts from the client with the most connections when the listener is full", () => {
    const { closed, connect, report } = setUp();
    for (let index = 0; index < total - 2; index++) connect(`client${index}`);
    connect("greedy", 2);
    connect("new");
    expect(closed).to.deep.equal([`greedy#${total - 2}`]);
    expect(report().dropped.total_limit).to.equal(1);
  });

  it("rejects a connection if none is idle, and leaves no timers after closing", () => {
    const { clock, limiter, closed, connect, report } = setUp();
    const slots = connect("a", perClient);
    for (const slot of slots) void slot?.hold(new Promise(() => {}));
    expect(connect("a")).to.deep.equal([undefined]);
    expect(closed).to.deep.equal([`a#${perClient}`]);
    limiter.closeAll();
    for (const slot of slots) slot?.release();
    expect([report().open, clock.pending()]).to.deep.equal([0, 0]);
  });

  it("reports sustained rejections until they end, but not a single burst", async () => {
    const { clock, connect, report } = setUp();
    connect("a", perClient + 20);
    await clock.advance(handshakeMs);
    expect(report().overload).to.equal(undefined);
    connect("a", perClient + 1);
    expect(report().overload).to.deep.equal({ client: "a" });
    await clock.advance(30_000);
    expect(report().overload).to.equal(undefined);
  });
});
