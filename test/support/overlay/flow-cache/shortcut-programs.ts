import { expect } from "chai";
import { type Family, formatIp, parseIp } from "../../../../lib/address.ts";
import { TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { addressOf, ENDPOINTS } from "../../../../overlay/flow-cache/kernel/trial-network.ts";
import { countRouted, RawFlow, readCounter } from "../../traffic/raw-flow.ts";
import type { Protocol } from "../../traffic/raw-socket.ts";
import { TEST_LIMIT_MS } from "../../wait.ts";
import { normalizeTunneled } from "./flow-frames.ts";
import { type Entrance, FlowRig, findTestSymbols, OLD_KERNEL, runIn, SERVER_PORT } from "./flow-rig.ts";

const FAMILIES = [4, 6] as const;
const PROTOCOLS = ["tcp", "udp"] as const;
const ENTRANCES = ["container", "uplink"] as const;
const SYN = { tcpFlags: TCP_FLAG.syn, payload: new Uint8Array() };

/** Checks the programs of the shortcut, without an agent. */
export function describeShortcutPrograms(): void {
  describe("the shortcut", () => {
    let rig: FlowRig;
    let nextPort = 40_000;

    function start(options = {}): void {
      rig?.[Symbol.dispose]();
      rig = new FlowRig({ ...options, symbols: findTestSymbols() });
      rig.network.openShortcut(rig.datapath, TEST_LIMIT_MS);
    }

    /** Tells the programs that the current rules have been examined. */
    function grant(terms = {}): void {
      const ruleset = rig.network.host.nftables.generation();
      rig.datapath.shortcut.setTerms({ routeMs: TEST_LIMIT_MS, ruleset, ...terms });
    }

    const describeFlow = (protocol: Protocol, family: Family, nat = false) =>
      rig.describe(protocol, family, nat, nextPort++);
    const countAll = () => countRouted(rig.network.host, 4) + countRouted(rig.network.host, 6);

    /** Returns true if the frame came out without being forwarded by the host's IP stack. */
    function isShort(at: Entrance, frame: Buffer): boolean {
      const before = countAll();
      rig.forward(at, frame);
      return countAll() === before;
    }

    function open(protocol: Protocol, family: Family, port = SERVER_PORT): RawFlow {
      const { container: client, peer: server } = rig.network;
      const address = formatIp(addressOf(ENDPOINTS.peer, family));
      return rig.own(RawFlow.open(protocol, { client, server, address, port }));
    }

    beforeEach(() => start());
    afterEach(() => rig[Symbol.dispose]());

    for (const family of FAMILIES) {
      it(`sends and delivers the same IPv${family} bytes as the kernel`, () => {
        rig.silenceEnds();
        // Every second hash shows how the kernel chooses source ports, but all IPv6 frames have the same hash.
        for (let count = 0; count < 60; count++) {
          rig.forward("container", rig.build("container", describeFlow("udp", 4)));
          rig.datapath.revoke();
        }
        const countSent = () => rig.datapath.readPeer("02:00:00:00:02:02").sentPackets;
        const sentBefore = countSent();
        for (let round = 0; round < 40; round++) {
          const connection = describeFlow(round % 2 === 0 ? "tcp" : "udp", family);
          const options = { payload: new Uint8Array(31 * round).fill(round), trafficClass: 4 * round, ttl: 2 + round };
          const forwardBoth = () => [
            normalizeTunneled(rig.forward("container", rig.build("container", connection, options))),
            rig.forward("uplink", rig.build("uplink", connection, options)).toString("hex"),
          ];
          grant();
          const before = countAll();
          // The first packet earns the peer's lease, and the second one uses it.
          const short = [forwardBoth(), forwardBoth()];
          expect(countAll()).to.equal(before);
          grant({ routeMs: 0, pausesPeers: true });
          const byKernel = forwardBoth();
          expect(countAll()).to.equal(before + 2);
          expect(short).to.deep.equal([byKernel, byKernel]);
        }
        expect(countSent() - sentBefore).to.be.above(10);
      });

      for (const [title, setting, options] of [
        ["all offloads", "tx on", {}],
        ["software checksums and GRO", "tx off gro on", {}],
        ["an old kernel", "tx off gro on", OLD_KERNEL],
      ] as const) {
        it(`carries IPv${family} streams in order with ${title}`, () => {
          start(options);
          const { container, host, peer } = rig.network;
          runIn(host, `ethtool -K uplink ${setting}; ethtool -K container ${setting}`);
          runIn(peer, `ethtool -K eth0 ${setting}`);
          for (let round = 0; round < 20; round++) {
            const flow = open("tcp", family, SERVER_PORT + round);
            for (const end of ["client", "server"] as const) flow.transfer(1 + 10_000 * round, end);
            flow.finish();
          }
          expect(countAll()).to.equal(0);
          for (const end of [container, host, peer]) expect(readCounter(end, "TcpInCsumErrors")).to.equal(0);
        });
      }

      it(`leaves IPv${family} connections that conntrack knows to the kernel`, () => {
        rig.silenceEnds();
        for (const protocol of PROTOCOLS) {
          const [translated, picked] = [describeFlow(protocol, family, true), describeFlow(protocol, family)];
          grant({ routeMs: 0 });
          rig.forward("container", rig.build("container", picked));
          grant();
          for (const connection of [translated, picked])
            for (const at of ENTRANCES)
              expect(isShort(at, rig.build(at, connection)), `${protocol} ${at}`).to.equal(false);
        }
      });

      it(`takes no IPv${family} packet from a foreign source, with a mark, near its end or beyond the MTU`, () => {
        const connection = describeFlow("udp", family);
        const from = (source: string) => ({
          ...connection,
          original: { ...connection.original, source: parseIp(source) },
        });
        const isTaken = (frame: Buffer, options = {}) => rig.run("container", frame, options).isTaken;
        const plain = rig.build("container", connection);
        expect(isTaken(plain)).to.equal(true);
        const sources = family === 4 ? ["198.18.2.9", "198.19.1.2"] : ["2001:db8:2::9", "2001:db9:1::2"];
        for (const source of sources) expect(isTaken(rig.build("container", from(source))), source).to.equal(false);
        expect(isTaken(plain, { mark: 1 }), "a mark").to.equal(false);
        expect(isTaken(rig.build("container", connection, { ttl: 1 })), "the TTL").to.equal(false);
        const large = rig.build("container", connection, { payload: new Uint8Array(1450) });
        expect([isTaken(large), isTaken(plain)], "the MTU").to.deep.equal([false, true]);
      });

      it(`follows the kernel's IPv${family} routes and routing rules after a revocation`, () => {
        const frame = rig.build("container", describeFlow("udp", family));
        const server = formatIp(addressOf(ENDPOINTS.peer, family));
        for (const object of [
          `route add blackhole ${server}`,
          `route add ${server} dev uplink`,
          `rule add to ${server} prohibit`,
        ]) {
          expect(rig.run("container", frame).isTaken).to.equal(true);
          for (const [command, isTaken] of [
            [object, false],
            [object.replace("add", "delete"), true],
          ] as const) {
            runIn(rig.network.host, `ip -${family} ${command}`);
            rig.datapath.revoke();
            expect(rig.run("container", frame).isTaken, command).to.equal(isTaken);
          }
        }
      });

      it(`counts IPv${family} connections, refusals and datagram flows at the client`, () => {
        for (let count = 0; count < 3; count++) open("tcp", family).finish();
        const { container: client, peer } = rig.network;
        const address = formatIp(addressOf(ENDPOINTS.peer, family));
        expect(() => RawFlow.open("tcp", { client, server: peer, address, port: 81, serverPort: 82 })).to.throw(
          /refused/i,
        );
        for (let count = 0; count < 2; count++) {
          const flow = open("udp", family, 83);
          flow.exchange(5);
          flow.close();
        }
        const own = formatIp(addressOf(ENDPOINTS.container, family));
        for (const protocol of PROTOCOLS)
          RawFlow.open(protocol, { client: peer, server: client, address: own, port: 84 }).close();
        const edges = rig.datapath.shortcut.takeEdges();
        expect(
          edges.map((edge) => [edge.destinationPort, edge.attempts, edge.accepted, edge.resets]),
        ).to.have.deep.members([
          [80, 3, 3, 0],
          [81, 1, 0, 1],
          [83, 2, 2, 0],
        ]);
        expect(edges.map(({ source, destination }) => `${formatIp(source)} ${formatIp(destination)}`)).to.deep.equal(
          edges.map(() => `${own} ${address}`),
        );
        expect(rig.datapath.shortcut.takeEdges()).to.deep.equal([]);
      });
    }

    it("counts an unanswered connection once, however often its SYN is repeated", () => {
      rig.silenceEnds();
      const syns = [0, 1].map(() => rig.build("container", rig.describe("tcp", 4, false, nextPort++), SYN));
      for (const syn of [...syns, ...syns, ...syns]) expect(isShort("container", syn)).to.equal(true);
      expect(rig.datapath.shortcut.takeEdges().map(({ attempts }) => attempts)).to.deep.equal([2]);
    });

    it("estimates the bytes of both directions", () => {
      const [tcp, udp] = [open("tcp", 4), open("udp", 4)];
      for (const flow of [tcp, udp]) flow.exchange(20_000);
      const edges = rig.datapath.shortcut.takeEdges();
      expect(edges).to.have.length(2);
      for (const { protocol, sentBytes, receivedBytes } of edges) {
        const expected = 20_000 * (protocol === 6 ? 53 : 29);
        // The standard deviation of the sample is below 3 %.
        for (const bytes of [sentBytes, receivedBytes]) expect(bytes).to.be.closeTo(expected, 0.25 * expected);
      }
    });

    it("starts no TCP connection under unexamined rules, or from a port that NAT can choose", () => {
      rig.silenceEnds();
      const startsShort = (port = nextPort++) =>
        isShort("container", rig.build("container", rig.describe("tcp", 4, false, port), SYN));
      const open = rig.build("container", describeFlow("tcp", 4));
      expect([startsShort(), startsShort(32_768), startsShort(32_767)]).to.deep.equal([true, true, false]);
      grant({ ruleset: undefined });
      expect([startsShort(), isShort("container", open)]).to.deep.equal([false, true]);
      grant();
      rig.addRules("forward", "counter");
      const noticesAtOnce = findTestSymbols().ruleset !== undefined;
      expect([startsShort(), isShort("container", open)]).to.deep.equal([!noticesAtOnce, true]);
    });

    it("gives a direct connection to the kernel if a translated one has its tuple", () => {
      rig.silenceEnds();
      for (const [protocol, port] of [
        ["tcp", 50_000],
        ["udp", 5060],
      ] as const) {
        const direct = rig.describe(protocol, 4, false, port);
        const virtual = { ...direct, original: { ...direct.original, destination: parseIp("203.0.113.9") } };
        rig.addRules("prerouting", `ip daddr 203.0.113.9 dnat ip to ${formatIp(direct.original.destination)}`);
        grant();
        const [first, second] = [virtual, direct].map((each) =>
          rig.forward("container", rig.build("container", each, SYN)),
        );
        const sourcePortAt = 50 + 34;
        expect(first?.readUInt16BE(sourcePortAt)).to.equal(port);
        expect(second?.readUInt16BE(sourcePortAt)).to.not.equal(port);
      }
    });

    it("ends with its terms, and for a link that is deleted", () => {
      const frame = rig.build("container", describeFlow("udp", 4));
      const isTaken = () => rig.run("container", frame).isTaken;
      grant({ routeMs: 1 });
      Bun.sleepSync(20);
      expect(isTaken()).to.equal(false);
      grant();
      expect(isTaken()).to.equal(true);
      rig.datapath.shortcut.deleteLink(rig.network.indexOf("container"));
      rig.datapath.revoke();
      expect(isTaken()).to.equal(false);
    });
  });
}
