import { expect } from "chai";
import { FAMILIES, type Family, formatIp } from "../../../../lib/address.ts";
import { ECN, TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { RawFlow, readCounter } from "../../traffic/raw-flow.ts";
import { until } from "../../wait.ts";
import { AT, type FrameOptions, fixIpChecksum, normalizeTunneled } from "./flow-frames.ts";
import {
  DECAPSULATED_FAMILIES,
  ENTRANCES,
  type Entrance,
  FlowRig,
  OLD_KERNEL,
  PEER,
  type RigOptions,
  runIn,
  SERVER_PORT,
  useOneCpu,
} from "./flow-rig.ts";
import { addressOf, ENDPOINTS, TUNNEL } from "./tunnel-network.ts";

const EMPTY: FrameOptions = { payload: new Uint8Array() };

/** Checks the programs for the entries of a peer, without an agent. */
export function describeCachedPeers(): void {
  describe("a cached peer", () => {
    let rig: FlowRig;
    const countHits = (at: Entrance) =>
      rig.datapath.readPeer(PEER)[at === "container" ? "sentPackets" : "receivedPackets"];

    /** Returns true if the cache forwarded the frame. */
    function isCached(at: Entrance, frame: Buffer): boolean {
      const before = countHits(at);
      rig.forward(at, frame);
      return countHits(at) > before;
    }

    function open(family: Family, port: number): RawFlow {
      const { container: client, peer: server } = rig.network;
      const address = formatIp(addressOf(ENDPOINTS.peer, family));
      return rig.own(RawFlow.open("tcp", { client, server, address, port }));
    }

    function addOuterRule(hook: "input" | "output", statement: string): void {
      rig.network.host.nftables.run([
        "add table inet outer",
        `add chain inet outer c { type filter hook ${hook} priority 0; }`,
        `add rule inet outer c udp dport ${TUNNEL.port} ${statement}`,
      ]);
    }

    /** Without ranges, the programs learn no edge, so all inner packets take the kernel's path. */
    function start(options?: RigOptions): void {
      rig?.[Symbol.dispose]();
      rig = new FlowRig(options);
      rig.setPorts({ ranges: [] });
    }

    function expectCarried(family: Family, setting: string): void {
      const { container, host, peer } = rig.network;
      runIn(host, `ethtool -K uplink ${setting}; ethtool -K container ${setting}`);
      runIn(peer, `ethtool -K eth0 ${setting}`);
      for (let round = 0; round < 20; round++) {
        const flow = open(family, SERVER_PORT + round);
        for (const end of ["client", "server"] as const) flow.transfer(1 + 10_000 * round, end);
        flow.finish();
      }
      expect(countHits("container")).to.be.at.least(40);
      if (DECAPSULATED_FAMILIES.includes(family)) expect(countHits("uplink")).to.be.at.least(20);
      for (const end of [container, host, peer]) expect(readCounter(end, "TcpInCsumErrors")).to.equal(0);
    }

    beforeEach(() => start());
    afterEach(() => rig[Symbol.dispose]());

    for (const family of FAMILIES) {
      it(`gets the same IPv${family} bytes as from the kernel, including the outer source port`, () => {
        rig.silenceEnds();
        const ports = new Set<number>();
        for (let round = 0; round < 20; round++) {
          const connection = rig.describe("tcp", family, round % 2 === 0);
          const options = { payload: new Uint8Array(60 * round), trafficClass: 13 * round, tcpFlags: TCP_FLAG.ack };
          const frame = rig.build("container", connection, options);
          // The flow label replaces the ports in the hash.
          if (family === 6) frame[AT.ip + 3] = 1 + round;
          // While any namespace traces nftables, the kernel hashes a connection's first packet before NAT.
          rig.datapath.terms.revoke();
          rig.forward("container", frame);
          rig.datapath.terms.revoke();
          const byKernel = rig.forward("container", frame);
          expect(countHits("container")).to.equal(round);
          expect(normalizeTunneled(rig.forward("container", frame))).to.equal(normalizeTunneled(byKernel));
          expect(countHits("container")).to.equal(round + 1);
          ports.add(byKernel.readUInt16BE(AT.outerUdp));

          const reply = rig.build("uplink", connection, { ...options, ...EMPTY }, { hasUdpChecksum: round % 4 < 2 });
          const received = rig.forward("uplink", reply);
          expect(rig.forward("uplink", reply).toString("hex")).to.equal(received.toString("hex"));
          expect(countHits("uplink")).to.equal(DECAPSULATED_FAMILIES.includes(family) ? round + 1 : 0);
        }
        expect(ports.size).to.be.above(10);
      });

      for (const [title, setting, options] of [
        ["all offloads", "tx on", {}],
        ["software checksums and GRO", "tx off gro on", {}],
        ["an old kernel", "tx off", OLD_KERNEL],
      ] as const) {
        it(`carries short IPv${family} connections and streams with ${title}`, () => {
          start(options);
          expectCarried(family, setting);
        });
      }
    }

    it("sends and receives both families under one lease", () => {
      rig.silenceEnds();
      for (const at of ["container", "uplink"] as const) {
        const frames = FAMILIES.map((family) => rig.build(at, rig.describe("tcp", family), EMPTY));
        const forward = (frame: Buffer) =>
          at === "container" ? normalizeTunneled(rig.forward(at, frame)) : rig.forward(at, frame).toString("hex");
        const byKernel = frames.map(forward);
        expect(frames.map(forward), at).to.deep.equal(byKernel);
        expect(countHits(at), at).to.equal(at === "container" ? 2 : DECAPSULATED_FAMILIES.length);
      }
    });

    it("leaves larger packets and marked packets to the kernel", () => {
      rig.silenceEnds();
      const [tcp, udp, marked] = [rig.describe("tcp", 4), rig.describe("udp", 4), rig.describe("tcp", 4)];
      rig.addRules("forward", `tcp sport ${marked.original.sourcePort} meta mark set 1`);
      const send = (connection = tcp, bytes = 100) =>
        isCached("container", rig.build("container", connection, { payload: new Uint8Array(bytes) }));
      expect([send(), send(), send(udp, 10), send(marked), send(marked)]).to.deep.equal([
        false,
        true,
        true,
        false,
        false,
      ]);
      expect([send(tcp, 101), send(tcp, 101)]).to.deep.equal([false, true]);
    });

    it("receives every segment except one with a congestion mark", () => {
      rig.silenceEnds();
      const connection = rig.describe("tcp", 4);
      rig.forward("container", rig.build("container", connection));
      const receive = (inner: FrameOptions, outer?: FrameOptions) =>
        [1, 2].map(() => isCached("uplink", rig.build("uplink", connection, inner, outer))).at(-1);
      expect(receive({ ...EMPTY, tcpFlags: TCP_FLAG.syn | TCP_FLAG.ack })).to.equal(true);
      expect(receive(EMPTY)).to.equal(true);
      expect(receive({ payload: Uint8Array.of(1) }), "data").to.equal(true);
      expect(receive({ ...EMPTY, trafficClass: ECN.capable0 }, { trafficClass: ECN.congested }), "congestion").to.equal(
        false,
      );
      for (const flag of [TCP_FLAG.fin, TCP_FLAG.rst])
        expect(receive({ ...EMPTY, tcpFlags: flag | TCP_FLAG.ack }), `flag ${flag}`).to.equal(true);
    });

    it("lets no packet overtake one that it has left to the VXLAN driver", () => {
      const frame = rig.build("uplink", rig.silenceEnds().describe("udp", 4));
      expect([isCached("uplink", frame), isCached("uplink", frame)]).to.deep.equal([false, true]);
      const larger = rig.build("uplink", rig.describe("udp", 4), { payload: new Uint8Array(500) });
      // Each CPU has its own queue, and a test run leaves its packet in none.
      using _ = useOneCpu();
      const unpacked = [frame, larger, frame].map((each) => rig.run("uplink", each, { staysQueued: true }).isUnpacked);
      expect(unpacked).to.deep.equal([true, false, false]);
      expect([isCached("uplink", frame), isCached("uplink", frame)]).to.deep.equal([false, true]);
    });

    it("takes nothing that differs in an outer header from the packet that the kernel accepted", () => {
      const connection = rig.silenceEnds().describe("tcp", 4);
      const good = rig.build("uplink", connection, EMPTY, { hasUdpChecksum: false });
      rig.forward("uplink", good);
      expect(rig.run("uplink", good).isUnpacked).to.equal(true);
      // The MAC addresses, the TTL without its checksum, the port, the VNI and the inner destination MAC address.
      for (const offset of [0, 6, AT.ip + 8, AT.outerUdp + 3, AT.vxlan + 6, AT.inner + 5]) {
        const damaged = Buffer.from(good);
        damaged.writeUInt8(good.readUInt8(offset) ^ 4, offset);
        expect(rig.run("uplink", damaged).isUnpacked, `byte ${offset}`).to.equal(false);
      }
      const forged = Buffer.from(good);
      forged.writeUInt8(99, AT.ip + 15);
      expect(rig.run("uplink", fixIpChecksum(forged, AT.ip)).isUnpacked, "the source address").to.equal(false);
    });

    it("still applies the rules for the inner packets to each connection", () => {
      rig.addRules("forward", `tcp dport ${SERVER_PORT + 1} reject with tcp reset`);
      for (let round = 0; round < 3; round++) open(4, SERVER_PORT).finish();
      expect(countHits("container")).to.be.above(0);
      expect(() => open(4, SERVER_PORT + 1)).to.throw(/refused/i);
    });

    for (const [at, hook] of [
      ["container", "output"],
      ["uplink", "input"],
    ] as const) {
      for (const statement of ["drop", "meta mark set 1"]) {
        it(`gets no lease after a revocation if the ${hook} hook has the rule "${statement}"`, () => {
          const frame = rig.build(at, rig.silenceEnds().describe("tcp", 4), EMPTY);
          expect([isCached(at, frame), isCached(at, frame)]).to.deep.equal([false, true]);
          addOuterRule(hook, statement);
          rig.datapath.terms.revoke();
          for (let count = 0; count < 5; count++) rig.tap(at).send(frame);
          // A datagram that takes the same queues shows that the frames have been handled.
          rig.network.host.nftables.run(["flush chain inet outer c"]);
          rig.forward(at, rig.build(at, rig.describe("udp", 4), { payload: new Uint8Array(500) }));
          expect(countHits(at)).to.equal(1);
        });
      }

      it(`asks the ${hook} hook again when its lease has expired`, async () => {
        start({ leaseMs: 50 });
        rig.silenceEnds();
        const frame = rig.build(at, rig.describe("tcp", 4), EMPTY);
        await until(() => [1, 2].some(() => isCached(at, frame)), "a lease");
        await until(() => !isCached(at, frame), "the end of the lease");
      });
    }

    it("repeats the priority of each packet", () => {
      const [plain, urgent] = [rig.silenceEnds().describe("tcp", 4), rig.describe("tcp", 4)];
      rig.addRules("forward", `tcp sport ${urgent.original.sourcePort} meta priority set 1:5`);
      const sent = [plain, plain, urgent, urgent].map((each) => isCached("container", rig.build("container", each)));
      expect(sent).to.deep.equal([false, true, false, true]);
    });

    it("gets no lease if the kernel chooses other source ports", () => {
      rig.silenceEnds().network.host.setSysctl("net/ipv4/ip_local_port_range", "2000\t3000");
      const frame = rig.build("container", rig.describe("tcp", 4));
      expect([1, 2, 3].map(() => isCached("container", frame))).to.deep.equal([false, false, false]);
    });

    it("also carries the packets of leased connections, until a trace or its deletion", () => {
      const connection = rig.silenceEnds().lease("tcp", 4);
      const forwardBoth = () => ENTRANCES.map((at) => isCached(at, rig.build(at, connection)));
      expect(forwardBoth()).to.deep.equal([true, true]);
      rig.datapath.terms.pauseForTrace();
      expect([...forwardBoth(), ...forwardBoth()]).not.to.include(true);
      rig.grant();
      expect([...forwardBoth(), ...forwardBoth()]).to.deep.equal([false, false, true, true]);
      rig.datapath.deletePeer(PEER);
      forwardBoth();
      expect(rig.run("uplink", rig.build("uplink", connection))).to.include({ isTaken: false, isUnpacked: false });
      // A trace also keeps the connection from renewing its lease.
      expect(ENTRANCES.map((at) => rig.countHits(at, connection))).to.deep.equal([3, 3]);
    });
  });
}
