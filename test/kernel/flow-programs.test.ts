import { expect } from "chai";
import { invertTuple } from "../../kernel/conntrack/linux.ts";
import type { Family } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import { ECN, TCP_FLAG } from "../../overlay/flow-cache/kernel/headers.ts";
import type { Connection } from "../../overlay/flow-cache/kernel/model.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { AT, type FrameOptions, fixIpChecksum } from "../support/overlay/flow-cache/flow-frames.ts";
import {
  BPF_F_TEST_SKB_CHECKSUM_COMPLETE,
  DECAPSULATED_FAMILIES,
  ENTRANCES,
  type Entrance,
  FlowRig,
  type RunOptions,
} from "../support/overlay/flow-cache/flow-rig.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import type { Protocol } from "../support/traffic/raw-socket.ts";
import { until } from "../support/wait.ts";

const KINDS = [4, 6].flatMap((family) => ["tcp", "udp"].map((name) => [name, family] as [Protocol, Family]));
const TUNNELS_AND_NAT = ["vxlan", "wireguard"].flatMap((tunnel) => [false, true].map((nat) => [tunnel, nat] as const));
const TC_ACT_UNSPEC = -1;

function needsDecapsulation(context: Mocha.Context, family: Family): void {
  if (!DECAPSULATED_FAMILIES.includes(family)) skipBecause(context, "needs Linux 6.3");
}

/** Sends a frame through the kernel and then through the cache, and compares the results. */
function expectSameAsKernel(rig: FlowRig, at: Entrance, connection: Connection, frame: Buffer): void {
  rig.datapath.terms.revoke();
  const hits = rig.countHits(at, connection);
  const byKernel = rig.normalize(at, rig.forward(at, frame));
  expect(rig.countHits(at, connection)).to.equal(hits);
  expect(rig.normalize(at, rig.forward(at, frame))).to.equal(byKernel);
  expect(rig.countHits(at, connection)).to.equal(hits + 1);
}

describe("the flow cache's programs for leased connections", () => {
  let rig: FlowRig;
  let rawRig: FlowRig;
  const isTaken = (at: Entrance, connection: Connection, inner?: FrameOptions, outer?: FrameOptions) =>
    rig.run(at, rig.build(at, connection, inner, outer)).isTaken;
  const takeEnds = () => rig.datapath.takeEvents(1000).filter(({ kind }) => kind === "ended");

  function expectFallback(at: Entrance, frame: Buffer, title: string, options?: RunOptions): void {
    const { verdict, frame: after } = rig.run(at, frame, options);
    expect([verdict, after.toString("hex")], title).to.deep.equal([TC_ACT_UNSPEC, frame.toString("hex")]);
  }

  before(function () {
    needsRoot.call(this);
    rig = new FlowRig().silenceEnds();
    rawRig = new FlowRig({ tunnel: "wireguard" }).silenceEnds();
  });
  beforeEach(() => takeEnds());
  after(() => {
    for (const each of [rig, rawRig]) each?.[Symbol.dispose]();
  });

  for (const [protocol, family] of KINDS) {
    for (const [tunnel, nat] of TUNNELS_AND_NAT) {
      it(`sends the same bytes as the kernel: ${tunnel}, ${protocol}, IPv${family}${nat ? ", NAT" : ""}`, () => {
        const host = tunnel === "vxlan" ? rig : rawRig;
        const random = seededRandom(SEED);
        const below = (limit: number) => Math.floor(random() * limit);
        const connection = host.lease(protocol, family, nat);
        for (let round = 0; round < 40; round++) {
          const payload = Uint8Array.from({ length: round < 4 ? round : below(1300) }, () => below(256));
          const inner = { payload, trafficClass: below(256), ttl: 2 + below(254) };
          const outer = { hasUdpChecksum: round % 2 === 0 };
          for (const at of ENTRANCES)
            expectSameAsKernel(host, at, connection, host.build(at, connection, inner, outer));
        }
      });
    }

    it(`keeps the device's checksum of a received packet correct: ${protocol}, IPv${family}`, function () {
      needsDecapsulation(this, family);
      for (const nat of [false, true]) {
        const frame = rig.build("uplink", rig.lease(protocol, family, nat));
        try {
          // The kernel compares the sum with the packet after the run.
          expect(rig.run("uplink", frame, { flags: BPF_F_TEST_SKB_CHECKSUM_COMPLETE }).isTaken).to.equal(true);
        } catch (error) {
          if (hasErrno(error, "EINVAL")) skipBecause(this, "needs Linux 6.11");
          throw error;
        }
      }
    });

    for (const at of ENTRANCES) {
      it(`leaves a packet with any other header to the kernel: ${protocol}, IPv${family}, from the ${at}`, function () {
        if (at === "uplink") needsDecapsulation(this, family);
        const connection = rig.lease(protocol, family);
        const good = rig.build(at, connection, {}, { hasUdpChecksum: false });
        for (const [title, frame] of listDamagedFrames(good, at, protocol, family)) {
          expect(rig.run(at, good).isTaken, `the frame before ${title}`).to.equal(true);
          // The peer's lease covers the outer headers, whatever connection the packet belongs to.
          const hasOuterHeaders =
            at === "uplink" && frame.subarray(0, AT.inner + AT.ip).equals(good.subarray(0, AT.inner + AT.ip));
          const result = hasOuterHeaders ? rig.run(at, frame) : undefined;
          if (result?.isUnpacked) expect(result.frame.toHex(), title).to.equal(frame.subarray(AT.inner).toHex());
          else expectFallback(at, frame, title);
        }
        expectFallback(at, good, "another link", { link: rig.network.indexOf("tunnel") });
        expectFallback(at, good, "a mark", { mark: 1 });
        expect(takeEnds()).to.deep.equal([]);
      });
    }
  }

  it("keeps a UDP checksum of zero through NAT", () => {
    const connection = rig.lease("udp", 4, true);
    const none = { hasUdpChecksum: false };
    for (const at of ENTRANCES) expectSameAsKernel(rig, at, connection, rig.build(at, connection, none, none));
  });

  it("leaves a wrong or unverifiable outer UDP checksum to the kernel", () => {
    for (const [protocol, family] of KINDS.filter(([, each]) => DECAPSULATED_FAMILIES.includes(each))) {
      const frame = rig.build("uplink", rig.lease(protocol, family));
      expect(rig.run("uplink", frame).isTaken).to.equal(true);
      frame.writeUInt16BE(frame.readUInt16BE(AT.outerUdp + 6) ^ 0x10, AT.outerUdp + 6);
      expectFallback("uplink", frame, `${protocol}, IPv${family}`);
    }
    expect(isTaken("uplink", rig.lease("udp", 4), { hasUdpChecksum: false })).to.equal(false);
  });

  it("takes only the ECN combinations that decapsulation leaves unchanged", () => {
    const taken = [0, 1, 2, 3].map((outer) =>
      [0, 1, 2, 3].filter((inner) =>
        isTaken("uplink", rig.lease("udp", 4), { trafficClass: inner }, { trafficClass: outer }),
      ),
    );
    expect(taken).to.deep.equal([[0, 1, 2, 3], [1], [1, 2, 3], [3]]);
    const marked = rig.build("uplink", rig.lease("udp", 4), { trafficClass: 2 }, { trafficClass: ECN.congested });
    expect(rig.forward("uplink", marked)[AT.ip + 1]).to.equal(ECN.congested);
  });

  it("caches the packets that it leaves to the VXLAN driver after their decapsulation", () => {
    for (const [protocol, family] of KINDS) {
      const connection = rig.lease(protocol, family, true);
      const marked = rig.build("uplink", connection, { trafficClass: 2 }, { trafficClass: ECN.congested });
      rig.forward("uplink", marked);
      for (const frame of [marked, rig.build("uplink", connection)])
        expectSameAsKernel(rig, "uplink", connection, frame);
      rig.forward("uplink", rig.build("uplink", connection, { tcpFlags: TCP_FLAG.rst }));
      expect(takeEnds()).to.have.length(protocol === "tcp" ? 1 : 0);
    }
  });

  it("gives consecutive packets consecutive outer identifications, as GRO requires", () => {
    const frame = rig.build("container", rig.lease("tcp", 4));
    const [first = 0, second] = [1, 2].map(() => rig.run("container", frame).frame.readUInt16BE(AT.ip + 4));
    expect(second).to.equal((first + 1) & 0xffff);
  });

  it("takes no packet larger than one that the kernel has forwarded, and lets none overtake it", () => {
    const [small, large, larger] = [10, 500, 501].map((bytes) => ({ payload: new Uint8Array(bytes) }));
    // The peer's own lease must cover all sizes.
    rig.lease("tcp", 4, false, larger);
    for (const at of ENTRANCES) {
      const connection = rig.lease("tcp", 4, false, small);
      expect([small, large, small].map((size) => isTaken(at, connection, size))).to.deep.equal([true, false, false]);
      for (const size of [large, small]) rig.forward(at, rig.build(at, connection, size));
      expect([small, large, larger].map((size) => isTaken(at, connection, size))).to.deep.equal([true, true, false]);
    }
  });

  it("counts the packets that it forwards, and their IP length", () => {
    const connection = rig.lease("udp", 4, false, { payload: new Uint8Array(100) });
    for (const at of ["container", "container", "uplink"] as const) {
      rig.forward(at, rig.build(at, connection, { payload: new Uint8Array(72) }));
    }
    const common = { id: connection.original.sourcePort, ended: undefined };
    const expected = [
      { ...common, isReply: false, packets: 2, bytes: 200 },
      { ...common, isReply: true, packets: 1, bytes: 100 },
    ];
    expect(rig.datapath.entries().filter(({ id }) => id === common.id)).to.have.deep.members(expected);
    expect(rig.datapath.delete(connection)).to.deep.equal(expected);
    expect(rig.datapath.delete(connection)).to.deep.equal([]);
    expect(rig.run("container", rig.build("container", connection)).isTaken).to.equal(false);
  });

  for (const [title, rule] of [
    ["drops", "drop"],
    ["marks", "meta mark set 1"],
    ["remarks the DSCP of", "ip dscp set af11"],
    ["changes the TTL of", "ip ttl set 9"],
  ] as const) {
    it(`grants no lease if a rule ${title} the flow's packets`, () => {
      const connection = rig.lease("udp", 4);
      const other = rig.lease("udp", 4);
      rig.addRules("forward", `ip protocol udp ct original proto-src ${connection.original.sourcePort} ${rule}`);
      rig.datapath.terms.revoke();
      for (const at of ENTRANCES) {
        // Frames stay in order, so the first frame has been handled when the second arrives.
        if (rule === "drop") rig.tap(at).send(rig.build(at, connection));
        else rig.forward(at, rig.build(at, connection));
        rig.forward(at, rig.build(at, other));
        expect([isTaken(at, connection), isTaken(at, other)]).to.deep.equal([false, true]);
      }
    });
  }

  it("grants no lease on a network that allows none", () => {
    rig.setPorts({ allowsLeases: false });
    const connection = rig.lease("udp", 4, true);
    rig.setPorts();
    expect(ENTRANCES.map((at) => isTaken(at, connection))).to.deep.equal([false, false]);
  });

  it("repeats the priority that a rule sets", () => {
    const connection = rig.describe("udp", 4);
    rig.datapath.insert(1, connection);
    rig.addRules("forward", `udp sport ${connection.original.sourcePort} meta priority set 1:7`);
    rig.forward("container", rig.build("container", connection));
    expect(rig.run("container", rig.build("container", connection))).to.include({ isTaken: true, priority: 0x10007 });
  });

  it("ends an entry whose packets leave with another tuple", () => {
    const { original } = rig.describe("udp", 4, true);
    const connection = { original, reply: invertTuple(original) };
    rig.datapath.insert(7, connection);
    rig.forward("container", rig.build("container", connection));
    expect(isTaken("container", connection)).to.equal(false);
    expect(takeEnds()).to.deep.equal([{ kind: "ended", id: 7, reason: "translation" }]);
  });

  for (const [title, tcpFlags, reason] of [
    ["SYN", TCP_FLAG.syn, "closing"],
    ["FIN", TCP_FLAG.fin | TCP_FLAG.ack, "closing"],
    ["RST", TCP_FLAG.rst, "reset"],
    ["RST with ACK", TCP_FLAG.rst | TCP_FLAG.ack, "reset"],
  ] as const) {
    it(`ends an entry at a ${title}, and reports ${reason} once`, () => {
      for (const at of ENTRANCES) {
        const connection = rig.lease("tcp", 4, true);
        const results = [{ tcpFlags }, { tcpFlags }, {}].map((options) => isTaken(at, connection, options));
        expect(results).to.deep.equal([reason === "reset", false, false]);
        expect(takeEnds()).to.deep.equal([{ kind: "ended", id: connection.original.sourcePort, reason }]);
        expect(rig.datapath.lookup(connection).map(({ ended }) => ended)).to.have.members([reason, undefined]);
      }
    });
  }

  it("forwards no RST from another tunnel endpoint", () => {
    const connection = rig.lease("tcp", 4);
    const frame = rig.build("uplink", connection, { tcpFlags: TCP_FLAG.rst }, { hasUdpChecksum: false });
    frame.writeUInt8(99, AT.ip + 15);
    expectFallback("uplink", fixIpChecksum(frame, AT.ip), "the RST");
    expect([isTaken("uplink", connection), takeEnds()]).to.deep.equal([true, []]);
  });

  it("forwards no RST after a revocation or after the agent's deadline", () => {
    for (const stop of [() => rig.datapath.terms.revoke(), () => rig.grant(0)]) {
      const connection = rig.lease("tcp", 4);
      stop();
      expect(isTaken("container", connection, { tcpFlags: TCP_FLAG.rst })).to.equal(false);
      expect(takeEnds()).to.deep.equal([{ kind: "ended", id: connection.original.sourcePort, reason: "closing" }]);
      rig.grant();
    }
  });

  it("ends a lease at the agent's deadline, and grants none after it", async () => {
    rig.grant(50);
    const connection = rig.lease("tcp", 4);
    await until(() => !isTaken("container", connection), "the lease ends");
    rig.forward("container", rig.build("container", connection));
    expect(isTaken("container", connection)).to.equal(false);
    rig.grant();
    rig.forward("container", rig.build("container", connection));
    expect(isTaken("container", connection)).to.equal(true);
  });

  it("lets a lease expire, and still forwards an RST", async () => {
    using brief = new FlowRig({ leaseMs: 1 }).silenceEnds();
    const connection = brief.lease("tcp", 4);
    await until(() => !brief.run("tunnel", brief.build("tunnel", connection)).isTaken, "the lease ends");
    expect(brief.run("tunnel", brief.build("tunnel", connection, { tcpFlags: TCP_FLAG.rst })).isTaken).to.equal(true);
  });
});

type Damage = readonly [title: string, offset: number, flippedBits: number];

function listIpv4Damage(name: string, at: number): Damage[] {
  return [
    [`${name} version`, at, 0x10],
    [`${name} options`, at, 0x03],
    [`${name} length`, at + 3, 1],
    [`${name} more fragments`, at + 6, 0x20],
    [`${name} fragment offset`, at + 7, 1],
    [`${name} protocol`, at + 9, 0x80],
    [`${name} source`, at + 15, 0x80],
    [`${name} destination`, at + 19, 0x80],
  ];
}

function listEthernetDamage(name: string, at: number): Damage[] {
  return Array.from({ length: 14 }, (_, index) => [`${name} Ethernet byte ${index}`, at + index, 0x40]);
}

function listInnerDamage(start: number, protocol: Protocol, family: Family): Damage[] {
  const ip = start + AT.ip;
  const transport = ip + (family === 4 ? 20 : 40);
  const ipv4: Damage[] = [...listIpv4Damage("IPv4", ip), ["DSCP", ip + 1, 0x10], ["TTL 1", ip + 8, 65]];
  const ipv6: Damage[] = [
    ["IPv6 version", ip, 0x10],
    ["DSCP", ip, 0x01],
    ["IPv6 length", ip + 5, 1],
    ["extension header", ip + 6, protocol === "tcp" ? 6 : 17],
    ["hop limit 1", ip + 7, 65],
    ...Array.from({ length: 32 }, (_, index): Damage => [`IPv6 address byte ${index}`, ip + 8 + index, 0x80]),
  ];
  const tcp: Damage[] = [
    ["short TCP header", transport + 12, 0x10],
    ["TCP header beyond the packet", transport + 12, 0xa0],
    ["no TCP flag", transport + 13, TCP_FLAG.ack],
  ];
  return [
    ...listEthernetDamage("inner", start),
    ...(family === 4 ? ipv4 : ipv6),
    ["source port", transport, 0x80],
    ["destination port", transport + 2, 0x80],
    ...(protocol === "tcp" ? tcp : [["UDP length", transport + 5, 1] as const]),
  ];
}

/** Each frame has one defect. Header checksums are correct unless they are the defect. */
function listDamagedFrames(good: Buffer, at: Entrance, protocol: Protocol, family: Family): [string, Buffer][] {
  const start = at === "uplink" ? AT.inner : 0;
  const ipv4Headers = [...(at === "uplink" ? [AT.ip] : []), ...(family === 4 ? [start + AT.ip] : [])];
  const outer: Damage[] = [
    ...listEthernetDamage("outer", 0),
    ...listIpv4Damage("outer", AT.ip),
    ["VXLAN port", AT.outerUdp + 3, 1],
    ["outer UDP length", AT.outerUdp + 5, 1],
    ...Array.from({ length: 8 }, (_, index): Damage => [`VXLAN byte ${index}`, AT.vxlan + index, 0x04]),
  ];
  const flip = (offset: number, bits: number): Buffer => {
    const frame = Buffer.from(good);
    frame.writeUInt8(frame.readUInt8(offset) ^ bits, offset);
    return frame;
  };
  const damage = [...(at === "uplink" ? outer : []), ...listInnerDamage(start, protocol, family)];
  return [
    ...damage.map(([title, offset, bits]): [string, Buffer] => [
      title,
      ipv4Headers.reduce(fixIpChecksum, flip(offset, bits)),
    ]),
    ...ipv4Headers.map((offset): [string, Buffer] => [`header checksum at ${offset}`, flip(offset + 10, 1)]),
    ["padding", Buffer.concat([good, Buffer.alloc(1)])],
    ["truncation", good.subarray(0, -1)],
    ["truncated headers", good.subarray(0, start + (family === 4 ? 38 : 58))],
  ];
}
