import { expect } from "chai";
import { CLASS } from "../../../../dns/codes.ts";
import { DnsService } from "../../../../dns/process/service.ts";
import { SETTINGS_KEY, type ServerSettings, type Update } from "../../../../dns/process/tables.ts";
import { addressData } from "../../../../dns/record.ts";
import { TTL_SECONDS } from "../../../../dns/short-name-reply.ts";
import { createDcosZone } from "../../../../dns/zone.ts";
import type { ClusterNetwork } from "../../../../inventory/container.ts";
import { openTcpListener } from "../../../../kernel/sockets/tcp-listener.ts";
import { parseIp } from "../../../../lib/address.ts";
import { SHORT_NAME_DOMAIN } from "../../../../lib/host/container-records.ts";
import { SERVER_SETTINGS } from "../../../support/dns/dns-service.ts";
import { connectLoopback, type LoopbackClient, openContainerSocket } from "../../../support/dns/loopback-containers.ts";
import { queryBytes } from "../../../support/dns/messages.ts";
import { summarize } from "../../../support/dns/sandbox-names.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { freePort } from "../../../support/free-port.ts";
import { byLevel } from "../../../support/level.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";
import { TEST_LIMIT_MS } from "../../../support/wait.ts";

const DCOS = "dcos.thisdcos.directory";
/** The addresses of the local containers. The last one queries the node's socket, as a Podman container does. */
const LOCAL = { red: "127.9.1.2", blue: "127.10.1.2", podman: "127.9.1.3" } as const;

function container(key: string, owner: string, name: string, ...networks: Partial<ClusterNetwork>[]): Update {
  const complete = (each: Partial<ClusterNetwork>): ClusterNetwork => {
    const { overlay = "red" } = each;
    return { overlay, network: overlay, addresses: [], aliases: [], ...each };
  };
  return { table: "endpoints", key, entry: { owner, body: { id: key, name, networks: networks.map(complete) } } };
}

const own = (key: keyof typeof LOCAL, fields: Partial<ClusterNetwork> = {}): Update =>
  container(key, "m1", key, { overlay: key === "blue" ? key : "red", addresses: [LOCAL[key]], ...fields });
const zone = (name: string): Update => ({ table: "zones", key: name, entry: createDcosZone(name) });
const task = (key: string, name: string, ...addresses: string[]): Update => ({
  table: "records",
  key,
  entry: addresses.map((address) => ({ name, ttl: 5, data: addressData(address) })),
});

describe("the workers' answers to containers", function () {
  this.timeout(TEST_LIMIT_MS);
  let service: DnsService;
  let clock: ReturnType<typeof fakeClock>;
  let port: number;
  let clients: Record<keyof typeof LOCAL | "host", LoopbackClient>;
  let otherSubnets: string[];
  let errors: unknown[];

  function settings(changes: Partial<ServerSettings> = {}, closedOverlays: string[] = []): Update {
    const shortNames = { closedOverlays, dockerSocket: "" };
    const entry = { ...SERVER_SETTINGS, listen: [`127.0.0.1:${port}`], mesosZone: "mesos", shortNames, ...changes };
    return { table: "settings", key: SETTINGS_KEY, entry };
  }

  beforeEach(async () => {
    [clock, port, otherSubnets, errors] = [fakeClock(), await freePort(), [], []];
    const sockets = [openContainerSocket(), openContainerSocket()] as const;
    service = new DnsService({
      clock,
      log: { debug() {}, info() {}, warn() {}, error: (...words) => void errors.push(words) },
      // Without the agent, no query waits for a record.
      isAgentPresent: () => false,
      accessSandbox: (id) => ({
        takeListener: (transport) =>
          transport === "udp" ? (sockets[id]?.fd ?? -1) : openTcpListener(parseIp("127.0.0.1"), 0),
        connectRelay: () => expect.fail("relayed queries end with SERVFAIL"),
        listOtherSubnets: () => otherSubnets,
        listAwaitedServers: () => [],
      }),
    });
    const zones = ["thisdcos.directory", DCOS, "zk", "mesos"].map(zone);
    service.update([own("red"), own("blue"), own("podman"), ...zones, settings()]);
    service.complete();
    service.serve();
    for (const [id, network] of (["red", "blue"] as const).entries())
      await service.sandboxes.openSandbox({ id, client: { networks: [network], addresses: [LOCAL[network]] } });
    clients = {
      red: await connectLoopback(sockets[0].port),
      blue: await connectLoopback(sockets[1].port),
      podman: await connectLoopback(port, LOCAL.podman),
      host: await connectLoopback(port),
    };
  });
  afterEach(async () => {
    for (const client of Object.values(clients)) client.close();
    for (const id of [0, 1]) await service.sandboxes.closeSandbox(id);
    await service.stop();
    expect(errors).to.deep.equal([]);
  });

  /** The main thread treats class ANY as class IN, but the workers pass it on. */
  async function askMainThread(client: LoopbackClient, message: Uint8Array): Promise<Uint8Array> {
    const classAt = message.indexOf(0, 12) + 4;
    return (await client.exchange(Uint8Array.from(message).with(classAt, CLASS.ANY))).with(classAt, CLASS.IN);
  }

  /** A worker counts a reply after sending it, and before it passes on the next query. */
  async function countFastAnswers(): Promise<number> {
    await clients.host.exchange(queryBytes("zk", "AXFR"));
    return service.report()?.fastAnswers ?? 0;
  }

  /** Returns a response, and the thread that has sent it. */
  async function resolve(client: keyof typeof clients, name: string): Promise<string> {
    const before = await countFastAnswers();
    const reply = summarize(await clients[client].exchange(queryBytes(name, "A")));
    return `${(await countFastAnswers()) > before ? "worker" : "main"} ${reply}`;
  }

  it("have the same bytes as the main thread's while records, containers and settings change", async () => {
    const random = seededRandom(SEED);
    const pick = <T>(...choices: readonly T[]): T => choices[Math.floor(random() * choices.length)] as T;
    const plain = (): string => pick(`db.${DCOS}`, `x.db.${DCOS}`, "db.zk", "db.mesos", "db.thisdcos.directory");
    const short = (): string => pick("db", "db", "web", "db.red", "tasks.db", "db.m2.red", "red");
    const special = (): string =>
      pick("zk", "tasks.zk", "tasks.db.zk", "db.*.mesos", `db.${SHORT_NAME_DOMAIN}`, "db.dclb.zk", "db.example.org");
    const addresses = (): string[] => {
      const many = Array.from({ length: pick(0, 1, 1, 3, 90) }, (_, index) => `9.${pick(1, 2)}.0.${index}`);
      return [...many, ...pick([], [], ["fd01::1", "fd01::2"])];
    };
    const network = (): Partial<ClusterNetwork> => ({
      ...pick({}, {}, {}, { network: "Zk" }),
      aliases: pick([], [], [], ["zk"], [plain().toUpperCase()]),
      links: pick([], [], [], [{ alias: pick("web", plain()), target: "db" }]),
    });
    const remote = (): Partial<ClusterNetwork> => ({
      ...network(),
      overlay: pick("red", "blue"),
      addresses: addresses(),
    });
    const changes: readonly (() => Update)[] = [
      () => task(pick("1", "2"), plain(), ...addresses()),
      () => ({ table: pick("records", "endpoints"), key: pick("1", "2") }),
      () => container(pick("1", "2"), pick("m1", "m2"), pick("db", "db", "web"), remote()),
      () => own(pick("red", "blue", "podman"), network()),
      () => settings({ aliases: pick([], [{ from: "dclb.zk", to: DCOS }]) }, pick([], ["red"], ["red", "blue"])),
    ];
    const createQuery = () => {
      const name = pick(plain, plain, short, short, special)();
      const type = pick("A", "A", "A", "AAAA", "MX", "SRV", "PTR", "ANY");
      const id = Math.floor(random() * 65_536);
      const message = queryBytes(pick(name, name.toUpperCase()), type, id, pick(undefined, 600, 4096));
      // Vary the RD, AD and CD flags.
      message.set([pick(0, 1), pick(0, 0x10, 0x20)], 2);
      return {
        client: pick<keyof typeof clients>("red", "red", "blue", "podman", "host"),
        message,
        text: `${name} ${type}`,
      };
    };
    let queries = Array.from({ length: 12 }, createQuery);
    const steps = byLevel(150, 3000);
    for (let step = 0; step < steps; step++) {
      service.update([pick(...changes)()]);
      // Most queries are repeated after the next change, which reveals outdated entries.
      queries = [...queries.slice(3), createQuery(), createQuery(), createQuery()];
      for (const { client, message, text } of queries) {
        const reply = await clients[client].exchange(message);
        const expected = await askMainThread(clients[client], message);
        expect(reply.toHex(), `step ${step}: ${text} from ${client}`).to.equal(expected.toHex());
      }
    }
    expect(await countFastAnswers()).to.be.greaterThan(steps);
  });

  it("include existing names, and missing names until they appear", async () => {
    service.update([task("1", `web.${DCOS}`, "9.0.0.1")]);
    expect(await resolve("red", `web.${DCOS}`)).to.equal("worker NOERROR 9.0.0.1");
    expect(await resolve("red", `first.${DCOS}`)).to.equal("main NXDOMAIN");
    for (const client of ["red", "podman", "host"] as const)
      expect(await resolve(client, `${client}.${DCOS}`)).to.equal("worker NXDOMAIN");
    service.update([task("2", `red.${DCOS}`, "9.0.0.2")]);
    expect(await resolve("red", `red.${DCOS}`)).to.equal("worker NOERROR 9.0.0.2");
  });

  it("deny no name of a change that is too large to publish at once", async () => {
    expect(await resolve("host", "first.zk")).to.equal("main NXDOMAIN");
    service.update(Array.from({ length: 15_000 }, (_, index) => task(`${index}`, `app-${index}.zk`, "9.0.0.1")));
    for (const name of ["app-7000.zk", "app-14999.zk"])
      expect(await resolve("host", name)).to.equal("main NOERROR 9.0.0.1");
    await clock.advance(100);
    expect(await resolve("host", "app-14000.zk")).to.equal("main NOERROR 9.0.0.1");
    expect(await resolve("host", "app-15000.zk")).to.equal("worker NXDOMAIN");
  });

  it("include short names, only for the container that can see them and until its networks change", async () => {
    service.update([container("1", "m2", "db", { addresses: ["9.1.0.1"] })]);
    expect(await resolve("red", "db")).to.equal("main NOERROR 9.1.0.1");
    expect(await resolve("red", "db")).to.equal("worker NOERROR 9.1.0.1");
    expect([await resolve("blue", "db"), await resolve("host", "db")]).to.deep.equal(["main SERVFAIL", "main REFUSED"]);
    service.update([container("2", "m2", "db", { overlay: "blue", addresses: ["9.2.0.1"] })]);
    expect(await resolve("red", "db")).to.equal("worker NOERROR 9.1.0.1");
    await service.sandboxes.updateSandbox({ id: 0, client: { networks: ["blue"], addresses: [LOCAL.blue] } });
    expect(await resolve("red", "db")).to.equal("main NOERROR 9.2.0.1");
  });

  it("include all replicas as soon as a network becomes closed", async () => {
    const replica = (owner: string, address: string) => container(owner, owner, "db", { addresses: [address] });
    service.update([replica("m1", "9.1.0.1"), replica("m2", "9.1.0.2")]);
    await resolve("red", "db");
    expect(await resolve("red", "db")).to.equal("worker NOERROR 9.1.0.1");
    service.update([settings({}, ["red"])]);
    expect(await resolve("red", "db")).to.equal("main NOERROR 9.1.0.2 9.1.0.1");
  });

  it("include a remote short name only until the container's other networks are checked again", async () => {
    otherSubnets = ["172.18.0.0/16"];
    service.update([container("1", "m2", "db", { addresses: ["9.1.0.1"] })]);
    for (let round = 0; round < 2; round++) {
      expect(await resolve("red", "db")).to.equal("main NOERROR 9.1.0.1");
      await clock.advance(TTL_SECONDS * 1000 - 1);
      expect(await resolve("red", "db")).to.equal("worker NOERROR 9.1.0.1");
      await clock.advance(1);
    }
  });

  it("exclude the names that reveal a container's search list", async () => {
    service.update([task("1", "web.zk", "9.0.0.1")]);
    expect(await resolve("red", "web")).to.equal("main SERVFAIL");
    expect(await resolve("red", "web.zk")).to.equal("main NOERROR 9.0.0.1");
    expect(await resolve("blue", "web.zk")).to.equal("worker NOERROR 9.0.0.1");
  });

  it("exclude missing names in a domain that is also a network, because they may wait for a container", async () => {
    expect(await resolve("podman", "first.zk")).to.equal("main NXDOMAIN");
    service.update([own("podman", { network: "ZK" })]);
    expect(await resolve("podman", "late.zk")).to.equal("main NXDOMAIN");
    service.update([own("podman")]);
    expect(await resolve("podman", "late.zk")).to.equal("worker NXDOMAIN");
  });
});
