import { expect } from "chai";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { runIn } from "../../kernel/namespace-shell.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { casesByLevel, itAtFullLevel } from "../../level.ts";
import { countRouted, MIB, PATTERN, type RawFlow, REQUEST, RESPONSE, readCounter } from "../../traffic/raw-flow.ts";
import { type Family, RawSocket, type SocketOption } from "../../traffic/raw-socket.ts";
import { retry, until } from "../../wait.ts";
import {
  addRules,
  attachBriefly,
  changeBriefly,
  crossPath,
  drain,
  FAMILIES,
  findVeth,
  getClient,
  getServer,
  LEASE_END_MS,
  newPath,
  openCachedFlow,
  openFlow,
  PUBLISHED_PORT,
  selectAddress,
  useRealFrames,
  verifyChecksums,
  vipPath,
  waitForCacheState,
  waitUntilUncached,
} from "./flow-cache-lab.ts";

type Options = Readonly<Record<Family, SocketOption>>;

const TTL: Options = { 4: [0, 2], 6: [41, 16] };
const RECEIVE_TTL: Options = { 4: [0, 12], 6: [41, 51] };
const TRAFFIC_CLASS: Options = { 4: [0, 1], 6: [41, 67] };
const RECEIVE_TRAFFIC_CLASS: Options = { 4: [0, 13], 6: [41, 66] };
const UDP_SEGMENT: SocketOption = [17, 103];
const CHECKSUM_ERRORS = ["IpExtInCsumErrors", "TcpInCsumErrors", "UdpInCsumErrors", "Udp6InCsumErrors"];
const BUFFER = Buffer.alloc(2 ** 16);
const LIMIT_BITS_PER_SECOND = 40e6;
const WAYS = [
  { way: "on an edge", findPath: newPath },
  { way: "with a lease", findPath: crossPath },
] as const;

/** Returns a function that sends one datagram, and returns a field of its IP header on arrival. */
function observeHeader({ client, server, family }: RawFlow, field: Options): () => number | undefined {
  server.set(field[family], 1);
  return () => {
    client.send(REQUEST);
    return server.receiveMessage().control;
  };
}

function transferBothWays(flow: RawFlow, bytes: number): void {
  flow.transfer(bytes, "client");
  flow.transfer(bytes, "server");
}

/** A slow machine only lowers the rate, and the benchmarks cover a rate that is too low. */
function expectLimited(flow: RawFlow, from: "client" | "server"): void {
  const startedAt = performance.now();
  flow.transfer(2 * MIB, from);
  expect((8 * 2 * MIB * 1000) / (performance.now() - startedAt)).to.be.below(1.125 * LIMIT_BITS_PER_SECOND);
}

/** Counts the captured frames that end with a flow's one-byte requests and responses. */
function countCaptured(capture: RawSocket, { clientPort }: RawFlow): readonly [number, number] {
  let [requests, responses] = [0, 0];
  for (let length = capture.tryReceive(BUFFER); length; length = capture.tryReceive(BUFFER)) {
    const datagram = BUFFER.subarray(length - 9, length);
    if (datagram.readUInt16BE(4) !== datagram.length) continue;
    if (datagram.readUInt16BE(0) === clientPort && datagram[8] === REQUEST[0]) requests++;
    if (datagram.readUInt16BE(2) === clientPort && datagram[8] === RESPONSE[0]) responses++;
  }
  return [requests, responses];
}

/** Checks that a cached flow's packets arrive as they do through the kernel. */
export function describeCachedPackets(lab: ClusterLab): void {
  const cases = WAYS.flatMap((way) => FAMILIES.map((family) => ({ ...way, family })));
  for (const { way, findPath, family } of casesByLevel(cases, (each) => each.findPath === newPath)) {
    describe(`packets ${way} over IPv${family}`, () => {
      it("bypass the IP stack of both hosts", async () => {
        for (const protocol of ["udp", "tcp"] as const) await openCachedFlow(lab, protocol, findPath(lab, family));
        await waitForCacheState(lab, "active");
      });

      it("bypass it in a stream that GRO joins", async () => {
        await useRealFrames(lab);
        const path = findPath(lab, family);
        const flow = await openCachedFlow(lab, "tcp", path);
        const readReceived = (kernel: Kernel) => readCounter(kernel, family === 4 ? "IpInReceives" : "Ip6InReceives");
        const count = () => [
          readReceived(path.client) + readReceived(path.server),
          ...lab.kernels.map((host) => countRouted(host, family)),
        ];
        await retry(() => {
          const before = count();
          flow.transfer(4 * MIB);
          const [received = 0, ...routed] = count().map((value, index) => value - (before[index] ?? 0));
          expect(Math.max(...routed)).to.be.below(received / 10);
        });
      });

      it("appear in captures on the uplink, on the veth and in the container", async () => {
        const flow = await openCachedFlow(lab, "udp", findPath(lab, family));
        const captures = [
          RawSocket.capture(lab.host(2), "eth0"),
          RawSocket.capture(lab.host(2), findVeth(lab, getServer(lab))),
          RawSocket.capture(getServer(lab).kernel, "eth0"),
        ].map((capture) => lab.keep(capture));
        flow.exchange(20);
        for (const capture of captures) expect(countCaptured(capture, flow)).to.deep.equal([20, 20]);
      });

      it("lose two hops, and expire on either host", async () => {
        const path = findPath(lab, family);
        const flow = await openCachedFlow(lab, "udp", path);
        expect(observeHeader(flow, RECEIVE_TTL)()).to.equal(62);
        const countErrors = () => readCounter(path.client, family === 4 ? "IcmpInTimeExcds" : "Icmp6InTimeExcds");
        for (const hops of [1, 2]) {
          const before = countErrors();
          // The hosts limit the rate of ICMP errors.
          await until(async () => {
            await flow.waitUntilCached(lab.kernels);
            flow.client.set(TTL[family], hops);
            flow.client.send(REQUEST);
            flow.client.set(TTL[family], 64);
            expect(drain(flow.server, 20), `a datagram with TTL ${hops}`).to.equal("");
            return countErrors() > before;
          }, `a time exceeded message for TTL ${hops}`);
        }
      });

      it("keep the sender's DSCP and ECN bits when they change", async () => {
        const flow = await openCachedFlow(lab, "udp", findPath(lab, family));
        const observe = observeHeader(flow, RECEIVE_TRAFFIC_CLASS);
        for (const value of [0x28, 0x2a, 0x03, 0]) {
          flow.client.set(TRAFFIC_CLASS[family], value);
          expect([observe(), observe()]).to.deep.equal([value, value]);
        }
      });

      it("all get the DSCP that a new rule sets", async () => {
        const flow = await openCachedFlow(lab, "udp", findPath(lab, family));
        const action = `${flow.clientPort} ${family === 4 ? "ip" : "ip6"} dscp set ef`;
        await addRules(lab, `udp sport ${action}; udp dport ${action}`, { hosts: [lab.host(1)] });
        await waitUntilUncached(lab, flow, 1);
        const observe = observeHeader(flow, RECEIVE_TRAFFIC_CLASS);
        expect([...new Set(Array.from({ length: 200 }, observe))]).to.deep.equal([0xb8]);
      });

      it("cause an ICMP error if they exceed the MTU of a route", async () => {
        const path = findPath(lab, family);
        const route = `${path.address} dev m-dcos`;
        await changeBriefly(lab, lab.host(2), `ip route add ${route} mtu lock 1280`, `ip route del ${route}`);
        lab.defer(() => runIn(path.client, `ip -${family} route flush cache`));
        await retry(async () => {
          const flow = await openCachedFlow(lab, "udp", path);
          flow.client.send(PATTERN.subarray(0, 1300));
          const routeText = await runIn(path.client, `ip route get ${path.address}`).finally(() => flow.close());
          expect(routeText).to.include("mtu 1280");
        });
      });

      it("arrive whole if they are fragmented", async () => {
        const { client, server } = await openCachedFlow(lab, "udp", findPath(lab, family));
        const datagram = PATTERN.subarray(0, 4000);
        client.send(datagram);
        expect(BUFFER.subarray(0, server.receive(BUFFER)).equals(datagram)).to.equal(true);
      });

      it("have correct checksums, also through virtual IPs", async () => {
        await useRealFrames(lab);
        await verifyChecksums(lab);
        const paths = [findPath(lab, family), vipPath(lab, family)];
        const kernels = [...paths.map(({ client }) => client), getServer(lab).kernel, ...lab.kernels];
        const countErrors = () => kernels.map((kernel) => CHECKSUM_ERRORS.map((name) => readCounter(kernel, name)));
        const before = countErrors();
        for (const path of paths) {
          transferBothWays(await openCachedFlow(lab, "tcp", path), 5 * MIB);
          (await openCachedFlow(lab, "udp", path)).exchange(200);
        }
        expect(countErrors()).to.deep.equal(before);
      });

      it("obey a bandwidth limit that is added later", async () => {
        await useRealFrames(lab);
        const flow = await openCachedFlow(lab, "tcp", findPath(lab, family));
        const root = `dev ${findVeth(lab, getServer(lab))} root`;
        const limit = `tbf rate ${LIMIT_BITS_PER_SECOND} burst 32k latency 25ms`;
        await changeBriefly(lab, lab.host(2), `tc qdisc add ${root} ${limit}`, `tc qdisc del ${root}`);
        await flow.waitUntilCached(lab.kernels);
        expectLimited(flow, "client");
      });
    });
  }

  for (const family of FAMILIES) {
    describe(`translated packets over IPv${family}`, () => {
      it("reach a virtual IP, also after a lease ends", async () => {
        await useRealFrames(lab);
        const [stream, datagrams] = [
          await openCachedFlow(lab, "tcp", vipPath(lab, family)),
          await openCachedFlow(lab, "udp", vipPath(lab, family)),
        ];
        stream.transfer(5 * MIB, "client");
        await Bun.sleep(LEASE_END_MS);
        stream.transfer(5 * MIB, "server");
        datagrams.exchange(200);
      });

      it("reach a published port from another host, its container and the server itself", async () => {
        await useRealFrames(lab);
        // Connections that are never cached still cross the links on which the cache now runs.
        const cached = await openCachedFlow(lab, "tcp", newPath(lab, family));
        const address = family === 4 ? "10.77.0.2" : "fd77::2";
        for (const client of [getClient(lab).kernel, lab.host(1), getServer(lab).kernel]) {
          const flow = openFlow(lab, "tcp", { client, server: getServer(lab).kernel, address, port: PUBLISHED_PORT });
          flow.exchange(200);
          // Only IPv4 traffic from a container to another node's address uses the tunnel.
          if (family === 4 && client === getClient(lab).kernel) await flow.waitUntilCached(lab.kernels);
          transferBothWays(flow, 2 * MIB);
          await cached.waitUntilCached(lab.kernels);
        }
      });
    });
  }

  describe("packets", () => {
    it("obey the bandwidth limits of the CNI call", async () => {
      const [rate, burst] = [LIMIT_BITS_PER_SECOND, 8 * 32_768];
      const bandwidth = { ingressRate: rate, ingressBurst: burst, egressRate: rate, egressBurst: burst };
      const server = await attachBriefly(lab, 2, [], { capabilities: { bandwidth } });
      const flow = await openCachedFlow(lab, "tcp", newPath(lab, 4, getClient(lab), server));
      for (const from of ["client", "server"] as const) expectLimited(flow, from);
    });

    itAtFullLevel("stay in order when a lease ends within a burst", async () => {
      await useRealFrames(lab);
      const { client, server } = await openCachedFlow(lab, "udp", crossPath(lab, 4));
      const numbers = Array.from({ length: 40 }, (_, index) => index);
      const burst = Buffer.concat(numbers.map((number) => Buffer.alloc(100, number)));
      client.set(UDP_SEGMENT, 100);
      const endsAt = performance.now() + 2 * LEASE_END_MS;
      while (performance.now() < endsAt) {
        client.send(burst);
        expect(numbers.map(() => server.receive(BUFFER) && BUFFER[0])).to.deep.equal(numbers);
        await Bun.sleep(20);
      }
    });

    it("can be segmented again by a container that forwards them", async () => {
      await useRealFrames(lab);
      const router = await attachBriefly(lab, 2);
      const inner = lab.createNamespace("inner");
      router.kernel.setSysctl("net/ipv4/ip_forward", "1");
      await runIn(
        router.kernel,
        `ip link add inner up type veth peer name eth0 netns ${inner.path}
        ip address add 10.5.0.1/24 dev inner; ethtool -K inner tx off`,
      );
      await runIn(
        inner.kernel,
        "ip link set eth0 up; ip address add 10.5.0.2/24 dev eth0; ip route add default via 10.5.0.1",
      );
      const path = { ...newPath(lab, 4), server: inner.kernel, address: selectAddress(router, 4) };
      const options = { hosts: [router.kernel], family: "ip", hook: "prerouting", type: "nat" };
      await addRules(lab, `tcp dport ${path.port} dnat to 10.5.0.2`, options);
      (await openCachedFlow(lab, "tcp", path)).transfer(10 * MIB);
      const [{ stats64 }] = JSON.parse(await runIn(router.kernel, "ip -json -stats link show inner"));
      expect(stats64.tx.dropped).to.be.below(10);
    });

    it("pass an underlay that accepts only the hosts' own source addresses", async () => {
      const rules = "ip saddr != 10.77.0.0/24 drop; ip6 saddr fd01:b::/64 drop";
      await addRules(lab, rules, { hosts: [lab.underlay], family: "bridge" });
      for (const family of FAMILIES) transferBothWays(await openCachedFlow(lab, "tcp", newPath(lab, family)), MIB);
    });

    it("adapt when the path between the hosts becomes narrower", async () => {
      await changeBriefly(lab, lab.host(1), "ethtool -K eth0 tx off", "ethtool -K eth0 tx on");
      const flow = await openCachedFlow(lab, "tcp", newPath(lab, 4));
      flow.transfer(5 * MIB);
      for (const kernel of [getClient(lab).kernel, lab.host(1)]) lab.defer(() => runIn(kernel, "ip route flush cache"));
      await changeBriefly(lab, lab.host(1), "ip route add 10.77.0.2 dev eth0 mtu 1300", "ip route del 10.77.0.2");
      await changeBriefly(lab, lab.underlay, "ip link set n2 mtu 1300", "ip link set n2 mtu 1500");
      flow.transfer(MIB);
    });
  });
}
