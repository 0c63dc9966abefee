import { expect } from "chai";
import { parseIp } from "../../../../../lib/address.ts";
import type { FlowCache } from "../../../../../overlay/flow-cache/cache.ts";
import { IDLE_LINK_MS } from "../../../../../overlay/flow-cache/links.ts";
import { formatFlowCacheReport, formatShortcutReport } from "../../../../../overlay/flow-cache/report.ts";
import { POLL_MS, REVIEW_MS, ROUTE_MS } from "../../../../../overlay/flow-cache/shortcut/shortcut.ts";
import { BRIDGE, FakeHost, TUNNEL, UPLINK, VETH } from "../fake-host.ts";
import { buildOverlay, type FakeShortcut } from "../fake-shortcut.ts";

const [POLL] = POLL_MS;

describe("the shortcut's controller", () => {
  let host: FakeHost;
  let fake: FakeShortcut;
  let cache: FlowCache;

  /** The cache's promise chains are longer than those for which the fake clock waits. */
  async function advance(ms: number): Promise<void> {
    for (let left = ms; left >= 0; left -= 100) {
      await host.clock.advance(Math.min(left, 100));
      for (let turn = 0; turn < 4; turn++) await host.clock.advance(0);
    }
  }
  const status = () => formatShortcutReport(cache.reportShortcut());
  const settle = async (done: Promise<unknown>) => void (await Promise.all([done, advance(200)]));

  beforeEach(async () => {
    host = new FakeHost();
    fake = host.shortcut;
    fake.isWanted = true;
    cache = await host.start();
    await advance(100);
  });

  it("attaches to every container and peer, and examines the rules again only after a change", async () => {
    expect([status(), formatFlowCacheReport(cache.report())]).to.deep.equal([
      "active on shop",
      "active, 0 connections, 1 peer",
    ]);
    expect([...fake.links]).to.have.members([TUNNEL, BRIDGE, VETH]);
    expect([...host.filters.keys()]).to.have.members([TUNNEL, VETH, UPLINK]);
    await advance(REVIEW_MS - 1000);
    expect([fake.opens, fake.examinations]).to.deep.equal([true, 1]);
    fake.setRule(undefined);
    expect([fake.routes, fake.opens]).to.deep.equal([true, false]);
    await advance(POLL);
    expect([fake.opens, fake.examinations, fake.adoptions]).to.deep.equal([true, 2, []]);
  });

  it("does not examine an unchanged ruleset again in a review", async () => {
    const { examinations } = fake;
    await advance(3 * REVIEW_MS);
    expect([fake.opens, fake.examinations]).to.deep.equal([true, examinations]);
  });

  for (const kind of ["rule", "unannounced"] as const) {
    it(`adopts the open connections before it gives way to an obstacle (${kind}), and returns afterwards`, async () => {
      const set = (obstacle?: string) =>
        kind === "rule" ? fake.setRule(obstacle) : Object.assign(fake, { unannounced: obstacle });
      set("a rule");
      await advance(POLL);
      expect([status(), fake.routes, fake.adoptions]).to.deep.equal([
        "suspended: a rule",
        false,
        [{ routes: true, opens: false }],
      ]);
      await advance(IDLE_LINK_MS + REVIEW_MS);
      expect([[...host.filters.keys()], host.peers.size, fake.adoptions.length]).to.deep.equal([
        [TUNNEL, UPLINK],
        1,
        1,
      ]);
      set();
      await advance(POLL);
      expect([status(), fake.opens]).to.deep.equal(["active on shop", true]);
    });
  }

  it("ends in time if an adoption hangs, also while the agent changes its own rules", async () => {
    fake.adoption = new Promise(() => undefined);
    fake.setRule("a rule");
    for (let elapsed = 0; elapsed < ROUTE_MS; elapsed += 500) {
      await advance(500);
      cache.revoke();
    }
    expect(fake.routes).to.equal(false);
  });

  it("ends at once for a policy, and also pauses the peers for a trace", async () => {
    const [source, destination] = [parseIp("9.0.1.2"), parseIp("9.0.0.2")];
    const flow = { protocol: 17, source, destination, sourcePort: 40_000, destinationPort: 5060 };
    fake.udpFlows.push(flow);
    fake.ownNeed = "a policy";
    cache.revoke();
    expect([fake.adoptedUdpFlows, fake.udpFlows]).to.deep.equal([[flow], []]);
    expect([fake.routes, fake.terms.pausesPeers]).to.deep.equal([false, false]);
    await advance(POLL);
    expect([status(), fake.routes, fake.adoptions]).to.deep.equal(["suspended: a policy", false, []]);
    fake.ownNeed = undefined;
    await advance(POLL);
    host.isTracing = true;
    cache.revoke();
    expect([fake.routes, fake.terms.pausesPeers]).to.deep.equal([false, true]);
    await advance(POLL);
    host.isTracing = false;
    await advance(POLL);
    expect([fake.opens, fake.terms.pausesPeers, fake.adoptions]).to.deep.equal([true, false, []]);
  });

  it("follows containers, skips unsuitable ones, and repairs lost programs", async () => {
    fake.ports = Array.from({ length: 30 }, (_, index) => 100 + index);
    fake.revision++;
    host.unsuitable.add(100);
    await advance(POLL + 500);
    expect([...fake.links]).to.have.members([TUNNEL, BRIDGE, ...fake.ports.slice(1)]);
    for (const link of [101, UPLINK]) host.filters.delete(link);
    await advance(2 * REVIEW_MS);
    expect([host.filters.get(101), host.filters.get(UPLINK), host.peers.size]).to.deep.equal([
      "container",
      "uplink",
      1,
    ]);
  });

  it("follows the peers and their uplinks, and counts their packets once", async () => {
    host.peers.set("mac1", { sentPackets: 3, sentBytes: 180, receivedPackets: 2, receivedBytes: 104 });
    fake.overlay = buildOverlay(1, 2);
    await advance(REVIEW_MS + POLL);
    expect([...host.peers.keys()]).to.have.members(["mac1", "mac2"]);
    fake.overlay = buildOverlay(2);
    host.uplink = UPLINK + 1;
    await advance(REVIEW_MS + POLL);
    expect([[...host.peers.keys()], host.filters.get(UPLINK + 1)]).to.deep.equal([["mac2"], "uplink"]);
    host.uplink = undefined;
    await advance(REVIEW_MS + POLL);
    expect([host.peers.size, status()]).to.deep.equal([0, "active on shop"]);
    expect(host.totals.traffic).to.deep.equal({
      sentPackets: 3,
      sentBytes: 180,
      receivedPackets: 2,
      receivedBytes: 104,
    });
  });

  it("hands over and counts at a stop, and removes its programs when it is turned off", async () => {
    fake.pendingEdges.push({ attempts: 1 } as never);
    fake.isWanted = false;
    await settle(cache.reload());
    expect([status(), fake.routes, fake.adoptions, fake.countedEdges.length]).to.deep.equal([
      "off",
      false,
      [{ routes: true, opens: false }],
      1,
    ]);
    expect([[...host.filters.keys()], host.peers.size, host.clock.pending()]).to.deep.equal([[TUNNEL], 0, 0]);
  });

  it("stops without delay for IPsec and for encryption", async () => {
    host.hasIpsec = true;
    await advance(POLL);
    expect([status(), fake.routes, host.peers.size]).to.deep.equal([
      "suspended: the host has IPsec policies",
      false,
      0,
    ]);
    host.hasIpsec = false;
    await settle(cache.reload());
    expect(fake.routes).to.equal(true);
    host.target = { suspended: "encryption" };
    await settle(cache.reconcile());
    expect([status(), fake.routes, fake.adoptions]).to.deep.equal(["suspended: encryption", false, []]);
  });

  it("leaves the rest of the cache running if its trial fails, and tries again after a reload", async () => {
    await settle(cache.stop(true));
    fake.failure = "no kfunc";
    cache = await host.start();
    await advance(POLL);
    expect([status(), cache.report().state, fake.routes]).to.deep.equal(["unsupported: no kfunc", "idle", false]);
    fake.failure = undefined;
    await settle(cache.reload());
    expect(status()).to.equal("active on shop");
  });
});
