import { expect } from "chai";
import { CONNTRACK_STATUS, type ConntrackEntry } from "../../../../kernel/conntrack/entry.ts";
import { type FlowCache, RETRY_MS } from "../../../../overlay/flow-cache/cache.ts";
import { DEADLINE_MS, IDLE_MS } from "../../../../overlay/flow-cache/connections.ts";
import { SWEEP_INTERVAL_MS } from "../../../../overlay/flow-cache/controller.ts";
import { MAX_CONNECTIONS } from "../../../../overlay/flow-cache/kernel/datapath.ts";
import { IDLE_LINK_MS } from "../../../../overlay/flow-cache/links.ts";
import { formatFlowCacheReport } from "../../../../overlay/flow-cache/report.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";
import { ESTABLISHED_S, type FakeEntry, FakeHost, TUNNEL, UPLINK, VETH } from "./fake-host.ts";

/** Window scaling, SACK and the liberal flag; and the same with the two flags that a stale window freezes. */
const [LIBERAL, STALE] = [0x0b, 0x3b];
const RELEASE_MS = IDLE_MS + 2 * SWEEP_INTERVAL_MS;

describe("the flow cache's controller", () => {
  let host: FakeHost;
  let cache: FlowCache;

  /** The cache's promise chains are longer than those for which the fake clock waits. */
  const advance = async (ms: number): Promise<void> => {
    for (let left = ms; left >= 0; left -= 500) {
      await host.clock.advance(Math.min(left, 500));
      for (let turn = 0; turn < 4; turn++) await host.clock.advance(0);
    }
  };
  const admit = async (entry = host.connect(1000)): Promise<FakeEntry> => {
    host.report(entry);
    await advance(100);
    return entry;
  };
  const makeStale = (entry: FakeEntry): void => {
    Object.assign(entry, { timeoutSeconds: 300, tcp: { state: "established", flags: [STALE, STALE] } });
  };
  const status = () => formatFlowCacheReport(cache.report());
  const releases = () => Object.fromEntries(host.totals.releases);
  const expectRestored = ({ timeoutSeconds, tcp }: FakeEntry) =>
    expect([timeoutSeconds, tcp?.flags]).to.deep.equal([ESTABLISHED_S, [LIBERAL, LIBERAL]]);

  beforeEach(async () => {
    host = new FakeHost();
    cache = await host.start();
  });

  it("only watches the tunnel, without a timer or a trial, until a flow is busy", () => {
    expect([status(), [...host.filters.keys()], host.clock.pending(), host.trials]).to.deep.equal([
      "idle",
      [TUNNEL],
      0,
      0,
    ]);
  });

  it("admits a connection, releases it when idle, admits it again, and finally returns to rest", async () => {
    const entry = await admit();
    expect([status(), [...host.filters.keys()]]).to.deep.equal(["active, 1 connection", [TUNNEL, VETH, UPLINK]]);
    expect(entry.tcp?.flags).to.deep.equal([LIBERAL, LIBERAL]);
    await advance(RELEASE_MS);
    expect([status(), host.flows.size, releases()]).to.deep.equal(["idle", 0, { idle: 1 }]);
    await admit(entry);
    expect([status(), host.trials]).to.deep.equal(["active, 1 connection", 1]);
    await advance(RELEASE_MS);
    expect([status(), host.detachments]).to.deep.equal(["idle", 0]);
    await advance(IDLE_LINK_MS);
    expect([[...host.filters.keys()], host.clock.pending()]).to.deep.equal([[TUNNEL], 0]);
  });

  it("keeps the programs of idle links if their removal would drop packets", async () => {
    host.hasTcx = false;
    await admit();
    await advance(RELEASE_MS + IDLE_LINK_MS);
    expect([status(), host.detachments, host.clock.pending()]).to.deep.equal(["idle", 0, 0]);
  });

  it("keeps the deadline ahead of the clock while it has a connection", async () => {
    const entry = await admit();
    for (let second = 0; second < 30; second++) {
      expect(host.deadline - host.clock.monotonic()).to.be.within(DEADLINE_MS - SWEEP_INTERVAL_MS, DEADLINE_MS);
      host.forward(entry, 100);
      await advance(1000);
    }
  });

  it("rejects each kind of unsuitable connection without touching its entry or a link", async () => {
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
    for (const entry of [...entries, untracked]) host.report(entry);
    host.report(host.connect(51), { from: TUNNEL });
    await advance(100);
    host.unsuitable.add(VETH);
    entries.push(await admit());
    const rejections = { unreplied: 1, special: 3, closing: 1, untracked: 1, path: 1, link: 1 };
    expect(Object.fromEntries(host.totals.rejections)).to.deep.equal(rejections);
    expect(entries.map(({ tcp }) => tcp?.flags[0])).to.deep.equal(entries.map(() => 0x23));
    expect([status(), host.filters.size, host.clock.pending()]).to.deep.equal(["idle", 1, 0]);
  });

  it("handles at most about 500 reports per second of flows that it rejects", async () => {
    const oneWay = Array.from({ length: 5000 }, (_, n) => host.connect(n + 1, { status: 0x20 }, 17));
    for (let second = 0; second < 10; second++) {
      for (const entry of oneWay) host.report(entry);
      await advance(1000);
    }
    expect(host.conntrack.requests).to.be.within(4000, 5200);
  });

  it("is bounded, and makes no conntrack request in most sweeps", async () => {
    const entries = Array.from({ length: MAX_CONNECTIONS + 10 }, (_, n) => host.connect(n + 1));
    for (let start = 0; start < entries.length; start += 4000) {
      for (const entry of entries.slice(start, start + 4000)) host.report(entry);
      await advance(1200);
    }
    expect([cache.report().connections, host.totals.rejections.get("full")]).to.deep.equal([MAX_CONNECTIONS, 10]);
    await advance(SWEEP_INTERVAL_MS);
    host.conntrack.requests = 0;
    for (const entry of entries) host.forward(entry, 100);
    await advance(2 * SWEEP_INTERVAL_MS);
    expect([cache.report().connections, host.conntrack.requests]).to.deep.equal([MAX_CONNECTIONS, 0]);
  });

  it("keeps a connection that is reported again instead of admitting it repeatedly", async () => {
    const entry = await admit();
    for (let second = 0; second < 40; second++) {
      host.report(entry);
      await advance(1000);
    }
    expect([host.totals.admissions, releases()]).to.deep.equal([1, {}]);
    host.uplink = 99;
    await admit(entry);
    expect([host.totals.admissions, releases(), host.filters.get(99)]).to.deep.equal([2, { link: 1 }, "uplink"]);
  });

  it("counts every byte once, and only on the client's node", async () => {
    const random = seededRandom(SEED);
    const [client, server] = [await admit(), host.connect(2000)];
    host.report(server, { isReply: true });
    await advance(100);
    const expected = { sent: 0, received: 0 };
    for (let step = 0; step < 200; step++) {
      if (host.flows.size < 2) await admit(client);
      const [sent, received] = [Math.floor(random() * 1e6), Math.floor(random() * 1e6)];
      host.forward(client, sent, received);
      host.forward(server, 7, 9);
      expected.sent += sent;
      expected.received += received;
      if (random() < 0.1) host.end(client, "translation");
      await advance(50 + Math.floor(random() * 3000));
    }
    await cache.stop(true);
    expect(host.counted).to.deep.equal(expected);
    expect(host.totals.traffic).to.include({
      sentBytes: expected.sent + 1800,
      receivedBytes: expected.received + 1400,
    });
  });

  it("revokes only while it has connections", async () => {
    cache.revoke();
    await admit();
    cache.revoke();
    expect([host.generation, host.totals.revocations]).to.deep.equal([1, 1]);
  });

  describe("and conntrack", () => {
    it("clears stale flags and restores the timeout at the first sweep and at the release", async () => {
      const entry = await admit();
      makeStale(entry);
      await advance(SWEEP_INTERVAL_MS);
      expectRestored(entry);
      makeStale(entry);
      await advance(RELEASE_MS);
      expectRestored(entry);
    });

    it("checks more often if the host has shortened the timeout for unacknowledged data", async () => {
      host.timeouts["unacknowledged"] = 5;
      const entry = await admit();
      await advance(SWEEP_INTERVAL_MS);
      entry.timeoutSeconds = 5;
      await advance(SWEEP_INTERVAL_MS);
      expectRestored(entry);
    });

    it("keeps restoring the timeout after the release, until a packet has set the full timeout", async () => {
      const entry = await admit();
      await advance(SWEEP_INTERVAL_MS);
      entry.timeoutSeconds = 300;
      await advance(IDLE_MS);
      expect(status()).to.equal("idle");
      entry.timeoutSeconds = 300;
      await advance(30_000);
      expectRestored(entry);
      // The fake's timeout does not count down, which looks like a refresh by a packet.
      await advance(60_000);
      expect(host.clock.pending()).to.equal(0);
    });

    for (const isReported of [true, false]) {
      it(`sets the close timeout after an RST whose event ${isReported ? "arrives" : "is lost"}`, async () => {
        const entry = await admit();
        makeStale(entry);
        host.end(entry, "reset", isReported);
        await advance(120_000);
        expect([entry.timeoutSeconds, entry.tcp, releases()]).to.deep.equal([
          10,
          { state: "established", flags: [LIBERAL, LIBERAL] },
          { reset: 1 },
        ]);
      });
    }

    it("does not raise the timeout after an RST that conntrack has seen but not confirmed", async () => {
      const entry = await admit();
      makeStale(entry);
      host.end(entry, "closing");
      await advance(120_000);
      expect([entry.timeoutSeconds, releases()]).to.deep.equal([300, { closed: 1 }]);
    });

    it("does not lower the timeout after a SYN, FIN or RST that the kernel has dropped", async () => {
      const entry = await admit();
      host.end(entry, "closing");
      await advance(100);
      expectRestored(entry);
    });

    for (const state of ["fin_wait", "close_wait", "last_ack", "time_wait", "close"] as const) {
      it(`leaves the timeout of the state ${state} alone`, async () => {
        const entries = [await admit(), await admit(host.connect(2000))] as const;
        for (const entry of entries) Object.assign(entry, { timeoutSeconds: 7, tcp: { ...entry.tcp, state } });
        host.end(entries[0], "closing");
        await advance(SWEEP_INTERVAL_MS);
        expect([entries.map((entry) => entry.timeoutSeconds), releases()]).to.deep.equal([[7, 7], { closed: 2 }]);
      });
    }

    it("takes the long timeout back if the connection closes just before the update", async () => {
      const entry = await admit();
      makeStale(entry);
      host.conntrack.beforeUpdate = () => Object.assign(entry, { tcp: { ...entry.tcp, state: "time_wait" } });
      await advance(SWEEP_INTERVAL_MS);
      expect([entry.timeoutSeconds, status()]).to.deep.equal([120, "idle"]);
    });

    it("does not touch a newer connection with the same tuples", async () => {
      const old = await admit();
      const newer = host.connect(1000, { timeoutSeconds: 300 });
      const before = structuredClone(newer);
      host.end(old, "reset");
      await advance(RELEASE_MS);
      expect(newer).to.deep.equal(before);
    });

    it("releases a connection whose entry was deleted, and leaves UDP timeouts alone", async () => {
      const [tcp, udp] = [await admit(), await admit(host.connect(2000, {}, 17))];
      host.conntrack.remove(tcp);
      await advance(RELEASE_MS);
      expect([releases(), udp.timeoutSeconds]).to.deep.equal([{ changed: 1, idle: 1 }, 120]);
    });
  });

  describe("after a change", () => {
    const targets = { off: "off", "suspended: encryption": { suspended: "encryption" } } as const;
    for (const [text, target] of Object.entries(targets)) {
      it(`removes everything when it becomes ${text}, and resumes`, async () => {
        const entry = await admit();
        makeStale(entry);
        host.target = target;
        await cache.reconcile();
        expectRestored(entry);
        expect([status(), host.filters.size, host.flows.size, host.isInstalled]).to.deep.equal([text, 0, 0, false]);
        expect(host.deadline).to.equal(host.clock.monotonic());
        host.target = { tunnel: TUNNEL };
        await cache.reconcile();
        await admit(entry);
        expect([status(), host.isInstalled]).to.deep.equal(["active, 1 connection", true]);
      });
    }

    for (const [name, link] of Object.entries({ tunnel: TUNNEL, veth: VETH, uplink: UPLINK })) {
      it(`repairs a filter that was removed from the ${name}`, async () => {
        const entry = await admit();
        host.filters.delete(link);
        await advance(SWEEP_INTERVAL_MS);
        expect(status()).to.equal("idle");
        await admit(entry);
        expect([status(), host.filters.size]).to.deep.equal(["active, 1 connection", 3]);
      });
    }

    it("follows a recreated tunnel", async () => {
      await admit();
      host.filters.delete(TUNNEL);
      host.target = { tunnel: 77 };
      await cache.reconcile();
      expect([status(), host.filters.get(77), host.flows.size]).to.deep.equal(["idle", "tunnel", 0]);
    });

    it("is suspended while the host has IPsec policies", async () => {
      await admit();
      host.hasIpsec = true;
      await advance(SWEEP_INTERVAL_MS + 2 * RETRY_MS);
      expect([status(), host.filters.size]).to.deep.equal(["suspended: the host has IPsec policies", 0]);
      host.hasIpsec = false;
      await advance(RETRY_MS);
      expect(status()).to.equal("idle");
    });

    it("leaves nothing behind when the node leaves", async () => {
      makeStale(await admit());
      await cache.stop(true);
      expect([host.filters.size, host.flows.size, host.clock.pending(), host.isInstalled]).to.deep.equal([
        0,
        0,
        0,
        false,
      ]);
    });

    it("detaches nothing during a restart, and continues to check the released connections", async () => {
      const entry = await admit();
      makeStale(entry);
      await cache.stop(false);
      expectRestored(entry);
      expect([host.flows.size, host.deadline, host.clock.pending()]).to.deep.equal([0, host.clock.monotonic(), 0]);
      host.target = "waiting";
      cache = await host.start();
      host.target = { tunnel: TUNNEL };
      await cache.reconcile();
      entry.timeoutSeconds = 300;
      await advance(30_000);
      expectRestored(entry);
      host.conntrack.remove(entry);
      await advance(30_000);
      expect([host.detachments, host.saved, host.clock.pending()]).to.deep.equal([0, [], 0]);
      host.target = "off";
      await cache.reconcile();
      expect(host.filters.size).to.equal(0);
    });

    it("checks an unused link before it adds a connection", async () => {
      const entry = await admit();
      await advance(RELEASE_MS);
      host.filters.delete(VETH);
      await admit(entry);
      expect([status(), host.filters.get(VETH)]).to.deep.equal(["active, 1 connection", "container"]);
    });

    it("releases the connections of a killed agent, even if it is now off", async () => {
      const [open, reset] = [await admit(), await admit(host.connect(2000))];
      makeStale(open);
      host.end(reset, "reset", false);
      host.target = "off";
      await host.start(fakeClock());
      expectRestored(open);
      expect([reset.timeoutSeconds, host.filters.size, host.isInstalled]).to.deep.equal([10, 0, false]);
    });
  });

  describe("after a failure", () => {
    it("is unsupported after a failed trial, until a reload", async () => {
      host.trialResult = "no reply arrived";
      const entry = await admit();
      await advance(2 * RETRY_MS);
      await cache.reconcile();
      expect([status(), host.filters.size, host.clock.pending()]).to.deep.equal([
        "unsupported: no reply arrived",
        0,
        0,
      ]);
      host.trialResult = undefined;
      await cache.reload();
      await admit(entry);
      expect(status()).to.equal("active, 1 connection");
    });

    it("is unsupported if the programs cannot be loaded", async () => {
      await cache.stop(true);
      host.failures.set("open", "EPERM");
      cache = await host.start();
      expect(status()).to.match(/^unsupported: .*open/);
      expect([host.isInstalled, host.clock.pending()]).to.deep.equal([false, 0]);
    });

    it("falls back to the kernel after an error, and tries again", async () => {
      const entry = await admit();
      makeStale(entry);
      host.failures.set("insert", "EINVAL").set("delete", "EINVAL");
      await admit(host.connect(2000));
      expect(status()).to.match(/^failed: .*insert/);
      expect(host.filters.size).to.equal(0);
      expectRestored(entry);
      host.failures.clear();
      await advance(RETRY_MS);
      await admit(entry);
      expect(status()).to.equal("active, 1 connection");
    });
  });
});
