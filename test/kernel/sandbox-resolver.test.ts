import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import * as packet from "dns-packet";
import type { Config } from "../../agent/config/config.ts";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import { DockerStore } from "../../cnm-driver/store.ts";
import { locateEndpoints } from "../../containers/short-names/namespaces.ts";
import { shortNameResources } from "../../containers/short-names/resources.ts";
import { containerTable } from "../../dns/agent/process/registration.ts";
import { MAX_RELAYED } from "../../dns/sandbox/relay.ts";
import {
  APPEAR_TIMEOUT_MS,
  CHECK_INTERVAL_MS,
  isMounted,
  SandboxResolver,
  type SandboxResolverOptions,
} from "../../dns/sandbox/resolver.ts";
import { createSandboxServers } from "../../dns/sandbox/servers.ts";
import { QUERIES_PER_TURN } from "../../dns/sandbox/turn-queue.ts";
import { DnsServer } from "../../dns/server.ts";
import { listenTcp } from "../../dns/tcp.ts";
import { openLinux } from "../../kernel/linux.ts";
import { NETLINK_NETFILTER, Netlink } from "../../kernel/netlink/netlink.ts";
import { encodeBatchFrame, encodeTable, TABLE_IS_OWNED } from "../../kernel/nft/batch.ts";
import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import { openContainerSocket } from "../support/dns/loopback-containers.ts";
import { decoded, queryBytes } from "../support/dns/messages.ts";
import { CLUSTER_NAME, clusterZones, containerFact, nameSources, summarize } from "../support/dns/sandbox-names.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { type Namespace, Namespaces } from "../support/kernel/namespaces.ts";
import { needsRoot } from "../support/needs-root.ts";
import { HANG_MS, TEST_LIMIT_MS, until } from "../support/wait.ts";

const ADDRESS = "127.0.0.11";
const FACTS = [
  containerFact("n1", "app", "red", "10.1.1.2"),
  containerFact("n1", "app", "blue", "10.2.1.2"),
  containerFact("n2", "db", "red", "10.1.2.2"),
  containerFact("n2", "db", "blue", "10.2.2.2"),
];
const OWN_ADDRESS = { red: "10.1.1.2", blue: "10.2.1.2" };
const RUNTIME_ANSWER = "NOERROR 192.0.2.1";

/** Stands in for Docker's resolver. It never answers the name `silent`. */
function answerAsRuntime(message: Uint8Array): Uint8Array | undefined {
  const { id, questions = [] } = decoded(message);
  const name = questions[0]?.name ?? "";
  if (name === "silent") return undefined;
  return packet.encode({ type: "response", id, questions, answers: [{ type: "A", name, data: "192.0.2.1" }] });
}

const countDescriptors = (): number => readdirSync("/proc/self/fd").length;

describe("the resolver inside a network namespace", function () {
  this.timeout(TEST_LIMIT_MS);
  const kernel = openLinux();
  const logged: string[] = [];
  const record = (event: string) => void logged.push(event);
  const log = { debug() {}, info() {}, warn: record, error: record } as unknown as Log;
  let directory: string;
  let namespaces: Namespaces;
  let undo: (() => unknown)[];
  let problem: string | undefined;
  let server: DnsServer | undefined;

  before(async function () {
    needsRoot.call(this);
    const options = { listen: [], authority: { aliases: [] }, forward: undefined, workers: 1, tableBytes: 1 << 20 };
    server = new DnsServer({ ...options, zones: clusterZones(), clock: systemClock, log });
    // A starting worker opens descriptors, which the tests must not count.
    await server.serveContainer(openContainerSocket().fd, () => {}).flush(HANG_MS);
  });
  after(() => server?.stop());
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "sandbox-"));
    namespaces = new Namespaces(kernel, directory);
    undo = [];
    problem = undefined;
  });
  afterEach(async () => {
    for (const step of undo.reverse()) await step();
    namespaces.close();
    rmSync(directory, { recursive: true });
    expect(logged.splice(0)).to.deep.equal([]);
  });

  function startResolver(changes: Partial<SandboxResolverOptions> = {}, names = nameSources(FACTS)): SandboxResolver {
    const accessSandbox = (id: number) => resolver.accessSandbox(id);
    const { serveContainer, restrictContainer } = server ?? expect.fail();
    const cluster = {
      ...names.cluster,
      serveContainer: serveContainer.bind(server),
      restrictContainer: restrictContainer.bind(server),
    };
    const resolver: SandboxResolver = new SandboxResolver({
      servers: createSandboxServers({ ...names, cluster, accessSandbox, clock: changes.clock ?? systemClock, log }),
      table: containerTable("a"),
      kernel,
      clock: systemClock,
      log,
      findRuntimeRoot: () => undefined,
      onProblem(text) {
        problem = text;
      },
      ...changes,
    });
    undo.push(() => resolver.stop());
    return resolver;
  }

  const endpoint = (name: string, network: keyof typeof OWN_ADDRESS) => ({
    endpointId: `${name}-${network}`,
    namespacePath: join(directory, name),
    hostLink: "absent",
    network,
    addresses: [OWN_ADDRESS[network]],
  });

  /** Starts the runtime's resolver in a namespace, and returns clients. All UDP queries use one socket. */
  async function furnish({ kernel: inner }: Namespace) {
    inner.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    const tcp = inner.enter(() => listenTcp(ADDRESS, 53, answerAsRuntime));
    const udp = await inner.enter(() =>
      Bun.udpSocket({
        hostname: ADDRESS,
        port: 53,
        socket: {
          data(socket, message, port, address) {
            const reply = answerAsRuntime(message);
            if (reply !== undefined) socket.send(reply, port, address);
          },
          // ICMP errors for replies to a client that has exited arrive on port 53.
          error() {},
        },
      }),
    );
    const waiting = new Map<number, (reply: string) => void>();
    const client = await inner.enter(() =>
      Bun.udpSocket({
        connect: { hostname: ADDRESS, port: 53 },
        socket: { data: (_socket, reply) => waiting.get(reply.readUInt16BE(0))?.(summarize(reply)) },
      }),
    );
    undo.push(() => [client.close(), udp.close(), tcp.stop()]);
    return {
      udp: (name: string) =>
        new Promise<string>((resolve) => {
          waiting.set(waiting.size + 1, resolve);
          client.send(queryBytes(name, "A", waiting.size));
        }),
      async tcp(name: string): Promise<string> {
        const command = ["dig", "+tcp", "+short", `@${ADDRESS}`, name];
        const { stdout } = inner.enter(() => Bun.spawn(command));
        return (await stdout.text()).trim();
      },
      hasTable: () => inner.nftables.chains("ip", containerTable("a")) !== undefined,
    };
  }

  it("answers each container from its own networks over UDP and TCP, and relays other names", async () => {
    const [one, two] = [await furnish(namespaces.open("one")), await furnish(namespaces.open("two"))];
    await startResolver().attachAll([endpoint("one", "red"), endpoint("two", "blue")]);
    expect(problem).to.equal(undefined);
    expect([await one.udp("db"), await two.udp("db")]).to.deep.equal(["NOERROR 10.1.2.2", "NOERROR 10.2.2.2"]);
    expect([await one.tcp("db"), await two.tcp("db")]).to.deep.equal(["10.1.2.2", "10.2.2.2"]);
    expect(await one.udp(CLUSTER_NAME)).to.equal("NOERROR 11.0.0.1");
    expect(await one.udp("example.com")).to.equal(RUNTIME_ANSWER);
    expect(await one.tcp("example.com")).to.equal("192.0.2.1");
  });

  it("follows a container's networks, and releases the namespace with the last one", async () => {
    const one = await furnish(namespaces.open("one"));
    const resolver = startResolver();
    expect([one.hasTable(), await one.tcp("db")]).to.deep.equal([false, "192.0.2.1"]);
    const before = countDescriptors();
    await resolver.attachAll([endpoint("one", "red"), endpoint("one", "blue")]);
    expect(await one.udp("db")).to.equal("NOERROR 10.2.2.2");
    await Promise.all([one.udp("example.com"), one.tcp("example.com")]);
    await until(() => countDescriptors() <= before + 7, "five descriptors remain, and a copy of each listener");
    resolver.detach("one-blue");
    expect(await one.udp("db")).to.equal("NOERROR 10.1.2.2");
    resolver.detach("one-red");
    await until(() => countDescriptors() <= before, "all descriptors are closed");
    expect([one.hasTable(), await one.udp("db")]).to.deep.equal([false, RUNTIME_ANSWER]);
  });

  it("waits for a namespace that does not exist yet", async () => {
    await startResolver().attachAll([endpoint("late", "red")]);
    const late = namespaces.open("late");
    await until(() => late.kernel.nftables.chains("ip", containerTable("a")) !== undefined, "the redirect exists");
    expect(await (await furnish(late)).udp("db")).to.equal("NOERROR 10.1.2.2");
  });

  it("hands a client over to another resolver and back to the runtime without losing a query", async () => {
    const one = await furnish(namespaces.open("one"));
    const first = startResolver();
    await first.attachAll([endpoint("one", "red")]);
    const second = startResolver({ table: containerTable("b") });
    let isHandedOver = false;
    const handover = (async () => {
      await second.attachAll([endpoint("one", "red")]);
      await first.stop();
      isHandedOver = true;
    })();
    while (!isHandedOver) {
      expect(await Promise.all([one.udp("db"), one.udp("a.test")])).to.deep.equal(["NOERROR 10.1.2.2", RUNTIME_ANSWER]);
    }
    await handover;
    expect(await one.udp("db")).to.equal("NOERROR 10.1.2.2");
    await second.stop();
    expect(await one.udp("db")).to.equal(RUNTIME_ANSWER);
  });

  it("keeps queries from the runtime after a process is killed, until a successor has removed its redirect", async () => {
    const namespace = namespaces.open("one");
    const one = await furnish(namespace);
    const script = `
      import { PortRedirect } from "${import.meta.dir}/../../kernel/packet-path/port-redirect.ts";
      import { DOCKER_RESOLVER } from "${import.meta.dir}/../../dns/sandbox/access.ts";
      const to = { udp: 9, tcp: 9 };
      new PortRedirect({ table: "${containerTable("b")}", ...DOCKER_RESOLVER, to, bypassMark: ${JSON.stringify(MARKS.dnsRelay)} });
      process.kill(process.pid, "SIGKILL");`;
    await namespace.kernel.enter(() => Bun.spawn([process.execPath, "-e", script])).exited;
    expect(await one.tcp("db")).to.include("connection refused");
    const successor = startResolver();
    await successor.attachAll([endpoint("one", "red")]);
    expect([await one.udp("db"), await one.udp("a.test")]).to.deep.equal(["NOERROR 10.1.2.2", RUNTIME_ANSWER]);
    successor.removeLeftovers(containerTable("b"));
    await successor.stop();
    expect(await one.udp("db")).to.equal(RUNTIME_ANSWER);
  });

  it("reports and retries a container that it cannot serve", async () => {
    const namespace = namespaces.open("one");
    const one = await furnish(namespace);
    const owner = namespace.kernel.enter(() => Netlink.open(NETLINK_NETFILTER));
    owner.transaction([encodeTable("ip", containerTable("a"), TABLE_IS_OWNED)], encodeBatchFrame());
    await startResolver().attachAll([endpoint("one", "blue")]);
    expect(problem).to.match(/^container 10\.2\.1\.2: .*EPERM/);
    await owner.closeAsync();
    await until(() => problem === undefined, "the retry succeeds");
    expect(await one.udp("db")).to.equal("NOERROR 10.2.2.2");
  });

  it("releases a namespace that disappears without notice, and reports it only if the container runs", async () => {
    const clock = fakeClock();
    const host = namespaces.open("host").kernel;
    const peer = { name: "eth0" };
    host.apply([{ do: "link.add", link: { kind: "veth", name: "veth-one", up: true, peer } }]);
    const resolver = startResolver({ clock, kernel: host });
    const isAbandoned = () =>
      !isMounted({ kernel, findRuntimeRoot: () => undefined }, resolver.listNamespaces()["one-red"] ?? expect.fail());
    const { namespacePath } = endpoint("one", "red");
    const before = countDescriptors();
    kernel.createNetns(namespacePath);
    await resolver.attachAll([{ ...endpoint("one", "red"), hostLink: "veth-one" }]);
    expect(isAbandoned()).to.equal(false);
    kernel.deleteNetns(namespacePath);
    expect(isAbandoned()).to.equal(true);
    await clock.advance(APPEAR_TIMEOUT_MS);
    await until(() => countDescriptors() <= before, "all descriptors are closed");
    expect(problem).to.equal(undefined);
    host.apply([{ do: "link.set", dev: peer.name, set: { up: true } }]);
    await until(() => host.link("veth-one")?.running === true, "the link has a carrier");
    await clock.advance(CHECK_INTERVAL_MS);
    expect(problem).to.include(`${namespacePath} is not visible`);
    resolver.detach("one-red");
    expect(problem).to.equal(undefined);
  });

  it("fails the oldest relayed query at the limit, and keeps relaying", async () => {
    const one = await furnish(namespaces.open("one"));
    const resolver = startResolver();
    await resolver.attachAll([endpoint("one", "red")]);
    const oldest = one.udp("silent");
    for (let count = 1; count < MAX_RELAYED.udp; count++) {
      void one.udp("silent");
      await one.udp("db");
    }
    expect(await one.udp("example.com")).to.equal(RUNTIME_ANSWER);
    expect(await Promise.race([oldest, "still pending"])).to.equal("SERVFAIL");
    resolver.detach("one-red");
  });

  for (const [thread, query] of [
    ["a worker", queryBytes("db", "A")],
    ["the main thread", queryBytes(CLUSTER_NAME, "ANY")],
  ] as const) {
    it(`serves other containers during a flood of ${thread}, and the flooding container afterwards`, async () => {
      const loud = namespaces.open("loud");
      const [one, two] = [await furnish(loud), await furnish(namespaces.open("two"))];
      await startResolver().attachAll([endpoint("loud", "red"), endpoint("two", "blue")]);
      const script = `
      const socket = await Bun.udpSocket({ connect: { hostname: "${ADDRESS}", port: 53 } });
      const batch = Array(256).fill(Uint8Array.of(${query.join()}));
      for (let round = 0; ; round++) socket.sendMany(batch) && round === 20 && console.log("flooding");`;
      const flood = loud.kernel.enter(() => Bun.spawn([process.execPath, "-e", script]));
      undo.push(() => flood.kill());
      await flood.stdout.getReader().read();
      for (let count = 0; count < 100; count++)
        expect([await two.udp("db"), await two.udp("a.test")]).to.deep.equal(["NOERROR 10.2.2.2", RUNTIME_ANSWER]);
      flood.kill();
      await flood.exited;
      let reply: string | undefined;
      await until(() => {
        void one.udp("db").then((text) => {
          reply = text;
        });
        return reply === "NOERROR 10.1.2.2";
      }, "the flooding container gets answers again");
    });
  }

  it("lets other work run between the queries that a container pipelines over TCP", async () => {
    const { kernel: inner } = namespaces.open("loud");
    const names = nameSources(FACTS);
    const counts = { total: 0, inTurn: 0, maxInTurn: 0 };
    const serves = (name: string): boolean => {
      if (counts.inTurn === 0) setImmediate(() => Object.assign(counts, { inTurn: 0 }));
      counts.total++;
      counts.maxInTurn = Math.max(counts.maxInTurn, ++counts.inTurn);
      return names.cluster.serves(name);
    };
    await startResolver({}, { ...names, cluster: { ...names.cluster, serves } }).attachAll([endpoint("loud", "red")]);
    const client = await inner.enter(() => Bun.connect({ hostname: ADDRESS, port: 53, socket: { data() {} } }));
    undo.push(() => client.terminate());
    client.write(
      Buffer.concat(Array(300).fill(packet.streamEncode({ questions: [{ type: "A", name: CLUSTER_NAME }] }))),
    );
    await until(() => counts.total === 300, "all queries are answered");
    expect(counts.maxInTurn).to.be.at.most(2 * QUERIES_PER_TURN);
  });

  it("finds the namespace of an endpoint that an older release stored without one", () => {
    const [host, one, two] = [namespaces.open("host"), namespaces.open("one"), namespaces.open("two")];
    const endpoints = [one, two].map(({ netns }, index) => {
      const endpointId = String(index).repeat(64);
      const peer = { name: "eth0", netns };
      host.kernel.apply([{ do: "link.add", link: { kind: "veth", name: hostVethName(endpointId), peer } }]);
      return { endpointId, namespacePath: undefined };
    });
    const located = locateEndpoints(host.kernel, [...endpoints, { endpointId: "dead", namespacePath: undefined }]);
    expect(located.map(({ namespacePath }) => namespacePath)).to.deep.equal([one.path, two.path]);
  });

  it("replaces or cleans up a redirect that a dead process has left", async () => {
    const namespace = namespaces.open("one");
    const one = await furnish(namespace);
    const table = `ip ${containerTable("a")}`;
    const leave = () =>
      namespace.kernel.nftables.run([
        `add table ${table}`,
        `add chain ${table} requests { type filter hook output priority -300; }`,
        `add rule ${table} requests udp dport 53 udp dport set 9`,
      ]);
    const config = { docker_dir: join(directory, "docker"), migration_mode: "none" } as Config;
    const stored = { id: "e".repeat(64), network: "", addresses: [], mac: "", joined: true, ports: [], createdAt: 0 };
    new DockerStore(linuxFiles, config.docker_dir, log).putEndpoint({ ...stored, sandbox: namespace.path });
    const listResources = () => shortNameResources({ config, kernel, files: linuxFiles }, log);
    leave();
    expect(listResources().map(({ what }) => what)).to.deep.equal([`nftables table ${table} in ${namespace.path}`]);
    for (const { remove } of listResources()) await remove();
    expect([listResources(), await one.udp("db")]).to.deep.equal([[], RUNTIME_ANSWER]);
    leave();
    await startResolver().attachAll([endpoint("one", "red")]);
    expect(await one.udp("db")).to.equal("NOERROR 10.1.2.2");
  });
});
