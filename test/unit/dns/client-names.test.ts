import { expect } from "chai";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { buildLayout } from "../../../dns/agent/layout.ts";
import { Names } from "../../../dns/names.ts";
import { ShortNameService } from "../../../dns/process/short-name-service.ts";
import type { ServerSettings } from "../../../dns/process/tables.ts";
import { MAX_ADDRESS_WAIT_MS } from "../../../dns/record-waits.ts";
import { reverseName } from "../../../dns/reverse.ts";
import { DnsServer } from "../../../dns/server.ts";
import { isSingleHost, toNamedContainer } from "../../../dns/short-names.ts";
import type { Fact } from "../../../facts/fact.ts";
import type { LinkAddress } from "../../../kernel/kernel.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import { SHORT_NAME_DOMAIN } from "../../../lib/host/container-records.ts";
import { endpointFact, localEndpointFact, withContainer } from "../../support/cluster/endpoints.ts";
import { joinFacts, sampleTask, taskFact } from "../../support/cluster/facts.ts";
import { localTaskFact, viewWith } from "../../support/cluster/inventory.ts";
import { queryBytes } from "../../support/dns/messages.ts";
import { summarize } from "../../support/dns/sandbox-names.ts";
import { fakeClock } from "../../support/fake-clock.ts";

// The networks are on loopback addresses, so that each client can send from its own address. `shop` is closed.
const [OPEN, CLOSED, BRIDGE, GATEWAY, LAN] = ["127.9.1.9", "127.10.1.9", "127.88.1.9", "127.9.1.1", "127.88.7.7"];
const RANGES = { dcos: "127.9", shop: "127.10" };
const CLUSTER = {
  overlays: Object.entries(RANGES).map(([name, start]) => ({ name, v4: { subnet: parsePrefix(`${start}.0.0/16`) } })),
  nodes: [1, 2].map((number) => ({
    name: `n${number}`,
    subnets: new Map(
      Object.entries(RANGES).map(([name, start]) => [name, { v4: parsePrefix(`${start}.${number}.0/24`) }]),
    ),
  })),
} as unknown as Cluster;
const HOST_ADDRESSES = ["127.88.0.1/16", `${GATEWAY}/25`, "127.88.1.1/24", "127.88.2.1/24"].map(
  (text) => ({ address: parsePrefix(text) }) as LinkAddress,
);

const qualify = (name: string): string => `${name}.${SHORT_NAME_DOMAIN}`;

function docker(name: string, address: string, overlay = "dcos", network = overlay): Fact {
  return endpointFact("n2", name, { overlay, network, addresses: [address] });
}

/** A Podman 5 container on the open overlay also has a task. */
function podman(node: string, name: string, address: string, network = "dcos"): Fact[] {
  const id = parseIp(address).value.toString(16).padStart(12, "0");
  const fact = endpointFact(node, `cni.${id}`, { overlay: "dcos", network, addresses: [address], aliases: [id] });
  const task = { id: `${id}.0`, name, mode: "container", addresses: [{ address }], ports: [] } as const;
  return joinFacts(withContainer(fact, { name, runtime: "podman" }), localTaskFact(node, "file", "podman", task));
}

function bridged(network: string, name: string, address: string): Fact {
  const fact = localEndpointFact("n1", `cni.${address}`, { network, addresses: [address], aliases: [] });
  return withContainer(fact, { name, runtime: "podman" });
}

describe("names that depend on the client's address", () => {
  let server: DnsServer;
  afterEach(() => server.stop());

  /** Only the returned clock ends a wait for a record, so a lookup that completes without it has not waited. */
  function serve(initial: readonly Fact[], options: { isLive?: boolean } = {}) {
    const [clock, log] = [fakeClock(), { debug() {}, info() {}, warn() {}, error: console.error }];
    const ranges = Object.values(RANGES).map((start) => parsePrefix(`${start}.0.0/16`));
    const names = new Names({
      ...options,
      node: "n1",
      ranges,
      forwarded: [],
      publicAddresses: [],
      custom: [],
      zones: [],
    });
    const isAgentPresent = () => options.isLive ?? true;
    const service = new ShortNameService({ isAgentPresent, clock, log, accessSandbox: () => expect.fail("no Docker") });
    server = new DnsServer({
      listen: [{ ip: parseIp("127.0.0.1"), port: 0 }],
      zones: names.zones,
      authority: { aliases: [] },
      forward: undefined,
      workers: 1,
      tableBytes: 1 << 20,
      clock: systemClock,
      log,
    });
    const facts: Fact[] = [];
    const add = (...more: readonly Fact[]): void => {
      facts.push(...more);
      const snapshot = viewWith(...facts).snapshot();
      names.begin(snapshot);
      server.publish();
      for (const each of snapshot.inventory.containers()) service.endpoints.set(each.id, toNamedContainer(each, "n1"));
    };
    add(...initial);
    const networks = [...service.endpoints.keys()].flatMap((key) => service.endpoints.get(key)?.body.networks ?? []);
    const singleHost = networks.filter((each) => isSingleHost(each, "cni"));
    const shortNames = { closedOverlays: ["shop"], layout: buildLayout(CLUSTER, "n1", HOST_ADDRESSES, singleHost) };
    const settings = { node: "n1", shortNames } as unknown as ServerSettings;
    service.start(
      server,
      () => settings,
      () => false,
    );
    return { add, clock };
  }

  /** Looks up a name, or the name of an address. */
  async function resolve(client: string, word: string): Promise<string> {
    const reply = Promise.withResolvers<Uint8Array>();
    const data = (_: unknown, bytes: Uint8Array) => reply.resolve(Uint8Array.from(bytes));
    const socket = await Bun.udpSocket({ hostname: client, socket: { data } });
    const query = /^[\d.]+$/.test(word) ? queryBytes(reverseName(word), "PTR") : queryBytes(word, "A");
    socket.send(query, server.bound()[0]?.udpPort ?? 0, "127.0.0.1");
    return summarize(await reply.promise.finally(() => socket.close()));
  }

  /** Sends a reverse query, and returns once the server has begun to wait. */
  async function beginWait(client: string, address: string): Promise<{ readonly reply: Promise<string> }> {
    const reply = resolve(client, address);
    // The main thread handles the queries of one worker in order.
    expect(await resolve(LAN, address)).to.equal("NXDOMAIN");
    return { reply };
  }

  describe("for a Mesos task", () => {
    it("include a reverse name that leads back to each container on its overlay", async () => {
      const replica = endpointFact("n1", "app", { overlay: "dcos", addresses: ["127.9.1.130"] });
      serve([docker("app", "127.9.2.2"), replica, docker("my.db", "127.9.2.3", "dcos", "Blog_back")]);
      for (const [address, name] of [
        ["127.9.2.2", "app.host2.dcos"],
        ["127.9.1.130", "app.host1.dcos"],
        ["127.9.2.3", "my.db.host2.Blog_back"],
      ] as const) {
        expect((await resolve(OPEN, address)).toLowerCase()).to.equal(`noerror ${qualify(name).toLowerCase()}`);
        expect(await resolve(OPEN, qualify(name))).to.equal(`NOERROR ${address}`);
      }
    });

    it("wait for a container's or a task's record, and never deny an address on the overlay", async () => {
      const { add, clock } = serve([]);
      const container = await beginWait(OPEN, "127.9.2.2");
      const task = await beginWait(OPEN, "127.9.2.3");
      const absent = await beginWait(OPEN, "127.9.2.4");
      const body = sampleTask({ name: "job", mode: "container", addresses: [{ address: "127.9.2.3" }] });
      add(docker("app", "127.9.2.2"), taskFact("n2", body));
      await clock.advance(100);
      expect(await container.reply).to.equal(`NOERROR ${qualify("app.host2.dcos")}`);
      expect(await task.reply).to.equal("NOERROR job-wn5mc-s0.marathon.containerip.dcos.thisdcos.directory");
      await clock.advance(MAX_ADDRESS_WAIT_MS);
      expect(await absent.reply).to.equal("SERVFAIL");
    });

    it("leave external names to the upstream servers, and deny unknown task names at once", async () => {
      serve([docker("db", "127.9.2.2")]);
      for (const name of ["db", "db.dcos", "db.host2.dcos"])
        expect(await resolve(OPEN, name), name).to.equal("REFUSED");
      for (const zone of ["containerip.dcos", "l4lb"])
        expect(await resolve(OPEN, `new.marathon.${zone}.thisdcos.directory`)).to.equal("NXDOMAIN");
    });
  });

  it("do not exist for hosts, or outside a closed network", async () => {
    serve([docker("app", "127.9.2.2"), docker("db", "127.10.2.2", "shop")], { isLive: false });
    expect(await resolve(CLOSED, "127.10.2.2")).to.equal(`NOERROR ${qualify("db.host2.shop")}`);
    for (const client of [GATEWAY, LAN, "127.9.2.9"])
      for (const address of ["127.9.2.2", "127.9.2.7"]) expect(await resolve(client, address)).to.equal("NXDOMAIN");
    for (const client of [OPEN, GATEWAY, LAN, "127.10.2.9"])
      for (const word of ["127.10.2.2", qualify("db"), qualify("db.host2.shop")])
        expect(await resolve(client, word), `${word} from ${client}`).to.equal("NXDOMAIN");
  });

  describe("for a container that starts while the agent is down", () => {
    it("are those of its own network", async () => {
      const local = [bridged("left", "db", "127.88.1.2"), bridged("right", "db", "127.88.2.2")];
      const open = [...podman("n2", "db", "127.9.2.2", "mine"), docker("mail", "127.9.2.130", "dcos", "other")];
      serve([...local, ...open, docker("db", "127.10.2.2", "shop")], { isLive: false });
      const resolveDb = (client: string) => resolve(client, qualify("db"));
      expect(await Promise.all([OPEN, CLOSED, BRIDGE, "127.88.2.9"].map(resolveDb))).to.deep.equal(
        ["127.9.2.2", "127.10.2.2", "127.88.1.2", "127.88.2.2"].map((address) => `NOERROR ${address}`),
      );
      for (const client of [LAN, "127.88.1.1"]) expect(await resolveDb(client)).to.equal("SERVFAIL");
      for (const client of [OPEN, BRIDGE]) {
        expect(await resolve(client, qualify("mail"))).to.equal("SERVFAIL");
        // The resolver must continue with the host's search domains.
        expect(await resolve(client, qualify("nas"))).to.equal("NXDOMAIN");
      }
    });

    it("fail if several Podman networks share its open overlay", async () => {
      serve([...podman("n1", "db", "127.9.1.2"), ...podman("n2", "web", "127.9.2.2", "blog")], { isLive: false });
      for (const name of ["db", "web"]) expect(await resolve(OPEN, qualify(name))).to.equal("SERVFAIL");
    });
  });

  describe("for a Podman client of Podman 5 replicas", () => {
    const replicas = ["127.9.1.2", "127.9.2.2"] as const;
    const facts = [podman("n1", "db", OPEN), podman("n1", "web", replicas[0]), podman("n2", "web", replicas[1])].flat();

    it("yield to task names that lead back to each replica", async () => {
      serve(facts);
      for (const address of replicas) {
        const [, name = ""] = (await resolve(OPEN, address)).split(" ");
        expect(name).to.match(/^web-\w{5}-n\d\.podman\.containerip\./);
        expect(await resolve(OPEN, name)).to.equal(`NOERROR ${address}`);
      }
    });
  });
});
