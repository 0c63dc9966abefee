import { expect } from "chai";
import { invertTuple, type Tuple } from "../../../../kernel/conntrack/linux.ts";
import { FAMILIES, type Family, formatIp, parseIp } from "../../../../lib/address.ts";
import { runSteps } from "../../../../lib/scheduling/steps.ts";
import { EGRESS_TABLE } from "../../../../overlay/egress.ts";
import { readLinks } from "../../../../overlay/flow-cache/kernel/edges/table.ts";
import { PROTOCOL } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { RawFlow, readCounter } from "../../traffic/raw-flow.ts";
import { retrySync } from "../../wait.ts";
import { describeEnds } from "./edge-ends.ts";
import {
  answer,
  countAll,
  counted,
  describeFlow,
  edges,
  establish,
  type Flow,
  hasFlow,
  isShort,
  listEdges,
  OTHER,
  open,
  readEntry,
  rig,
  SYN,
  send,
  start,
  takePort,
  UNKNOWN_MAC,
} from "./edge-rig.ts";
import {
  addEthernetHeader,
  buildFragments,
  buildIcmp,
  buildPacket,
  type FrameOptions,
  IPV4_FLAG,
} from "./flow-frames.ts";
import {
  ENTRANCES,
  type Entrance,
  findTestSymbols,
  OLD_KERNEL,
  PEER,
  runIn,
  SERVER_PORT,
  useOneCpu,
} from "./flow-rig.ts";
import { addressOf, ENDPOINTS, macOf } from "./tunnel-network.ts";

const PROTOCOLS = ["tcp", "udp"] as const;
const TUNNELS = ["vxlan", "wireguard"] as const;
const ICMP = { 4: { errors: [3, 11, 12], echo: 8 }, 6: { errors: [1, 2, 3, 4], echo: 128 } } as const;

/** Checks the programs and the maps of edges, without an agent. */
export function describeEdgePrograms(): void {
  describe("an edge", () => {
    afterEach(() => rig?.[Symbol.dispose]());

    for (const family of FAMILIES) {
      for (const tunnel of TUNNELS) describe(`over IPv${family} and ${tunnel}`, () => describePackets(family, tunnel));
      describe(`over IPv${family}`, () => {
        describe("with sockets", () => describeSockets(family));
        describe("with crafted frames", () => {
          beforeEach(() => {
            start();
            rig.silenceEnds();
          });
          describeLearning(family);
          describeAdmission(family);
          describeEnds(family);
        });
      });
    }

    it("estimates the bytes of both directions", () => {
      start();
      for (const protocol of PROTOCOLS) open(protocol, 4).exchange(20_000);
      runSteps(edges.sweep());
      expect(counted).to.have.length(2);
      for (const { protocol, sentBytes, receivedBytes } of counted) {
        const expected = 20_000 * (protocol === PROTOCOL.tcp ? 53 : 29);
        // The standard deviation of the sample is below 3 %.
        for (const bytes of [sentBytes, receivedBytes]) expect(bytes).to.be.closeTo(expected, 0.25 * expected);
      }
    });
  });
}

function describePackets(family: Family, tunnel: (typeof TUNNELS)[number]): void {
  /** Waits for the fragments of a datagram that has entered at `at`, and returns their total payload. */
  function receiveFragments(at: Entrance, expected: number): number {
    let bytes = 0;
    while (bytes < expected) bytes += rig.unwrap(at, rig.receive(OTHER[at])).length - (family === 4 ? 20 : 48);
    return bytes;
  }

  beforeEach(() => {
    start({ tunnel });
    rig.silenceEnds();
  });

  it("sends and delivers the same bytes as the kernel, for a client on either side", () => {
    for (let round = 0; round < 40; round++) {
      const flow = describeFlow(round % 2 === 0 ? "tcp" : "udp", family, round % 4 < 2 ? "container" : "uplink");
      const inner = { payload: new Uint8Array(31 * round).fill(round), trafficClass: 4 * round, ttl: 2 + round };
      const forwardBoth = () =>
        [flow.client, OTHER[flow.client]].map((at) => rig.normalize(at, rig.forward(at, rig.build(at, flow, inner))));
      rig.datapath.terms.pauseForTrace();
      const before = countAll();
      const byKernel = forwardBoth();
      expect(countAll()).to.equal(before + 2);
      rig.grant();
      // This packet teaches the flow. A peer earns its leases in the next round, and uses them in the last one.
      send(flow, inner);
      const taught = countAll();
      expect([forwardBoth(), forwardBoth()]).to.deep.equal([byKernel, byKernel]);
      expect(countAll()).to.equal(taught);
    }
    if (tunnel === "vxlan") expect(rig.datapath.readPeer(PEER).sentPackets).to.be.at.least(40);
  });

  it("starts later flows without the kernel, and only towards the same server port", () => {
    for (const protocol of PROTOCOLS) {
      for (const client of ENTRANCES) {
        const flows = [SERVER_PORT, SERVER_PORT, SERVER_PORT + 1].map((destinationPort) =>
          describeFlow(protocol, family, client, { destinationPort }),
        );
        expect(
          flows.map((flow) => send(flow, SYN)),
          `${protocol} ${client}`,
        ).to.deep.equal([false, true, false]);
        expect(flows.map((flow) => readEntry(flow) !== undefined)).to.deep.equal([true, false, true]);
        expect(flows.map((flow) => answer(flow))).to.deep.equal([true, true, true]);
        expect(answer(describeFlow(protocol, family, client)), "an answer without a flow").to.equal(false);
      }
    }
  });

  it("carries the fragments of a datagram, however short the last one is", () => {
    const flow = establish("udp", family);
    for (const at of ENTRANCES) {
      for (let rest = 1; rest <= 8; rest++) {
        const inner = { payload: new Uint8Array(2 * 800 - 8 + rest).fill(rest), id: 100 + rest };
        const split = (ttl: number) =>
          buildFragments(at === "container" ? flow.original : flow.reply, 800, { ...inner, ttl });
        const before = countAll();
        const received = split(64).map((packet) => rig.unwrap(at, rig.forward(at, rig.wrap(at, packet))).toHex());
        expect(received, `${at}, ${rest} bytes`).to.deep.equal(split(63).map((packet) => packet.toHex()));
        expect(countAll()).to.equal(before);
      }
    }
  });

  it("gives the kernel a whole datagram if another fragment overtakes its first one, or if it has no flow", () => {
    using _ = useOneCpu();
    const [known, unknown] = [establish("udp", family), describeFlow("udp", family)];
    for (const at of ENTRANCES) {
      for (const [id, flow, order] of [
        [1, known, [1, 0, 2]],
        [2, known, [2, 1, 0]],
        [3, unknown, [0, 1, 2]],
      ] as const) {
        const tuple = at === "container" ? flow.original : flow.reply;
        const [before, sent] = [countAll(), buildFragments(tuple, 800, { payload: new Uint8Array(2000), id })];
        rig.tap(OTHER[at]);
        for (const index of order) rig.tap(at).send(rig.wrap(at, sent[index] ?? Buffer.of()));
        // Conntrack reassembles the datagram, so the host routes it once, and then splits it in its own way.
        expect([receiveFragments(at, 2008), countAll()], `${at}, ${id}`).to.deep.equal([2008, before + 1]);
      }
    }
  });

  it("carries the ICMP errors of its flows, but no other ICMP message", () => {
    const { errors, echo } = ICMP[family];
    for (const protocol of PROTOCOLS) {
      const flow = establish(protocol, family);
      for (const at of ENTRANCES) {
        const own = at === "container" ? flow.original : flow.reply;
        const quote = (changes?: Partial<Tuple>) => buildPacket({ ...invertTuple(own), ...changes });
        const carries = (message: Buffer) => isShort(at, rig.wrap(at, message));
        for (const type of errors) {
          const before = countAll();
          const received = rig.unwrap(at, rig.forward(at, rig.wrap(at, buildIcmp(own, type, quote()))));
          expect([received.toHex(), countAll()]).to.deep.equal([
            buildIcmp(own, type, quote(), { ttl: 63 }).toHex(),
            before,
          ]);
        }
        const [type] = errors;
        const stranger = { ...own.source, value: own.source.value + 7n };
        expect(carries(buildIcmp(own, echo, quote())), "an echo request").to.equal(false);
        expect(carries(buildIcmp(own, type, quote({ sourcePort: 50_000 }))), "another flow").to.equal(false);
        expect(carries(buildIcmp(own, type, quote({ source: stranger }))), "another receiver").to.equal(false);
        expect(carries(buildIcmp({ ...own, source: stranger }, type, quote())), "another sender").to.equal(
          at === "uplink",
        );
      }
    }
  });
}

function describeSockets(family: Family): void {
  for (const [title, setting, rigOptions] of [
    ["all offloads", "tx on", {}],
    ["software checksums and GRO", "tx off gro on", {}],
    ["an old kernel", "tx off gro on", OLD_KERNEL],
  ] as const) {
    it(`carries streams in order with ${title}`, () => {
      start(rigOptions);
      const { container, host, peer } = rig.network;
      runIn(host, `ethtool -K uplink ${setting}; ethtool -K container ${setting}`);
      runIn(peer, `ethtool -K eth0 ${setting}`);
      const before = countAll();
      for (let round = 0; round < 20; round++) {
        const flow = open("tcp", family);
        for (const end of ["client", "server"] as const) flow.transfer(1 + 10_000 * round, end);
        flow.finish();
      }
      expect(countAll() - before, "only the first SYN is routed").to.equal(1);
      for (const end of [container, host, peer]) expect(readCounter(end, "TcpInCsumErrors")).to.equal(0);
    });
  }

  it("counts connections, refusals and datagram flows once, except for the attempt that nftables has seen", () => {
    start();
    const { container, peer } = rig.network;
    const [own, address] = [
      formatIp(addressOf(ENDPOINTS.container, family)),
      formatIp(addressOf(ENDPOINTS.peer, family)),
    ];
    for (let count = 0; count < 3; count++) {
      open("tcp", family);
      expect(() =>
        RawFlow.open("tcp", { client: container, server: peer, address, port: 81, serverPort: 82 }),
      ).to.throw(/refused/i);
      // The client stays open, so that the next one gets another port.
      const datagrams = open("udp", family, 83);
      datagrams.exchange(5);
      datagrams.server.close();
    }
    rig.own(RawFlow.open("tcp", { client: peer, server: container, address: own, port: 84 }));
    runSteps(edges.sweep());
    const rows = counted
      .splice(0)
      .map((edge) => [
        formatIp(edge.source),
        formatIp(edge.destination),
        edge.destinationPort,
        edge.isClientLocal,
        edge.attempts,
        edge.accepted,
        edge.resets,
      ]);
    expect(rows).to.have.deep.members([
      [own, address, 80, true, 2, 3, 0],
      [own, address, 81, true, 2, 0, 3],
      [own, address, 83, true, 2, 3, 0],
      [address, own, 84, false, 0, 1, 0],
    ]);
    open("tcp", family);
    runSteps(edges.sweep());
    const later = counted.filter(({ attempts, accepted, resets }) => attempts + accepted + resets > 0);
    expect(later.map((edge) => [edge.destinationPort, edge.attempts, edge.accepted])).to.deep.equal([[80, 1, 1]]);
  });

  it("keeps a connection open behind a stateful firewall when it is retired, even if the server sends first", () => {
    start();
    const flows = [open("tcp", family), open("tcp", family), open("udp", family)];
    for (const flow of flows.slice(0, 2)) flow.transfer(1_000_000);
    rig.network.host.setSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "0");
    rig.addRules(
      "forward",
      `ct state established meta l4proto { tcp, udp } ct original proto-dst ${SERVER_PORT} accept`,
      "drop",
    );
    rig.datapath.terms.pause();
    runSteps(edges.retire(() => true));
    const before = countAll();
    for (const flow of flows) flow.exchange(5, "server");
    expect(countAll() - before).to.be.at.least(30);
  });
}

function describeLearning(family: Family): void {
  const ip = family === 4 ? "ip" : "ip6";
  const removeMarks = (): void => {
    rig.network.host.nftables.run([`flush chain inet ${EGRESS_TABLE} mark_request`]);
    rig.grant();
  };

  it("has the ports of both ends, and reports each TCP connection that leaves conntrack", () => {
    const port = rig.network.indexOf("container");
    const streams = [establish("tcp", family), establish("tcp", family, "uplink")];
    expect(listEdges(family).map((edge) => [edge.tuple, readLinks(edge)])).to.have.deep.members(
      streams.map(({ request, client }) => [
        { ...request, sourcePort: 0 },
        client === "container" ? [port, 0] : [0, port],
      ]),
    );
    for (const protocol of PROTOCOLS) establish(protocol, family);
    expect(rig.datapath.takeEvents(100)).to.deep.equal(
      streams.map(({ request }) => ({ kind: "learned", tuple: request })),
    );
  });

  it("is not learned from a packet that a rule drops, marks or translates, or that leaves the network", () => {
    using _ = useOneCpu();
    const [server, other] = [addressOf(ENDPOINTS.peer, family), addressOf(ENDPOINTS.neighbor, family)];
    const virtual = { ...server, value: server.value + 7n };
    rig.addRules("forward", "th dport 1 drop", "th dport 2 meta mark set meta mark | 1");
    rig.addRules("prerouting", `th dport 3 dnat ${ip} to ${formatIp(server)}`);
    rig.addRules("postrouting", `th dport 4 snat ${ip} to ${formatIp(other)}`);
    for (const protocol of PROTOCOLS) {
      rig
        .tap("container")
        .send(rig.build("container", describeFlow(protocol, family, "container", { destinationPort: 1 }), SYN));
      for (const changes of [
        { destinationPort: 2 },
        { destinationPort: 3, destination: virtual },
        { destinationPort: 4 },
        { source: parseIp(family === 4 ? "198.19.1.2" : "2001:db9:1::2") },
      ])
        send(describeFlow(protocol, family, "container", changes), SYN);
    }
    rig.setPorts({ ranges: [{ ip: other, length: family === 4 ? 24 : 64 }] });
    for (const client of ENTRANCES) send(describeFlow("tcp", family, client), SYN);
    expect(listEdges(family).map(({ tuple }) => tuple)).to.deep.equal([]);
  });

  it("is not learned from a reply, or from a packet whose ports contradict conntrack", () => {
    for (const protocol of PROTOCOLS) {
      for (const client of ENTRANCES) {
        // The server has the higher port, so its packets look like a client's.
        const flow = describeFlow(protocol, family, client, { sourcePort: SERVER_PORT, destinationPort: takePort() });
        expect([send(flow), answer(flow), send(flow), answer(flow)]).not.to.include(true);
      }
    }
    expect(listEdges(family)).to.have.length(0);
  });

  it("needs the mark of nftables, except for a SYN on a network without a policy", () => {
    removeMarks();
    for (const hasPolicy of [true, false]) {
      rig.setPorts({ guard: { bindAddresses: hasPolicy, bridgeNetfilter: hasPolicy } });
      for (const protocol of PROTOCOLS) send(describeFlow(protocol, family), SYN);
      send(describeFlow("tcp", family, "container", { destinationPort: SERVER_PORT + 1 }));
      const learned = listEdges(family).map(({ tuple }) => [tuple.protocol, tuple.destinationPort]);
      expect(learned).to.deep.equal(hasPolicy ? [] : [[PROTOCOL.tcp, SERVER_PORT]]);
    }
  });

  it("is not learned from a packet that was noted before a revocation", () => {
    using _ = useOneCpu();
    const { host } = rig.network;
    const neighbor = { dev: "tunnel", ip: addressOf(ENDPOINTS.peer, family), mac: PEER, permanent: true };
    for (const revokes of [true, false]) {
      // The packet waits for its neighbor entry, after netfilter and before the learn program.
      host.apply([{ do: "neighbor.delete", neighbor }]);
      const before = countAll();
      rig.tap("container").send(rig.build("container", describeFlow("tcp", family), SYN));
      retrySync(() => expect(countAll()).to.equal(before + 1));
      if (revokes) rig.datapath.terms.revoke();
      host.apply([{ do: "neighbor.replace", neighbor }]);
      rig.receive("uplink");
      expect(listEdges(family)).to.have.length(revokes ? 0 : 1);
    }
  });

  it("is learned within a bridge, but not from a frame that is flooded to another container's port", () => {
    const [own, other] = [macOf(ENDPOINTS.container), macOf(ENDPOINTS.neighbor)];
    const destination = addressOf(ENDPOINTS.neighbor, family);
    const bridge = (mac: string): Flow => {
      const flow = describeFlow("udp", family, "container", { destination });
      rig.tap("neighbor");
      rig.tap("container").send(addEthernetHeader([mac, own], buildPacket(flow.request)));
      rig.receive("neighbor");
      return flow;
    };
    // The rig's bridge bypasses nftables, as it does on a network without a policy.
    expect(hasFlow(bridge(other)), "with a policy").to.equal(false);
    rig.setPorts({ guard: { bindAddresses: false, bridgeNetfilter: false } });
    bridge(UNKNOWN_MAC);
    expect(listEdges(family)).to.have.length(0);
    const { request, reply } = bridge(other);
    const ports = [rig.network.indexOf("container"), rig.network.indexOf("neighbor")] as const;
    expect(listEdges(family).map(readLinks)).to.deep.equal([ports]);
    for (const [link, macs, tuple] of [
      [ports[0], [other, own], request],
      [ports[1], [own, other], reply],
    ] as const) {
      const frame = addEthernetHeader(macs, buildPacket(tuple));
      const result = rig.run("container", frame, { link });
      expect([result.isTaken, result.frame.toHex()]).to.deep.equal([true, frame.toHex()]);
    }
    expect(rig.run("container", addEthernetHeader([UNKNOWN_MAC, own], buildPacket(request))).isTaken).to.equal(false);
  });

  it("leaves a translated connection between its ends to the kernel", () => {
    const { original } = establish("udp", family);
    const direct = { ...original, sourcePort: 20_000 };
    const virtual = { ...direct, destinationPort: 8000 };
    rig.addRules("prerouting", `udp dport 8000 dnat to :${SERVER_PORT}`);
    const connection = { original: virtual, reply: invertTuple(direct) };
    for (const at of [...ENTRANCES, ...ENTRANCES]) expect(isShort(at, rig.build(at, connection)), at).to.equal(false);
  });
}

function describeAdmission(family: Family): void {
  it("takes no packet from another port or MAC address, or with another source", () => {
    const [own, other, gateway] = [macOf(ENDPOINTS.container), macOf(ENDPOINTS.neighbor), macOf(ENDPOINTS.gateway)];
    const neighbor = { link: rig.network.indexOf("neighbor") };
    const flows = [establish("udp", family), establish("udp", family, "uplink"), describeFlow("udp", family)];
    for (const { original, reply } of flows) {
      const [sent, received] = [buildPacket(original), buildPacket(reply)];
      const forged = buildPacket({ ...original, source: addressOf(ENDPOINTS.neighbor, family) });
      const listTaken = () =>
        Object.entries({
          "another port": rig.run("container", addEthernetHeader([gateway, own], sent), neighbor),
          "another container": rig.run("container", addEthernetHeader([gateway, other], sent), neighbor),
          "another source MAC address": rig.run("container", addEthernetHeader([gateway, other], sent)),
          "another destination MAC address": rig.run("container", addEthernetHeader([UNKNOWN_MAC, own], sent)),
          "another source address": rig.run("container", rig.wrap("container", forged)),
          "the container's packet from the tunnel": rig.run("tunnel", rig.wrap("tunnel", sent)),
          "the peer's packet from the port": rig.run("container", rig.wrap("container", received)),
          "another MAC address of the tunnel": rig.run("tunnel", addEthernetHeader([UNKNOWN_MAC, PEER], received)),
        }).flatMap(([title, { isTaken }]) => (isTaken ? title : []));
      // The second round finds the routes that the good packets have stored.
      for (let round = 0; round < 2; round++) {
        expect(listTaken()).to.deep.equal([]);
        expect(rig.run("container", rig.wrap("container", sent)).isTaken).to.equal(true);
        expect(rig.run("tunnel", rig.wrap("tunnel", received)).isTaken).to.equal(true);
      }
    }
  });

  it("takes no packet with a mark, near its end or beyond the MTU", () => {
    const flow = establish("udp", family);
    const fitting = 1450 - (family === 4 ? 28 : 48);
    for (const at of ["container", "tunnel"] as const) {
      const isTaken = (inner: FrameOptions, mark = 0) => rig.run(at, rig.build(at, flow, inner), { mark }).isTaken;
      const sized = (bytes: number) => isTaken({ payload: new Uint8Array(bytes), fragment: IPV4_FLAG.dontFragment });
      expect([isTaken({}), isTaken({}, 1)], `a mark at the ${at}`).to.deep.equal([true, false]);
      expect([isTaken({ ttl: 2 }), isTaken({ ttl: 1 })], `the TTL at the ${at}`).to.deep.equal([true, false]);
      expect([fitting, fitting + 1, 1].map(sized), `the MTU at the ${at}`).to.deep.equal([true, false, true]);
    }
  });

  it("follows the kernel's routes, routing rules and neighbors after a revocation", () => {
    const flow = establish("udp", family);
    const [client, server] = [formatIp(flow.request.source), formatIp(flow.request.destination)];
    const moveClient = (mac: string) => `neighbor replace ${client} dev gateway lladdr ${mac}`;
    for (const [at, change, undo = change.replace("add", "delete")] of [
      ["container", `route add blackhole ${server}`],
      ["container", `route add ${server} dev uplink`],
      ["container", `rule add to ${server} prohibit`],
      ["tunnel", `route add ${client} dev uplink`],
      ["tunnel", moveClient(macOf(ENDPOINTS.neighbor)), moveClient(macOf(ENDPOINTS.container))],
    ] as readonly (readonly ["container" | "tunnel", string, string?])[]) {
      const isTakenAfter = (command: string): boolean => {
        runIn(rig.network.host, `ip -${family} ${command}`);
        rig.datapath.terms.revoke();
        return rig.run(at, rig.build(at, flow)).isTaken;
      };
      expect([change, undo].map(isTakenAfter), change).to.deep.equal([false, true]);
    }
    rig.datapath.setLink(rig.network.indexOf("container"), undefined);
    rig.datapath.terms.revoke();
    expect([send(flow), answer(flow)], "a port that the agent has removed").to.deep.equal([false, false]);
  });

  it("starts no flow under unexamined rules, during a pause, or from a port that NAT can choose", () => {
    const flow = establish("tcp", family);
    const starts = (sourcePort = takePort()) =>
      rig.run("container", rig.build("container", describeFlow("tcp", family, "container", { sourcePort }), SYN))
        .isTaken;
    expect([starts(), starts(32_768), starts(32_767)]).to.deep.equal([true, true, false]);
    establish("tcp", family, "uplink");
    const arrives = (sourcePort: number) => send(describeFlow("tcp", family, "uplink", { sourcePort }), SYN);
    expect([32_768, 32_767].map(arrives)).to.deep.equal([true, false]);
    const resume = rig.datapath.terms.pause();
    expect([starts(), send(flow)]).to.deep.equal([false, true]);
    resume();
    expect(starts()).to.equal(true);
    rig.network.host.nftables.run(["add table inet unexamined"]);
    const noticesAtOnce = findTestSymbols() !== undefined;
    expect([starts(), send(flow)]).to.deep.equal([!noticesAtOnce, true]);
  });

  it("counts an unanswered connection once, however often its SYN is repeated, and a reused port again", () => {
    const reused = establish("tcp", family);
    const flows = [reused, describeFlow("tcp", family), describeFlow("tcp", family)];
    for (const flow of [...flows, ...flows, ...flows]) expect(send(flow, SYN)).to.equal(true);
    runSteps(edges.sweep());
    expect(counted.map(({ attempts, accepted }) => [attempts, accepted])).to.deep.equal([[3, 1]]);
  });

  for (const kind of ["edges", "flows"] as const) {
    it(`leaves new traffic to the kernel if the map of ${kind} is full`, () => {
      const old = establish("udp", family);
      const map = rig.map(`${kind}${family}`);
      const { keyBytes, valueBytes, capacity } = map.spec;
      const count = capacity - 1;
      const keys = Buffer.alloc(count * keyBytes);
      for (let index = 0; index < count; index++) keys.writeUInt32LE(index, index * keyBytes);
      map.setMany({ keys, values: new Uint8Array(count * valueBytes), count }, (_, error) =>
        expect.fail(error.message),
      );
      const sameEdge = describeFlow("udp", family);
      const newEdge = describeFlow("udp", family, "container", { destinationPort: SERVER_PORT + 1 });
      const results = [old, sameEdge, newEdge].map((flow) => [send(flow), answer(flow), send(flow)]);
      expect(results).to.deep.equal([true, kind === "edges", false].map((short) => [short, short, short]));
      map.deleteMany(keys, count);
      expect([send(newEdge), answer(newEdge)]).to.deep.equal([kind === "flows", true]);
    });
  }
}
