import { expect } from "chai";
import { invertTuple } from "../../kernel/conntrack/linux.ts";
import { listForeignPriorities } from "../../kernel/links/clsact.ts";
import { hasTcx } from "../../kernel/links/tcx.ts";
import { setClsactFilter } from "../../kernel/range-filter/clsact.ts";
import { setTcxFilter } from "../../kernel/range-filter/tcx.ts";
import { formatIp, parsePrefix } from "../../lib/address.ts";
import { BpfDatapath } from "../../overlay/flow-cache/kernel/bpf-datapath.ts";
import { readKernelClockNs } from "../../overlay/flow-cache/kernel/control.ts";
import { MAX_CONNECTIONS } from "../../overlay/flow-cache/kernel/datapath.ts";
import { TCP_FLAG } from "../../overlay/flow-cache/kernel/headers.ts";
import { createFlowKernel } from "../../overlay/flow-cache/kernel/linux.ts";
import { byLevel } from "../support/level.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { AT } from "../support/overlay/flow-cache/flow-frames.ts";
import { FlowRig, OLD_KERNEL, runIn, SERVER_PORT } from "../support/overlay/flow-cache/flow-rig.ts";
import { encodeEndpoint, Message, RawSocket } from "../support/traffic/raw-socket.ts";
import { until } from "../support/wait.ts";

const UDP_SEGMENT = [17, 103] as const;
/** A classic BPF filter that passes every packet on. */
const FOREIGN_FILTER = "bpf da bytecode '1,6 0 0 4294967295'";

describe("the flow cache's data path", () => {
  let rig: FlowRig;
  const onHost = (script: string) => runIn(rig.network.host, script);
  const showQdiscs = (dev: string) => onHost(`tc qdisc show dev ${dev}`);

  before(needsRoot);
  beforeEach(() => {
    rig = new FlowRig();
  });
  afterEach(() => rig[Symbol.dispose]());

  it("passes the trial, which changes nothing in its own namespace", async () => {
    const before = onHost("ip -o link; tc qdisc");
    expect(await createFlowKernel(rig.network.host).trial()).to.equal(undefined);
    expect(onHost("ip -o link; tc qdisc")).to.equal(before);
  });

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

    it("wakes the event loop for a busy flow, with its tuple after NAT", async () => {
      for (const family of [4, 6] as const) {
        const connection = rig.describe("udp", family, true);
        let isAwake = false;
        const woken = rig.datapath.waitForEvents().then(() => {
          isAwake = true;
        });
        for (let turn = 0; turn < 20; turn++) await Bun.sleep(1);
        expect(isAwake).to.equal(false);
        // Fewer than 8 samples in 600 packets have a probability below 10^-24.
        for (let count = 0; count < 600; count++) rig.forward("container", rig.build("container", connection));
        await woken;
        const links = { tunnel: rig.network.indexOf("tunnel"), from: rig.network.indexOf("container") };
        const expected = { kind: "candidate", tuple: invertTuple(connection.reply), ...links };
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
      const other = new BpfDatapath(rig.network.host);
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
    // Packets with this DSCP take a route on which most words of the headers differ.
    onHost(`ip rule add tos 0x10 table 9; ip route add default via 198.18.2.77 table 9
      ip neigh add 198.18.2.77 dev tunnel lladdr 06:77:77:77:77:77
      bridge fdb add 06:77:77:77:77:77 dev tunnel dst 198.18.3.77 port 7777 vni 77
      ip neigh add 198.18.3.77 dev uplink lladdr 06:66:66:66:66:66`);
    const connection = rig.lease("udp", 4);
    const frames = [0, 0x10].map((trafficClass) => rig.build("container", connection, { trafficClass }));
    const [frame = Buffer.alloc(0)] = frames;
    const addressing = (sent: Buffer) =>
      sent.toString("hex", 0, 12) + sent.toString("hex", 26, 38) + sent.toString("hex", AT.vxlan, 64);
    const expected = addressing(rig.run("container", frame).frame);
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
        if (result.isTaken) sent.add(addressing(result.frame));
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
      rig.datapath.attach(rig.network.indexOf("uplink"), "uplink");
      return rig.network.indexOf("uplink");
    };

    it("adds a qdisc only on a kernel without tcx, and leaves nothing behind", () => {
      const link = { index: rig.network.indexOf("uplink"), name: "uplink" };
      expect(rig.datapath.attach(link.index, "uplink")).to.equal(true);
      expect(showQdiscs("uplink").includes("clsact")).to.equal(!hasTcx(rig.network.host, link));
      expect(rig.datapath.isAttached(link.index, "uplink")).to.equal(true);
      rig.datapath.detach(link.index);
      expect(rig.datapath.isAttached(link.index, "uplink")).to.equal(false);
      expect(createFlowKernel(rig.network.host).findLinks()).not.to.include(link.index);
      expect(showQdiscs("uplink")).not.to.include("clsact");
    });

    it("attaches idempotently, and notices a removal", () => {
      const index = useClsact();
      expect(rig.datapath.attach(index, "uplink")).to.equal(true);
      expect(
        onHost("tc filter show dev uplink ingress").match(/pref 65535 .* handle \S+ dcos_fc_take_w/g),
      ).to.have.length(1);
      expect(listForeignPriorities(rig.network.host, { index, name: "uplink" }, "ingress")).to.deep.equal([]);
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(true);
      onHost("tc filter del dev uplink egress");
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(false);
      for (const link of [index, index, 999]) rig.datapath.detach(link);
      expect(createFlowKernel(rig.network.host).findLinks()).not.to.include(index);
      expect(rig.datapath.isAttached(999, "uplink")).to.equal(false);
      expect(() => rig.datapath.attach(999, "uplink")).to.throw(/does not exist/);
    });

    it("runs after other filters, and keeps a qdisc that another program uses or has added", () => {
      const index = rig.network.indexOf("uplink");
      onHost(`tc qdisc replace dev uplink clsact; tc filter add dev uplink ingress ${FOREIGN_FILTER}`);
      expect(rig.datapath.isAttached(index, "uplink")).to.equal(!hasTcx(rig.network.host, { index, name: "uplink" }));
      rig.datapath.attach(index, "uplink");
      expect(onHost("tc filter show dev uplink ingress")).to.match(/bytecode.*dcos_fc_take_w/s);
      rig.datapath.detach(index);
      expect(onHost("tc filter show dev uplink ingress")).to.include("bytecode").and.not.include("dcos_fc");
      onHost("tc filter del dev uplink ingress");
      rig.datapath.attach(index, "uplink");
      rig.datapath.detach(index);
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
      ["a rate limit", "tunnel", "tc qdisc add dev tunnel root tbf rate 1mbit burst 10k limit 10k"],
      ["a filter", "tunnel", `tc qdisc add dev tunnel clsact; tc filter add dev tunnel ingress ${FOREIGN_FILTER}`],
      ["an IPv6 underlay", "tunnel", "ip link del tunnel; ip link add tunnel type vxlan id 1 dstport 9 local fd00::1"],
    ] as const) {
      it(`refuses the ${role} link if it has ${title}`, () => {
        rig.datapath.detach(rig.network.indexOf(role));
        onHost(script);
        const before = showQdiscs(role);
        expect(rig.datapath.attach(rig.network.indexOf(role), role)).to.equal(false);
        rig.datapath.detach(rig.network.indexOf(role));
        expect(showQdiscs(role)).to.equal(before);
      });
    }

    it("refuses a tunnel that has another tcx program", function () {
      const { host } = rig.network;
      const link = { index: rig.network.indexOf("tunnel"), name: "tunnel" };
      if (!hasTcx(host, link)) skipBecause(this, "needs Linux 6.6");
      setTcxFilter(host, link, [parsePrefix("10.0.0.0/8")]);
      expect(rig.datapath.isAttached(link.index, "tunnel")).to.equal(false);
      expect(rig.datapath.attach(link.index, "tunnel")).to.equal(false);
    });

    it("notices a rate limit that is added to the tunnel later", () => {
      onHost("tc qdisc add dev tunnel root tbf rate 1mbit burst 10k limit 10k");
      expect(rig.datapath.isAttached(rig.network.indexOf("tunnel"), "tunnel")).to.equal(false);
    });
  });

  it("recovers the links and connections of another run in its own namespace only, and stops that run", () => {
    using other = new FlowRig().silenceEnds();
    const untouched = other.lease("udp", 4);
    rig.silenceEnds();
    const [plain, translated] = [rig.lease("udp", 6), rig.lease("tcp", 4, true)];
    rig.run("uplink", rig.build("uplink", translated, { tcpFlags: TCP_FLAG.rst }));
    const kernel = createFlowKernel(rig.network.host);
    const links = (["tunnel", "container", "uplink"] as const).map((role) => rig.network.indexOf(role));
    expect(kernel.findLinks()).to.have.members(links);
    expect(rig.run("container", rig.build("container", plain)).isTaken).to.equal(true);

    const leftovers = kernel.recover();
    expect(leftovers.links).to.have.members(links);
    expect(leftovers.connections).to.have.deep.members([
      { ...plain, wasReset: false },
      { ...translated, wasReset: true },
    ]);
    rig.forward("container", rig.build("container", plain));
    expect(rig.run("container", rig.build("container", plain)).isTaken).to.equal(false);
    expect(other.run("container", other.build("container", untouched)).isTaken).to.equal(true);
    for (const link of leftovers.links) kernel.detach(link);
    expect(kernel.recover()).to.deep.equal({ links: [], connections: [] });
    expect(onHost("tc qdisc")).not.to.include("clsact");
  });
});
