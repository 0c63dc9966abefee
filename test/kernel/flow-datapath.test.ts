import { expect } from "chai";
import { listForeignPriorities } from "../../kernel/links/clsact.ts";
import { hasTcx } from "../../kernel/links/tcx.ts";
import { setClsactFilter } from "../../kernel/range-filter/clsact.ts";
import { formatIp, parsePrefix } from "../../lib/address.ts";
import { runSteps } from "../../lib/scheduling/steps.ts";
import { readKernelClockNs } from "../../overlay/flow-cache/kernel/control.ts";
import { Datapath } from "../../overlay/flow-cache/kernel/datapath.ts";
import { detachFilters, findFilters } from "../../overlay/flow-cache/kernel/filters.ts";
import { TCP_FLAG } from "../../overlay/flow-cache/kernel/headers.ts";
import { MAX_CONNECTIONS } from "../../overlay/flow-cache/kernel/model.ts";
import { recoverLeftovers } from "../../overlay/flow-cache/kernel/recover.ts";
import { detachAll } from "../../overlay/flow-cache/leftovers.ts";
import { byLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";
import { AT } from "../support/overlay/flow-cache/flow-frames.ts";
import { FlowRig, OLD_KERNEL, PEER, runIn, SERVER_PORT } from "../support/overlay/flow-cache/flow-rig.ts";
import { encodeEndpoint, Message, RawSocket } from "../support/traffic/raw-socket.ts";
import { until } from "../support/wait.ts";

const UDP_SEGMENT = [17, 103] as const;
/** A classic BPF filter that passes every packet on. */
const FOREIGN_FILTER = "bpf da bytecode '1,6 0 0 4294967295'";

describe("the flow cache's data path", () => {
  let rig: FlowRig;
  const onHost = (script: string) => runIn(rig.network.host, script);
  const showQdiscs = (dev: string) => onHost(`tc qdisc show dev ${dev}`);
  const detach = (index: number) => detachFilters(rig.network.host, index);
  const findLinks = () => [...new Set(findFilters(rig.network.host).map(({ link }) => link))];

  before(needsRoot);
  beforeEach(() => {
    rig = new FlowRig();
  });
  afterEach(() => rig[Symbol.dispose]());

  describe("with sockets", () => {
    const OFFLOADS = {
      "with all offloads": [],
      "with software segmentation and checksums": ["tx off"],
      "with GRO": ["tx off", "gro on"],
    };
    const CASES = Object.entries(OFFLOADS).flatMap(([title, settings]) => [
      { title, settings, options: {} },
      { title: `${title}, on an old kernel`, settings, options: OLD_KERNEL },
    ]);

    /** Sends a stream in one direction, in pieces that become GSO packets. */
    function transfer(from: RawSocket, to: RawSocket): void {
      const data = Buffer.from(Uint32Array.from({ length: 10_000 }, (_, index) => index).buffer);
      const copy = Buffer.alloc(data.length);
      for (let round = 0; round < 20; round++) {
        for (let sent = 0, received = 0; received < data.length;) {
          if (sent < data.length) sent += from.send(data.subarray(sent));
          received += to.receive(copy.subarray(received));
        }
        expect(copy.equals(data)).to.equal(true);
      }
    }

    /** Sends five GSO packets of three datagrams each. */
    function transferSegmented(from: RawSocket, to: RawSocket): void {
      const buffer = Buffer.alloc(3000);
      from.set(UDP_SEGMENT, 1000);
      for (let round = 0; round < 5; round++) {
        from.send(Buffer.alloc(2500, round));
        expect([1, 2, 3].map(() => to.receive(buffer))).to.deep.equal([1000, 1000, 500]);
        expect(buffer[0]).to.equal(round);
      }
    }

    for (const { title, settings, options } of CASES) {
      for (const family of [4, 6] as const) {
        it(`carries translated IPv${family} streams and segmented datagrams ${title}`, () => {
          rig[Symbol.dispose]();
          rig = new FlowRig(options);
          const { container, host, peer } = rig.network;
          for (const setting of settings) {
            runIn(host, `ethtool -K uplink ${setting}; ethtool -K container ${setting}`);
            runIn(peer, `ethtool -K eth0 ${setting}`);
          }
          const open = (protocol: "tcp" | "udp") => {
            const server = rig.own(RawSocket.serve(peer, protocol, family, SERVER_PORT));
            const client = rig.own(RawSocket.open(container, protocol, family));
            const port = 30_000;
            container.setSysctl("net/ipv4/ip_local_port_range", `${port}\t${port}`);
            const connection = rig.describe(protocol, family, true, port);
            client.connect(
              encodeEndpoint(formatIp(connection.original.destination), connection.original.destinationPort),
            );
            return { server, client, connection };
          };

          const tcp = open("tcp");
          const accepted = rig.own(tcp.server.accept());
          rig.datapath.insert(1, tcp.connection);
          transfer(tcp.client, accepted);
          transfer(accepted, tcp.client);
          const [sending, receiving] = rig.datapath.lookup(tcp.connection);
          expect(sending?.bytes).to.be.above(400_000);
          expect(receiving?.bytes).to.be.above(400_000);

          const udp = open("udp");
          rig.datapath.insert(2, udp.connection);
          udp.client.send(Buffer.from("hello"));
          udp.server.connect(udp.server.receiveMessage().sender);
          transferSegmented(udp.client, udp.server);
          transferSegmented(udp.server, udp.client);
          expect(rig.countHits("container", udp.connection)).to.equal(4);
          expect(rig.countHits("uplink", udp.connection)).to.be.at.least(3);
          for (const end of [container, peer]) {
            const errors = runIn(end, "nstat -asz '*CsumErrors' | awk 'NR > 1 { sum += $2 } END { print sum }'");
            expect(errors.trim()).to.equal("0");
          }
        });
      }
    }
  });

  describe("events", () => {
    beforeEach(() => rig.silenceEnds());

    it("wakes the event loop for a busy flow, with the tuple with which its packets arrive", async () => {
      for (const [family, at] of [
        [4, "container"],
        [6, "uplink"],
      ] as const) {
        const connection = rig.describe("udp", family, true);
        rig.forward("container", rig.build("container", connection));
        let isAwake = false;
        const woken = rig.datapath.waitForEvents().then(() => {
          isAwake = true;
        });
        for (let turn = 0; turn < 20; turn++) await Bun.sleep(1);
        expect(isAwake).to.equal(false);
        // Fewer than 8 samples in 600 packets have a probability below 10^-24.
        for (let count = 0; count < 600; count++) rig.forward(at, rig.build(at, connection));
        await woken;
        const isSenderLocal = at === "container";
        const expected = { kind: "busy", tuple: connection[isSenderLocal ? "original" : "reply"], isSenderLocal };
        expect(rig.datapath.takeEvents(1000)[0]).to.deep.equal(expected);
      }
    });

    it("reports no connection for short flows, SYNs or the host's own packets", () => {
      for (let flow = 0; flow < 200; flow++) {
        const frame = rig.build("container", rig.describe("udp", 4));
        for (let count = 0; count < 7; count++) rig.forward("container", frame);
      }
      const connection = rig.describe("tcp", 4);
      const own = rig.own(RawSocket.open(rig.network.host, "udp", 4));
      const message = new Message(Buffer.from("x"), encodeEndpoint(formatIp(connection.original.destination), 9));
      const syn = rig.build("container", connection, { tcpFlags: TCP_FLAG.syn });
      for (let count = 0; count < 600; count++) rig.forward("container", syn);
      for (let count = 0; count < 600; count++) own.sendMessage(message);
      expect(rig.datapath.takeEvents(1000)).to.deep.equal([]);
    });

    it("does not report a long flow whose packets are too far apart", async () => {
      using brief = new FlowRig({ watchWindowNs: 1n }).silenceEnds();
      const frame = brief.build("container", brief.describe("udp", 4));
      for (let burst = 0; burst < 60; burst++) {
        for (let count = 0; count < 7; count++) brief.forward("container", frame);
        const sentAt = readKernelClockNs();
        while (readKernelClockNs() === sentAt) await Bun.sleep(1);
      }
      expect(brief.datapath.takeEvents(1000)).to.deep.equal([]);
    });

    it("keeps events in order around the ring, and keeps ends in the entries when the ring is full", () => {
      const connections = Array.from({ length: 6000 }, () => rig.describe("tcp", 4));
      const link = rig.network.indexOf("container");
      for (let round = 0; round < 2; round++) {
        for (const [id, connection] of connections.entries()) {
          rig.datapath.insert(id, connection);
          rig.run("container", rig.build("container", connection, { tcpFlags: TCP_FLAG.syn }), { link });
        }
        const events = [...rig.datapath.takeEvents(10), ...rig.datapath.takeEvents(10_000)];
        expect(events.length).to.be.within(5000, 5999);
        expect(events.every((event, index) => event.kind === "ended" && event.id === index)).to.equal(true);
        expect(rig.datapath.entries().filter(({ ended }) => ended === "closing")).to.have.length(6000);
      }
    });

    it("ends a wait when it is closed", async () => {
      const waits = [rig.datapath.waitForEvents()];
      await Bun.sleep(1);
      rig.datapath.close();
      const other = new Datapath(rig.network.host);
      waits.push(other.waitForEvents());
      other.close();
      await Promise.all([...waits, other.waitForEvents()]);
      expect(other.takeEvents(1)).to.deep.equal([]);
    });
  });

  it("inserts both directions or neither when it is full", () => {
    const first = rig.describe("udp", 4);
    rig.datapath.insert(0, { original: first.original, reply: first.original });
    for (let id = 1; id < MAX_CONNECTIONS; id++) rig.datapath.insert(id, rig.describe("udp", 4));
    const refused = rig.describe("udp", 4);
    expect(() => rig.datapath.insert(0, refused)).to.throw(/the map is full/);
    expect(rig.datapath.lookup(refused)).to.deep.equal([]);
    expect(rig.datapath.entries()).to.have.length(2 * MAX_CONNECTIONS - 1);
  });

  it("never sends torn headers while another CPU rewrites the entry", async () => {
    rig.silenceEnds();
    // Packets with this DSCP get another priority and MAC address. Without a peer, frames leave as the entry says.
    onHost(`ip rule add tos 0x10 table 9; ip route add default via 198.18.2.77 table 9
      ip neigh add 198.18.2.77 dev tunnel lladdr 06:77:77:77:77:77`);
    rig.addRules("forward", "ip dscp 4 meta priority set 7:7");
    rig.datapath.deletePeer(PEER);
    const connection = rig.lease("udp", 4);
    const frames = [0, 0x10].map((trafficClass) => rig.build("container", connection, { trafficClass }));
    const [frame = Buffer.alloc(0)] = frames;
    const addressing = (sent: ReturnType<FlowRig["run"]>) => `${sent.frame.toString("hex", 0, AT.ip)} ${sent.priority}`;
    const expected = addressing(rig.run("container", frame));
    const script = `
      const { RawSocket } = await import(${JSON.stringify(import.meta.resolve("../support/traffic/raw-socket.ts"))});
      const { openLinux } = await import(${JSON.stringify(import.meta.resolve("../../kernel/linux.ts"))});
      const socket = RawSocket.capture(openLinux(), "eth0");
      const frames = ${JSON.stringify(frames.map((each) => [...each]))}.map((bytes) => Uint8Array.from(bytes));
      for (const parent = process.ppid; process.ppid === parent; ) for (const frame of frames) socket.send(frame);`;
    const writer = rig.network.container.enter(() => Bun.spawn([process.execPath, "-e", script]));
    try {
      const link = rig.network.indexOf("container");
      await until(() => !rig.run("container", frame, { link }).isTaken, "the entry changes");
      const sent = new Set<string>();
      for (let count = 0; count < byLevel(50_000, 1_000_000) || sent.size === 0; count++) {
        const result = rig.run("container", frame, { link });
        if (result.isTaken) sent.add(addressing(result));
      }
      expect([...sent]).to.deep.equal([expected]);
    } finally {
      writer.kill();
      await writer.exited;
    }
  });

  describe("filters", () => {
    /** A link that has a clsact qdisc gets tc filters, even on a kernel with tcx. */
    const useClsact = (): number => {
      onHost("tc qdisc replace dev uplink clsact");
      rig.datapath.attach(rig.network.idOf("uplink"), "uplink");
      return rig.network.indexOf("uplink");
    };

    it("adds a qdisc only on a kernel without tcx, and leaves nothing behind", () => {
      const link = { index: rig.network.indexOf("uplink"), name: "uplink" };
      expect(rig.datapath.attach(link, "uplink")).to.equal(true);
      expect(showQdiscs("uplink").includes("clsact")).to.equal(!hasTcx(rig.network.host, link));
      expect(rig.datapath.isAttached(link.index, "uplink")).to.equal(true);
      detach(link.index);
      expect(rig.datapath.isAttached(link.index, "uplink")).to.equal(false);
      expect(findLinks()).not.to.include(link.index);
      expect(showQdiscs("uplink")).not.to.include("clsact");
    });

    it("attaches idempotently, and notices a removal", () => {
      const index = useClsact();
      expect(rig.datapath.attach({ index, name: "uplink" }, "uplink")).to.equal(true);
      expect(
        onHost("tc filter show dev uplink ingress").match(/pref 65535 .* handle \S+ dcos_fc_take_u/g),
      ).to.have.length(1);
      expect(listForeignPriorities(rig.network.host, { index, name: "uplink" }, "ingress")).to.deep.equal([]);
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(true);
      onHost("tc filter del dev uplink egress");
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(false);
      for (const link of [index, index, 999]) detach(link);
      expect(findLinks()).not.to.include(index);
      expect(rig.datapath.isAttached(999, "uplink")).to.equal(false);
      expect(() => rig.datapath.attach({ index: 999, name: "missing" }, "uplink")).to.throw(/ENODEV/);
    });

    it("runs after other filters, and keeps a qdisc that another program uses or has added", () => {
      const index = rig.network.indexOf("uplink");
      onHost(`tc qdisc replace dev uplink clsact; tc filter add dev uplink ingress ${FOREIGN_FILTER}`);
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(!hasTcx(rig.network.host, { index, name: "uplink" }));
      rig.datapath.attach({ index, name: "uplink" }, "uplink");
      expect(onHost("tc filter show dev uplink ingress")).to.match(/bytecode.*dcos_fc_take_u/s);
      detach(index);
      expect(onHost("tc filter show dev uplink ingress")).to.include("bytecode").and.not.include("dcos_fc");
      onHost("tc filter del dev uplink ingress");
      rig.datapath.attach({ index, name: "uplink" }, "uplink");
      detach(index);
      expect(showQdiscs("uplink")).to.include("clsact");
    });

    it("shares a link with the range filter", () => {
      const link = { index: useClsact(), name: "uplink" };
      for (const ranges of [[parsePrefix("10.0.0.0/8")], []]) setClsactFilter(rig.network.host, link, ranges);
      expect(rig.datapath.isAttached(link.index, "uplink")).to.equal(true);
    });

    for (const [title, role, script] of [
      ["an ingress qdisc", "container", "tc qdisc add dev container ingress"],
      ["a shared block", "uplink", "tc qdisc add dev uplink ingress_block 5 clsact"],
      [
        "a filter in last place",
        "uplink",
        `tc qdisc add dev uplink clsact; tc filter add dev uplink egress pref 65535 ${FOREIGN_FILTER}`,
      ],
    ] as const) {
      it(`refuses the ${role} link if it has ${title}`, () => {
        detach(rig.network.indexOf(role));
        onHost(script);
        const before = showQdiscs(role);
        expect(rig.datapath.attach(rig.network.idOf(role), role === "uplink" ? role : "port")).to.equal(false);
        detach(rig.network.indexOf(role));
        expect(showQdiscs(role)).to.equal(before);
      });
    }
  });

  it("recovers the links and connections of another run in its own namespace only, and stops that run", () => {
    using other = new FlowRig().silenceEnds();
    const untouched = other.lease("udp", 4);
    rig.silenceEnds();
    const [plain, translated] = [rig.lease("udp", 6), rig.lease("tcp", 4, true)];
    rig.run("uplink", rig.build("uplink", translated, { tcpFlags: TCP_FLAG.rst }));
    const links = (["tunnel", "container", "neighbor", "uplink"] as const).map((name) => rig.network.indexOf(name));
    expect(findLinks()).to.have.members(links);
    expect(rig.run("container", rig.build("container", plain)).isTaken).to.equal(true);

    using leftovers = recoverLeftovers(rig.network.host);
    expect(leftovers.connections).to.have.deep.members([
      { ...plain, wasReset: false },
      { ...translated, wasReset: true },
    ]);
    rig.forward("container", rig.build("container", plain));
    expect(rig.run("container", rig.build("container", plain)).isTaken).to.equal(false);
    expect(other.run("container", other.build("container", untouched)).isTaken).to.equal(true);
    runSteps(detachAll(rig.network.host));
    using nothing = recoverLeftovers(rig.network.host);
    expect([findLinks(), nothing.edges, nothing.connections]).to.deep.equal([[], [], []]);
    expect(onHost("tc qdisc")).not.to.include("clsact");
  });
});
