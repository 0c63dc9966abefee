import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { Campaign } from "../../cluster/allocation/campaign.ts";
import { parseDcosState } from "../../cluster/allocation/dcos-state.ts";
import type { Publication } from "../../cluster/allocation/leader.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../cluster/allocation/network.ts";
import type { EngineName } from "../../cluster/allocation/open-store.ts";
import type { Term } from "../../cluster/allocation/store.ts";
import { defaultAllocationRequest, type NodeRequest } from "../../cluster/allocation/types.ts";
import { parseZooKeeperUrl } from "../../cluster/allocation/zookeeper-url.ts";
import { storeAllocation } from "../../cluster/masters/records.ts";
import { prepareEngine } from "../../cluster/masters/store-probe.ts";
import { checkMasters, importAllocations } from "../../dcos/migrate/allocations.ts";
import { FactView } from "../../facts/view.ts";
import { parseIp } from "../../lib/address.ts";
import { ZooKeeperSession } from "../../lib/clients/zookeeper-session.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { readConfigFromEnv } from "../support/agent/settings.ts";
import { memoryDefinition } from "../support/cluster/definition.ts";
import { codeOf, openEngineStore, put, record } from "../support/cluster/engine-stores.ts";
import { ENGINES, Ensemble, engineProblem, onLoopback } from "../support/cluster/ensemble.ts";
import { overlayState } from "../support/dcos/overlay-state.ts";
import { byLevel, restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { InterruptibleProxy } from "../support/traffic/interruptible-proxy.ts";
import { REPLY_MS, until } from "../support/wait.ts";

const random = seededRandom(SEED);

/** For tests that wait for a session to expire. */
const EXPIRING_SESSION_MS = 10_000;
/** For candidates that rejoin the election automatically. */
const SHORT_SESSION_MS = 2000;
const NETWORK = parseOverlayNetwork(DCOS_NETWORK);
const CANDIDATE = fileURLToPath(new URL("./overlay-leader-candidate.ts", import.meta.url));
const never = new AbortController().signal;
const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {} };

function fact(id: string, address: string): NodeRequest {
  return { id, address: parseIp(address), address6: undefined, allocationRequest: defaultAllocationRequest("agent") };
}

/** Reads and edits an engine's entries behind the store's back. */
interface Admin {
  /** Returns the paths in a directory, the oldest first. */
  list(directory: string): Promise<string[]>;
  read(path: string): Promise<string>;
  write(path: string, text: string): Promise<unknown>;
  remove(path: string): Promise<unknown>;
}

function administerEtcd(ensemble: Ensemble): Admin {
  return {
    list: async (directory) =>
      (await ensemble.etcdctl("get", "--prefix", "--keys-only", "--sort-by=CREATE", `${directory}/`)).match(/.+/g) ??
      [],
    read: async (path) => (await ensemble.etcdctl("get", "--print-value-only", path)).trim(),
    write: (path, text) => ensemble.etcdctl("put", path, text),
    remove: (path) => ensemble.etcdctl("del", path),
  };
}

function administerZooKeeper(ensemble: Ensemble): Admin {
  async function use<T>(work: (session: ZooKeeperSession, version: number) => Promise<T>): Promise<T> {
    const options = { url: parseZooKeeperUrl(ensemble.url("/admin")), clock: systemClock, sessionMs: REPLY_MS };
    const session = await ZooKeeperSession.open(options, never);
    try {
      // After a write, the session's server has every earlier write.
      await session.makePath("/admin");
      return await work(session, await session.set("/admin", new Uint8Array()));
    } finally {
      await session.close();
    }
  }
  return {
    list: (directory) =>
      use(async (session) => (await session.children(directory)).sort().map((name) => `${directory}/${name}`)),
    read: (path) => use(async (session) => Buffer.from((await session.read(path))?.data ?? []).toString()),
    write: (path, text) => use((session) => session.makePath(path).then(() => session.set(path, Buffer.from(text)))),
    remove: (path) => use((session, version) => session.commit("/admin", version, [{ do: "remove", path }])),
  };
}

for (const engine of ENGINES) describe(`a store in a real ${engine} ensemble`, () => declareConformanceTests(engine));

function declareConformanceTests(engine: EngineName): void {
  let ensemble: Ensemble;
  let admin: Admin;
  let path = "";
  let url = "";
  /** Run in reverse order after each test, even if it failed. */
  const cleanups: (() => unknown)[] = [];
  let count = 0;

  before(async function () {
    const problem = engineProblem(engine);
    if (problem !== undefined) skipBecause(this, problem);
    ensemble = await Ensemble.create(engine, onLoopback(byLevel(1, 3)));
    admin = engine === "etcd" ? administerEtcd(ensemble) : administerZooKeeper(ensemble);
  });
  after(async () => await ensemble?.remove());
  beforeEach(() => {
    path = `/test-${++count}/overlay`;
    url = ensemble.url(path);
  });
  afterEach(async () => {
    await ensemble.recover();
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  async function lead(name: string, at = url, signal = never, sessionMs = REPLY_MS): Promise<Term> {
    const term = await openEngineStore(at, name, sessionMs).lead(signal);
    cleanups.push(() => term.resign());
    return term;
  }

  async function awaitCandidates(count: number): Promise<void> {
    await until(async () => (await admin.list(`${path}/election`)).length === count, `${count} candidates`);
  }

  /** Deletes the leader's candidacy, so that a successor is elected without the leader noticing. */
  async function forceFailover(): Promise<void> {
    await admin.remove((await admin.list(`${path}/election`))[0] ?? "");
  }

  function campaign(name: string, nodes: Map<string, NodeRequest>, at = url) {
    const publications: Publication[] = [];
    const running: Campaign = new Campaign({
      store: openEngineStore(at, name, SHORT_SESSION_MS),
      network: () => NETWORK,
      live: (id) => nodes.get(id),
      containers: () => 0,
      nodes: () => nodes.values(),
      publish: (publication) => publications.push(publication),
      log: silentLog,
      clock: systemClock,
      random,
    });
    cleanups.push(() => running.stop());
    return { running, publications };
  }

  it("refuses to move a store to a path that another cluster uses or has used", async () => {
    const definition = memoryDefinition("m1");
    const member = { id: "m1", view: new FactView() };
    const context = {
      definition,
      member,
      config: { state_dir: "/state" },
      files: new FakeDisk().files(),
      clock: systemClock,
    };
    const move = () => codeOf(prepareEngine(context, url, "file"));
    const other = await lead("other");
    expect(await move()).to.equal("conflict");
    await other.commit([{ do: "network", network: NETWORK }, put("a", 1)]);
    await other.resign();
    expect(await move()).to.equal("conflict");
    storeAllocation(definition, record("a", 1), 1);
    expect(await move()).to.equal("accepted");
    expect((await lead("reader")).stored.records).to.deep.equal([record("a", 1)]);
  });

  it("elects one candidate at a time, in arrival order, with increasing epochs", async () => {
    const first = await lead("first");
    const order: string[] = [];
    const join = async (name: string) => {
      const term = await lead(name);
      order.push(`${name} ${term.epoch}`);
      return term;
    };
    const second = join("second");
    await awaitCandidates(2);
    const third = join("third");
    await awaitCandidates(3);
    await pause(500);
    expect(order).to.deep.equal([]);
    await first.resign();
    const next = await second;
    expect(order).to.deep.equal([`second ${first.epoch + 1}`]);
    await next.resign();
    await third;
    expect(order[1]).to.equal(`third ${first.epoch + 2}`);
  });

  it("preserves stored data for the next leader and distinguishes creates, updates and deletes", async () => {
    const first = await lead("first");
    expect(first.stored).to.deep.equal({ network: undefined, records: [] });
    await first.commit([put("a", 1), put("b", 2), { do: "network", network: NETWORK }]);
    await first.commit([put("a", 3), { do: "remove", id: "b" }, put("c", 2)]);
    await first.resign();
    const second = await lead("second");
    expect(second.stored).to.deep.equal({ network: NETWORK, records: [record("a", 3), record("c", 2)] });
  });

  it("stores more data than fits in one request", async () => {
    const first = await lead("first");
    const changes = Array.from({ length: 4000 }, (_, index) =>
      put(`node-${String(index).padStart(5, "0")}`, index + 1),
    );
    await first.commit(changes);
    await first.resign();
    expect((await lead("second")).stored.records).to.have.length(4000);
  });

  it("fences a leader that has not noticed its successor", async () => {
    const first = await lead("first");
    await first.commit([put("a", 1)]);
    await forceFailover();
    const second = await lead("second");
    expect(second.epoch).to.equal(first.epoch + 1);
    await second.commit([put("b", 2)]);
    expect(await codeOf(first.commit([put("c", 2)]))).to.equal("conflict");
    await second.commit([put("d", 3)]);
    await second.resign();
    const third = await lead("third");
    expect(third.stored.records.map(({ id }) => id)).to.deep.equal(["a", "b", "d"]);
  });

  it("fences the old leader as soon as the new one starts, before its first write", async () => {
    const first = await lead("first");
    await forceFailover();
    const second = await lead("second");
    expect(await codeOf(first.commit([put("late", 1)]))).to.equal("conflict");
    await second.resign();
    expect((await lead("third")).stored.records).to.deep.equal([]);
  });

  it("starts above the cluster's epoch, and accepts several changes to one node in a commit", async () => {
    const first = await openEngineStore(url, "first").lead(never, undefined, () => 100);
    await first.commit([put("a", 1), { do: "remove", id: "a" }, put("b", 2), put("b", 3)]);
    await first.resign();
    const second = await lead("second");
    expect([first.epoch, second.epoch]).to.deep.equal([101, 102]);
    expect(second.stored.records).to.deep.equal([record("b", 3)]);
  });

  it("keeps a log of large entries, which a former leader can neither extend nor vouch for", async () => {
    const data = Uint8Array.from({ length: 900_000 }, () => random() * 256);
    const first = await lead("first");
    expect(await first.log?.read()).to.have.property("size", 0);
    await first.log?.write(["1", "2", "3"].map((name) => ({ name, data })));
    await first.log?.write([
      { name: "2", data: undefined },
      { name: "3", data: Uint8Array.of(3) },
    ]);
    await first.log?.write([]);
    await forceFailover();
    const second = await lead("second");
    expect(await codeOf(Promise.resolve(first.log?.write([])))).to.equal("conflict");
    await forceFailover();
    const third = await lead("third");
    expect(await codeOf(Promise.resolve(second.log?.write([{ name: "4", data }])))).to.equal("conflict");
    const entries = [...((await third.log?.read()) ?? [])].map(([name, stored]) => [name, Bun.hash(stored)]);
    expect(entries).to.deep.equal([
      ["1", Bun.hash(data)],
      ["3", Bun.hash(Uint8Array.of(3))],
    ]);
  });

  // The tests of etcd's authentication need a server of their own; see etcd-security.test.ts.
  if (engine === "ZooKeeper") {
    it("imports DC/OS allocations through zk-1.zk, and distinguishes a missing leader from a new host", async () => {
      const settings = { overlay_store: url.replaceAll("127.0.0.1", "zk-1.zk"), dcos_masters: "127.0.0.1" };
      const config = { ...readConfigFromEnv({}), ...settings };
      const importHosts = (hosts: Record<string, number>) =>
        importAllocations(config, new FakeDisk().files(), parseDcosState(overlayState(hosts), "state"));
      expect((await checkMasters(config, "dcos-10.0.0.1"))?.what).to.equal("no migrated master is running");
      expect(await importHosts({ "10.0.0.1": 0, "10.0.0.2": 1 })).to.equal(2);
      // The leader resolves the reuse of a subnet.
      expect(await importHosts({ "10.0.0.1": 0, "10.0.0.3": 1, "10.0.0.4": 2 })).to.equal(1);
      const term = await lead("a");
      const checked = checkMasters(config, "dcos-10.0.0.9");
      await term.commit([put("dcos-10.0.0.9", 9)]);
      expect(await checked).to.equal(undefined);
    });

    it("restricts access with a username and password", async () => {
      await (await lead("first", ensemble.url(path, "us:secret"))).commit([put("a", 1)]);
      expect(await codeOf(admin.read(`${path}/nodes/a`))).to.equal("permission");
      expect(await codeOf(admin.write(`${path}/epoch`, ""))).to.equal("permission");
    });
  }

  restAtFullLevel();

  for (const fault of ["kill", "freeze"] as const) {
    it(`elects a leader and keeps the data after a ${fault} of any one member`, async () => {
      const nodes = new Map<string, NodeRequest>();
      for (const number of ensemble.numbers) {
        await ensemble[fault](number);
        nodes.set(`n${number}`, fact(`n${number}`, `10.0.0.${number + 1}`));
        const { running } = campaign("only", new Map([...nodes].slice(-1)));
        await until(() => running.leader()?.registry.records.size === nodes.size, `${nodes.size} nodes`);
        await running.stop();
        await ensemble.recover();
      }
      expect((await lead("reader")).stored.records.map(({ id }) => id)).to.deep.equal([...nodes.keys()]);
    });
  }

  it("confirms nothing without a quorum", async () => {
    const term = await lead("first", url, never, EXPIRING_SESSION_MS);
    await ensemble.kill(1, 2);
    expect(await codeOf(Promise.resolve(term.log?.write([])))).to.be.oneOf(["unavailable", "conflict"]);
  });

  it("notifies a leader when its session expires", async () => {
    const cable = await InterruptibleProxy.to(Number(ensemble.servers[0]?.split(":")[1]));
    cleanups.push(() => cable.remove());
    const far = ensemble.url(path, undefined, [`127.0.0.1:${cable.port}`]);
    const first = await lead("first", far, never, EXPIRING_SESSION_MS);
    const waiting = lead("second");
    // Make sure that the server has registered this candidate before cutting the connection.
    await awaitCandidates(2);
    cable.cut();
    const second = await waiting;
    expect(second.epoch).to.equal(first.epoch + 1);
    const reason = await first.lost;
    expect(reason.code).to.equal("unavailable");
    expect(await codeOf(first.commit([put("x", 1)]))).to.equal("conflict");
  });

  it("withdraws a candidacy on request and leaves nothing behind", async () => {
    await lead("first");
    const controller = new AbortController();
    const outcome = codeOf(lead("second", url, controller.signal));
    await awaitCandidates(2);
    controller.abort();
    expect(await outcome).to.equal("conflict");
    await awaitCandidates(1);
  });

  it("does not modify a store written by a newer release", async () => {
    await admin.write(`${path}/epoch`, '{"format":2}');
    expect(await codeOf(lead("old"))).to.equal("unsupported");
    expect(await admin.read(`${path}/epoch`)).to.equal('{"format":2}');
  });

  it("reports that no server is reachable", async () => {
    const store = openEngineStore(ensemble.url(path, undefined, ["127.0.0.1:1"]), "x", 500);
    expect(await codeOf(store.lead(never))).to.equal("unavailable");
  });

  it("keeps its allocations after all members are killed and restarted", async () => {
    const nodes = new Map([fact("a", "10.0.0.1"), fact("b", "10.0.0.2")].map((node) => [node.id, node]));
    const { running, publications } = campaign("only", nodes);
    await until(() => running.leader()?.registry.records.size === 2, "two nodes");
    const before = new Map(running.leader()?.registry.records);
    const epoch = running.leader()?.epoch ?? 0;
    await ensemble.kill(...ensemble.numbers);
    await until(() => running.leader() === undefined, "no leader");
    nodes.set("c", fact("c", "10.0.0.3"));
    await ensemble.recover();
    await until(() => running.leader()?.registry.records.size === 3, "three nodes");
    expect(running.leader()?.epoch).to.be.greaterThan(epoch);
    for (const [id, held] of before) expect(running.leader()?.registry.records.get(id)).to.deep.equal(held);
    const last = publications.flatMap(({ assignments }) => assignments).filter(({ node }) => node === "a");
    expect(last.at(-1)?.epoch).to.equal(running.leader()?.epoch);
  });

  it("gives up leadership while the ensemble hangs and regains it afterward", async () => {
    const nodes = new Map([["a", fact("a", "10.0.0.1")]]);
    const { running } = campaign("only", nodes);
    await until(() => running.leader()?.registry.records.size === 1, "one node");
    const epoch = running.leader()?.epoch ?? 0;
    ensemble.freeze(...ensemble.numbers);
    await until(() => running.leader() === undefined, "no leader");
    await ensemble.recover();
    await until(() => (running.leader()?.epoch ?? 0) > epoch, "leader again");
    expect(running.leader()?.registry.records.size).to.equal(1);
  });

  it("allocates no duplicate addresses if a suspended leader resumes after being replaced", async () => {
    const lines: { event: string; node?: string; epoch?: number; mac?: string }[] = [];
    const child = Bun.spawn({
      cmd: [process.execPath, "--bun", CANDIDATE, url, "paused", String(SHORT_SESSION_MS)],
      stdin: "pipe",
      stdout: "pipe",
      stderr: "inherit",
    });
    cleanups.push(async () => {
      child.kill("SIGKILL");
      await child.exited;
    });
    void collect(child.stdout, (line) => lines.push(JSON.parse(line)));
    const writeInput = (text: string) => {
      child.stdin.write(text);
      child.stdin.flush();
    };
    const published = () => lines.filter(({ event }) => event === "published");

    writeInput("a 10.0.0.1\n");
    await until(() => published().some(({ node }) => node === "a"), "the child leads");
    const nodes = new Map([["b", fact("b", "10.0.0.2")]]);
    const { running, publications } = campaign("other", nodes);
    child.kill("SIGSTOP");
    // When the child resumes, it reads these nodes while still acting as the leader.
    writeInput("c 10.0.0.3\nd 10.0.0.4\n");
    await until(() => running.leader()?.registry.records.size === 2, "the other leads");
    nodes.set("e", fact("e", "10.0.0.5"));
    running.observe(fact("e", "10.0.0.5"));
    await until(() => running.leader()?.registry.records.size === 3, "three nodes");
    child.kill("SIGCONT");
    await until(() => lines.some(({ event }) => event === "no longer leads the overlay"), "the child knows");

    expect([...(running.leader()?.registry.records.keys() ?? [])].sort()).to.deep.equal(["a", "b", "e"]);
    const own = publications
      .flatMap(({ assignments }) => assignments)
      .map(({ node, epoch, vtep }) => ({ node, epoch, mac: vtep?.mac }));
    const owners = new Map<string, string>();
    for (const { node = "", mac = "" } of [...published(), ...own]) {
      expect(owners.get(mac) ?? node, mac).to.equal(node);
      owners.set(mac, node);
    }
    expect(published().map(({ node }) => node)).not.to.include.members(["c"]);
    const childEpoch = published().at(-1)?.epoch ?? 0;
    expect(running.leader()?.epoch).to.be.greaterThan(childEpoch);
  });
}

async function collect(stream: ReadableStream<Uint8Array>, take: (line: string) => void): Promise<void> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of stream) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) take(line);
  }
}
