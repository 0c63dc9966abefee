import { expect } from "chai";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import { type ConntrackEntries, openConntrackEntries } from "../../kernel/packet-path/conntrack/entries.ts";
import { formatIp } from "../../lib/address.ts";
import { runSteps } from "../../lib/scheduling/steps.ts";
import { detachFilters, findFilters } from "../../overlay/flow-cache/kernel/filters.ts";
import { TCP_FLAG } from "../../overlay/flow-cache/kernel/headers.ts";
import type { Connection } from "../../overlay/flow-cache/kernel/model.ts";
import { detachAll } from "../../overlay/flow-cache/leftovers.ts";
import { createTotals, type FlowCacheTotals } from "../../overlay/flow-cache/report.ts";
import { Session } from "../../overlay/flow-cache/session.ts";
import type { Site } from "../../overlay/flow-cache/sites/survey.ts";
import { Tracking } from "../../overlay/flow-cache/tracking.ts";
import { type FakeClock, fakeClock } from "../support/fake-clock.ts";
import { needsRoot } from "../support/needs-root.ts";
import { FlowRig, PEER, runIn, STRICT_LOG } from "../support/overlay/flow-cache/flow-rig.ts";
import { addressOf, ENDPOINTS, macOf, PORTS, RANGES } from "../support/overlay/flow-cache/tunnel-network.ts";

const NODE = { name: "peer", hasLeft: false, address: addressOf(ENDPOINTS.peerUplink, 4), vtep: { mac: PEER } };
/** New ports get their programs when no other one has appeared for this long. */
const QUIET_MS = 400;

describe("a session of the flow cache", () => {
  let rig: FlowRig;
  let clock: FakeClock;
  let entries: ConntrackEntries;
  let totals: FlowCacheTotals;
  let session: Session;
  let nextPort: number;

  /** Replaces the session's deadline, which a slow machine could miss. */
  function follow(changes: Partial<Site> = {}, nodes = [NODE]): void {
    const { network } = rig;
    const bridge = { index: network.indexOf("gateway"), mac: macOf(ENDPOINTS.gateway) };
    const site: Site = {
      name: "shop",
      ranges: Object.values(RANGES),
      tunnels: [],
      bridges: [],
      ports: PORTS.map((name) => ({ ...network.idOf(name), bridge, containerMac: macOf(ENDPOINTS[name]) })),
      guard: { bindAddresses: true, bridgeNetfilter: true },
      allowsLeases: true,
      obstacle: undefined,
      ...changes,
    };
    const tunnels = [network.host.link("tunnel") ?? expect.fail("there is no tunnel")];
    const survey = { generation: network.host.nftables.generation(), sites: [site], tunnels, allowsPeers: true };
    runSteps(session.follow({ cluster: { nodes }, node: "host" } as unknown as AppliedOverlay, survey));
    rig.grant();
  }

  async function settle(...args: Parameters<typeof follow>): Promise<void> {
    follow(...args);
    await clock.advance(QUIET_MS);
    follow(...args);
  }

  function connect(family: 4 | 6 = 4): Connection {
    const connection = rig.describe("tcp", family, false, nextPort++);
    rig.forward("container", rig.build("container", connection, { tcpFlags: TCP_FLAG.syn }));
    rig.forward("uplink", rig.build("uplink", connection, { tcpFlags: TCP_FLAG.syn | TCP_FLAG.ack }));
    return connection;
  }

  const listAttached = () => [
    ...new Set(findFilters(rig.network.host).map(({ link }) => rig.network.host.linkAt(link)?.name)),
  ];
  const findOwners = ({ original }: Connection) =>
    [session.carries(original) ? "edge" : [], entries.get(original) === undefined ? [] : "conntrack"].flat().join();

  before(needsRoot);
  beforeEach(() => {
    rig = new FlowRig().silenceEnds();
    const kernel = rig.network.host;
    runSteps(detachAll(kernel));
    for (const name of [...PORTS, "tunnel"] as const) rig.datapath.setLink(rig.network.indexOf(name), undefined);
    [clock, totals, nextPort] = [fakeClock(), createTotals(), 40_000];
    entries = rig.own(openConntrackEntries((action) => kernel.enter(action)));
    const sysctl = (path: string) => kernel.sysctl(path);
    const file = { load: () => expect.fail("no load"), save: () => expect.fail("no save") };
    const tracking = new Tracking({ entries, sysctl, file, clock, onError: (error) => expect.fail(String(error)) });
    const options = { kernel, clock, totals, tracking, log: STRICT_LOG, countEdge() {}, countBytes() {} };
    session = new Session(rig.datapath, options);
  });
  afterEach(() => rig?.[Symbol.dispose]());

  it("attaches to new ports after a quiet time, skips unsuitable ones, and repairs lost programs", async () => {
    runIn(rig.network.host, "tc qdisc add dev neighbor ingress");
    follow();
    expect(listAttached()).to.have.members(["tunnel", "uplink"]);
    await settle();
    expect(PORTS.map((name) => session.has(rig.network.indexOf(name)))).to.deep.equal([true, false]);
    for (const name of ["tunnel", "uplink", "container"] as const)
      detachFilters(rig.network.host, rig.network.indexOf(name));
    session.review();
    follow();
    expect(listAttached()).to.have.members(["tunnel", "uplink", "container"]);
    expect(session.carries(connect().original)).to.equal(true);
  });

  it("deletes the conntrack entry of a connection that has taught an edge, unless it has returned", async () => {
    await settle();
    const [taught, returned] = [connect(4), connect(6)];
    runSteps(session.retire(new Set([formatIp(returned.original.destination)])));
    expect([taught, returned].map(findOwners)).to.deep.equal(["edge,conntrack", "conntrack"]);
    follow();
    expect([taught, returned].map(findOwners)).to.deep.equal(["edge", "conntrack"]);
  });

  for (const [title, changes, attached] of [
    ["an obstacle", { obstacle: "a rule" }, ["tunnel", "uplink"]],
    ["another guard", { guard: { bindAddresses: false, bridgeNetfilter: true } }, ["tunnel", "uplink", ...PORTS]],
  ] as const) {
    it(`gives the flows to conntrack when their network gets ${title}, and resumes`, async () => {
      await settle();
      const flows = [connect(), connect()];
      follow();
      expect(flows.map(findOwners)).to.deep.equal(["edge", "edge"]);
      follow(changes);
      expect(flows.map(findOwners)).to.deep.equal(["conntrack", "conntrack"]);
      expect(listAttached()).to.include.members(attached);
      expect(session.carries(connect().original)).to.equal(!("obstacle" in changes));
      await settle();
      expect(session.carries(connect().original)).to.equal(true);
    });
  }

  it("leases a busy translated connection, and returns everything to the kernel at its release", async () => {
    const busy = rig.describe("udp", 4, true);
    await settle();
    const flow = connect();
    const exchange = (count: number): void => {
      for (let round = 0; round < count; round++)
        for (const at of ["container", "uplink"] as const) rig.forward(at, rig.build(at, busy));
    };
    // Fewer than 8 samples in 600 packets have a probability below 10^-24.
    exchange(600);
    follow();
    exchange(3);
    expect([session.connections.size, rig.countHits("container", busy)]).to.deep.equal([1, 2]);
    runSteps(session.release());
    expect([findOwners(flow), rig.datapath.entries(), session.peers.size]).to.deep.equal(["conntrack", [], 0]);
    expect(findOwners(connect())).to.equal("conntrack");
  });

  it("follows the peers and their uplinks, and counts their packets once", async () => {
    await settle();
    const frame = rig.build("uplink", connect(), { payload: new Uint8Array() });
    for (let count = 0; count < 3; count++) rig.forward("uplink", frame);
    session.review();
    rig.forward("uplink", frame);
    follow({}, [{ ...NODE, hasLeft: true }]);
    expect(totals.traffic).to.include({ receivedPackets: 4, receivedBytes: 4 * 40 });
    expect([session.peers.size, listAttached().includes("uplink")]).to.deep.equal([0, false]);
    follow({}, [{ ...NODE, address: addressOf(ENDPOINTS.peerUplink, 6) }]);
    expect(session.peers.size, "a peer with an IPv6 address").to.equal(0);
  });
});
