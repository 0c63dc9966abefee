import { expect } from "chai";
import { CONNTRACK_STATUS, type ConntrackEntry } from "../../../../kernel/conntrack/entry.ts";
import { parseIp } from "../../../../lib/address.ts";
import { runSteps } from "../../../../lib/scheduling/steps.ts";
import { type Connections, IDLE_MS, SWEEP_INTERVAL_MS } from "../../../../overlay/flow-cache/connections.ts";
import { type EndReason, MAX_CONNECTIONS } from "../../../../overlay/flow-cache/kernel/model.ts";
import type { Tracking } from "../../../../overlay/flow-cache/tracking.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";
import { ESTABLISHED_S, type FakeEntry, FakeHost } from "./fake-host.ts";

/** Window scaling, SACK and the liberal flag; and the same with the two flags that a stale window freezes. */
const [LIBERAL, STALE] = [0x0b, 0x3b];
const RELEASE_MS = IDLE_MS + 2 * SWEEP_INTERVAL_MS;

describe("the flow cache's leased connections", () => {
  let host: FakeHost;
  let tracking: Tracking;
  let connections: Connections;

  /** Sweeps as often as the agent does. */
  const advance = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 500) {
      await host.clock.advance(Math.min(left, 500));
      runSteps(connections.sweep());
    }
  };
  const admit = (entry = host.connect(1000)): FakeEntry => {
    connections.admit(entry.original, true);
    return entry;
  };
  const end = (entry: FakeEntry, reason: EndReason) => connections.end(host.end(entry, reason), reason);
  const makeStale = (entry: FakeEntry): void => {
    Object.assign(entry, { timeoutSeconds: 300, tcp: { state: "established", flags: [STALE, STALE] } });
  };
  const releases = () => Object.fromEntries(host.totals.releases);
  const expectRestored = ({ timeoutSeconds, tcp }: FakeEntry) =>
    expect([timeoutSeconds, tcp?.flags]).to.deep.equal([ESTABLISHED_S, [LIBERAL, LIBERAL]]);

  beforeEach(() => {
    host = new FakeHost();
    ({ tracking, connections } = host.start());
  });

  it("admits a connection once, keeps it while it is busy, releases it when idle, and admits it again", async () => {
    const entry = admit();
    expect(entry.tcp?.flags.map((flags) => flags & LIBERAL)).to.deep.equal([LIBERAL, LIBERAL]);
    for (let second = 0; second < 40; second++) {
      connections.admit(entry.reply, false);
      host.forward(entry, 100);
      await advance(1000);
    }
    expect([connections.size, host.totals.admissions, releases()]).to.deep.equal([1, 1, {}]);
    await advance(RELEASE_MS);
    expect([connections.size, host.flows.size, releases(), host.clock.pending()]).to.deep.equal([0, 0, { idle: 1 }, 0]);
    admit(entry);
    expect([connections.size, host.flows.size]).to.deep.equal([1, 1]);
  });

  it("rejects each kind of unsuitable connection without touching its entry", () => {
    const { seenReply, destinationNat, sequenceAdjustment } = CONNTRACK_STATUS;
    const cases: Partial<ConntrackEntry>[] = [
      { status: destinationNat },
      { hasHelper: true },
      { status: seenReply | destinationNat | sequenceAdjustment },
      { status: seenReply },
      { tcp: { state: "fin_wait", flags: [0x23, 0x23] } },
    ];
    const entries = cases.map((changes, index) => host.connect(index + 1, changes));
    const untracked = host.connect(50);
    host.conntrack.remove(untracked);
    for (const entry of [...entries, untracked]) admit(entry);
    expect(Object.fromEntries(host.totals.rejections)).to.deep.equal({
      unreplied: 1,
      special: 3,
      closing: 1,
      untracked: 1,
    });
    expect(entries.map(({ tcp }) => tcp?.flags[0])).to.deep.equal(entries.map(() => 0x23));
    expect([connections.size, host.flows.size]).to.deep.equal([0, 0]);
  });

  it("rejects a connection for which the kernel has no room, and passes other errors on", () => {
    for (host.failure of ["E2BIG", "ENOMEM"]) admit();
    host.failure = "EINVAL";
    expect(() => admit()).to.throw(/insert/);
    expect([connections.size, host.totals.rejections.get("full")]).to.deep.equal([0, 2]);
  });

  it("replaces a connection whose reply tuple now belongs to another one", () => {
    const { original } = admit();
    admit(host.connect(1000, { original: { ...original, destination: parseIp("11.0.0.2") } }));
    expect([connections.size, host.flows.size, releases()]).to.deep.equal([1, 1, { changed: 1 }]);
  });

  it("is bounded, and makes no conntrack request in most sweeps", async () => {
    const entries = Array.from({ length: MAX_CONNECTIONS + 10 }, (_, n) => admit(host.connect(n + 1)));
    expect([connections.size, host.totals.rejections.get("full")]).to.deep.equal([MAX_CONNECTIONS, 10]);
    await advance(SWEEP_INTERVAL_MS);
    host.conntrack.requests = 0;
    for (const entry of entries) host.forward(entry, 100);
    await advance(2 * SWEEP_INTERVAL_MS);
    expect([connections.size, host.conntrack.requests]).to.deep.equal([MAX_CONNECTIONS, 0]);
  });

  it("counts every byte once, and only on the client's node", async () => {
    const random = seededRandom(SEED);
    const [client, server] = [host.connect(1000), host.connect(2000)];
    const expected = { sent: 0, received: 0 };
    for (let step = 0; step < 200; step++) {
      const [direction, isOriginal] = random() < 0.5 ? (["original", true] as const) : (["reply", false] as const);
      connections.admit(client[direction], isOriginal);
      connections.admit(server[direction], !isOriginal);
      const [sent, received] = [Math.floor(random() * 1e6), Math.floor(random() * 1e6)];
      host.forward(client, sent, received);
      host.forward(server, 7, 9);
      expected.sent += sent;
      expected.received += received;
      for (const entry of [client, server]) if (random() < 0.1) end(entry, "translation");
      await advance(50 + Math.floor(random() * 3000));
    }
    runSteps(connections.releaseAll());
    expect(host.counted).to.deep.equal(expected);
    expect(host.totals.bytes).to.equal(expected.sent + expected.received + 200 * (7 + 9));
  });

  describe("and conntrack", () => {
    it("clears stale flags and restores the timeout at the first sweep and at the release", async () => {
      const entry = admit();
      makeStale(entry);
      await advance(SWEEP_INTERVAL_MS);
      expectRestored(entry);
      makeStale(entry);
      await advance(RELEASE_MS);
      expectRestored(entry);
    });

    it("checks more often if the host has shortened the timeout for unacknowledged data", async () => {
      host.timeouts["unacknowledged"] = 5;
      const entry = admit();
      await advance(SWEEP_INTERVAL_MS);
      entry.timeoutSeconds = 5;
      await advance(SWEEP_INTERVAL_MS);
      expectRestored(entry);
    });

    it("keeps restoring the timeout after the release, until a packet has set the full timeout", async () => {
      const entry = admit();
      await advance(SWEEP_INTERVAL_MS);
      entry.timeoutSeconds = 300;
      await advance(IDLE_MS);
      expect(connections.size).to.equal(0);
      entry.timeoutSeconds = 300;
      await advance(30_000);
      expectRestored(entry);
      // The fake's timeout does not count down, which looks like a refresh by a packet.
      await advance(60_000);
      expect(host.clock.pending()).to.equal(0);
    });

    for (const isReported of [true, false]) {
      it(`sets the close timeout after an RST whose event ${isReported ? "arrives" : "is lost"}`, async () => {
        const entry = admit();
        makeStale(entry);
        if (isReported) end(entry, "reset");
        else host.end(entry, "reset");
        await advance(120_000);
        expect([entry.timeoutSeconds, entry.tcp, releases()]).to.deep.equal([
          10,
          { state: "established", flags: [LIBERAL, LIBERAL] },
          { reset: 1 },
        ]);
      });
    }

    it("does not raise the timeout after an RST that conntrack has seen but not confirmed", async () => {
      const entry = admit();
      makeStale(entry);
      end(entry, "closing");
      await advance(120_000);
      expect([entry.timeoutSeconds, releases()]).to.deep.equal([300, { closed: 1 }]);
    });

    it("does not lower the timeout after a SYN, FIN or RST that the kernel has dropped", async () => {
      const entry = admit();
      end(entry, "closing");
      await advance(100);
      expectRestored(entry);
    });

    for (const state of ["fin_wait", "close_wait", "last_ack", "time_wait", "close"] as const) {
      it(`leaves the timeout of the state ${state} alone`, async () => {
        const entries = [admit(), admit(host.connect(2000))] as const;
        for (const entry of entries) Object.assign(entry, { timeoutSeconds: 7, tcp: { ...entry.tcp, state } });
        end(entries[0], "closing");
        await advance(SWEEP_INTERVAL_MS);
        expect([entries.map((entry) => entry.timeoutSeconds), releases()]).to.deep.equal([[7, 7], { closed: 2 }]);
      });
    }

    it("takes the long timeout back if the connection closes just before the update", async () => {
      const entry = admit();
      makeStale(entry);
      host.conntrack.beforeUpdate = () => Object.assign(entry, { tcp: { ...entry.tcp, state: "time_wait" } });
      await advance(SWEEP_INTERVAL_MS);
      expect([entry.timeoutSeconds, connections.size]).to.deep.equal([120, 0]);
    });

    it("does not touch a newer connection with the same tuples", async () => {
      const old = admit();
      const newer = host.connect(1000, { timeoutSeconds: 300 });
      const before = structuredClone(newer);
      end(old, "reset");
      await advance(RELEASE_MS);
      expect(newer).to.deep.equal(before);
    });

    it("releases a connection whose entry was deleted, and leaves UDP timeouts alone", async () => {
      const [tcp, udp] = [admit(), admit(host.connect(2000, {}, 17))];
      host.conntrack.remove(tcp);
      await advance(RELEASE_MS);
      expect([releases(), udp.timeoutSeconds]).to.deep.equal([{ changed: 1, idle: 1 }, 120]);
    });

    it("restores every entry at a stop, and lets the next run continue to check them", async () => {
      const entry = admit();
      makeStale(entry);
      runSteps(connections.releaseAll());
      await tracking.stop();
      expectRestored(entry);
      expect([host.flows.size, releases(), host.clock.pending()]).to.deep.equal([0, { stopped: 1 }, 0]);
      ({ tracking, connections } = host.start());
      runSteps(tracking.resume());
      entry.timeoutSeconds = 300;
      await advance(30_000);
      expectRestored(entry);
      host.conntrack.remove(entry);
      await advance(30_000);
      expect([host.saved, host.clock.pending()]).to.deep.equal([[], 0]);
    });
  });
});
