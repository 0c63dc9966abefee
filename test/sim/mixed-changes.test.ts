import { expect } from "chai";
import { listConflicts } from "../../cluster/definition/changes/objects.ts";
import { ClusterDefinition } from "../../cluster/definition/definition.ts";
import { exchange, serveExchanges } from "../../cluster/definition/exchange.ts";
import { poolKind } from "../../cluster/definition/kinds/pool.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import { ChangeLog } from "../../cluster/masters/change-log.ts";
import { ChangeOrder } from "../../cluster/masters/change-order.ts";
import { RpcDispatcher } from "../../cluster/rpc/dispatcher.ts";
import { FactView } from "../../facts/view.ts";
import { convertRecords, downgradeDefinitionFiles } from "../../history/previous-release/records.ts";
import { PolicyStore } from "../../policy/agent/policy-store.ts";
import { parsePolicy } from "../../policy/document.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { nodeFact } from "../support/cluster/facts.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { byLevel } from "../support/level.ts";
import { pick, seededRandom } from "../support/random.ts";
import { PREVIOUS_RELEASE, releasedSource, requireRelease } from "../support/released.ts";
import { SEED } from "../support/seed.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

// Nodes run either this source code or that of the previous release, and switch between them on the same disk.

const CURRENT = { ClusterDefinition, exchange, serveExchanges, listConflicts, PolicyStore, ChangeLog, ChangeOrder };
type Release = typeof CURRENT;
const PREVIOUS_FILES = [
  "cluster/definition/definition.ts",
  "cluster/definition/exchange.ts",
  "cluster/definition/changes/history.ts",
  "cluster/masters/change-log.ts",
  "cluster/masters/change-order.ts",
  "policy/agent/policy-store.ts",
];
const TYPES = ["setting", "pool", "policy"] as const;
type Type = (typeof TYPES)[number];
const HISTORIES = byLevel(40, 1000);
const STEPS = 30;
/** A policy change writes the same word into both. */
const POLICIES = ["allow", "deny"];
const findWord = (value: unknown) => JSON.stringify(value)?.match(/word\d+/)?.[0];

class Cluster {
  readonly nodes: Node[] = [];
  readonly view = new FactView();
  readonly entries = new Map<string, Uint8Array>();
  now = Date.UTC(2027, 0, 1);
  hasEngine = false;
  leader: { readonly id: string; readonly log: ChangeLog } | undefined;
  isLost = (): boolean => false;

  /** Gives the node a new term in the engine. */
  elect({ id, release, definition }: Node): ChangeLog {
    const log = new release.ChangeLog(
      {
        read: async () => new Map(this.entries),
        write: async (writes) => {
          for (const { name, data } of writes) data ? this.entries.set(name, data) : this.entries.delete(name);
        },
      },
      definition,
    );
    this.leader = { id, log };
    return log;
  }

  /** Fails unless an exchange soon leaves both sides unchanged. */
  async converge(): Promise<void> {
    this.isLost = () => false;
    const readDigests = () => this.nodes.map(({ definition }) => definition.report().digest).join();
    for (let [round, before] = [0, ""]; before !== readDigests(); round++) {
      expect(round, "rounds until convergence").to.be.below(8);
      before = readDigests();
      for (const node of this.nodes) for (const peer of this.nodes) if (peer !== node) await node.exchange(peer);
    }
  }
}

class Node {
  readonly id: string;
  readonly #cluster: Cluster;
  readonly #files = new FakeDisk().files();
  release = CURRENT;
  definition!: ClusterDefinition;
  rpc!: RpcDispatcher;
  store!: PolicyStore;

  constructor(cluster: Cluster, release: Release) {
    this.id = `n${cluster.nodes.push(this)}`;
    this.#cluster = cluster;
    this.#files.makeDirectory("/state", 0o700);
    this.#start(release);
  }

  async switchTo(release: Release): Promise<void> {
    await this.definition.stop();
    if (this.release === CURRENT && release !== CURRENT) await downgradeDefinitionFiles(this.#files, "/state");
    this.#start(release);
    if (this.#cluster.leader?.id === this.id) this.#cluster.elect(this);
  }

  exchange({ id }: Node, recent: readonly string[] = []): Promise<unknown> {
    return this.release.exchange(this.definition, this.rpc, { peer: id, recent, flush: false });
  }

  async change(type: Type, word: string | undefined): Promise<void> {
    const { definition, store } = this;
    const change = definition.changes.open({ tried: "change", force: !this.#cluster.hasEngine });
    await change.admit();
    await change.store(type, () => {
      if (type === "policy") {
        const put = word ? POLICIES.map((name) => parsePolicy({ name, tasks: { name: word }, ingress: [] })) : [];
        store.write({ put, remove: word ? [] : POLICIES });
        return POLICIES;
      }
      if (type === "pool") {
        const at = Math.max(this.#cluster.now, (definition.get(poolKind, "key")?.at ?? 0) + 1);
        const kind = this.release === CURRENT ? poolKind : { ...poolKind, rank: () => [at] };
        definition.put(kind, "key", { at, ...(word && { document: JSON.stringify({ word }) }) });
      } else if (word) definition.put(settingKind, "key", { value: word });
      else definition.delete(settingKind, "key");
      return ["key"];
    });
  }

  read(type: Type): string | undefined {
    if (type === "setting") return findWord(this.definition.get(settingKind, "key"));
    if (type === "pool") return findWord(this.definition.get(poolKind, "key"));
    const words = POLICIES.map((name) => findWord(this.store.current().policies.find((each) => each.name === name)));
    expect(words[0], `the policies of one change on ${this.id}`).to.equal(words[1]);
    return words[0];
  }

  listDiscarded(): (string | undefined)[] {
    const conflicts = this.release.listConflicts(this.definition);
    return [...new Set(conflicts.flatMap(({ discarded }) => discarded.map(({ value }) => findWord(value))))];
  }

  #start(release: Release): void {
    const [cluster, self] = [this.#cluster, this.id];
    const clock = { ...fakeClock(), now: () => cluster.now };
    const options = { self, stateDir: "/state", files: this.#files, clock, log: SILENT_LOG };
    const definition = new release.ClusterDefinition(options);
    const rpc = new RpcDispatcher(self, async (peer, { name }, request) => {
      if (cluster.isLost()) throw new Error("partitioned");
      const target = cluster.nodes.find(({ id }) => id === peer);
      return JSON.parse(JSON.stringify(await target?.rpc.dispatch(name, JSON.parse(JSON.stringify(request)), self)));
    });
    const store: PolicyStore = Reflect.construct(release.PolicyStore, [definition, clock.now]);
    Object.assign(this, { release, definition, rpc, store });
    const fact = nodeFact(self);
    const { protocol: _, ...body } = fact.body;
    cluster.view.apply([{ type: "put", fact: release === CURRENT ? fact : { ...fact, body } }]);
    release.serveExchanges(definition, rpc);
    if (release === CURRENT) convertRecords(definition, rpc, cluster.view);
    if (!cluster.hasEngine) return;
    const config = { role: "master", overlay_store: "etcd://engine/dcos" };
    const context = { config, member: { id: self, view: cluster.view }, definition, rpc, clock } as never;
    new release.ChangeOrder(context, { leaderId: () => cluster.leader?.id, changeLog: () => cluster.leader?.log });
  }
}

describe(`operators' changes in a cluster with release ${PREVIOUS_RELEASE}`, function () {
  this.timeout(TEST_LIMIT_MS);
  let releases: [current: Release, previous: Release];

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    const source = await releasedSource(PREVIOUS_RELEASE);
    const modules = await Promise.all(PREVIOUS_FILES.map((path) => import(`${source}/${path}`)));
    releases = [CURRENT, Object.assign({}, ...modules)];
  });

  async function runHistory(seed: number): Promise<void> {
    const [cluster, random] = [new Cluster(), seededRandom(seed)];
    const nodes = Array.from({ length: 4 }, () => new Node(cluster, pick(random, releases)));
    const type = pick(random, TYPES);
    const words: (string | undefined)[] = [];
    const change = async (node: Node, word: string | undefined): Promise<void> => {
      cluster.now += 1000;
      await node.change(type, word);
      words.push(word);
    };
    const readAll = () => nodes.map((node) => node.read(type));
    const expectEverywhere = (discarded?: readonly unknown[]): void => {
      for (const node of nodes) {
        const label = `${type} on ${node.id}`;
        expect(node.read(type), label).to.equal(words.at(-1));
        expect(node.listDiscarded(), label).to.have.members([...(discarded ?? nodes[0]?.listDiscarded() ?? [])]);
      }
    };
    cluster.isLost = () => random() < 0.2;
    await change(pick(random, nodes), "word0");
    /** Pushes a share of the records first, as in a change that is larger than one page. */
    const deliver = async (node: Node, peer: Node, share: number): Promise<void> => {
      const recent = node.definition.storage.records.entries().flatMap(({ id }) => (random() < share ? id : []));
      if (node !== peer)
        await node.exchange(peer, recent).catch((error) => expect(String(error)).to.include("partitioned"));
    };
    // The previous release resolves concurrent sets policy by policy, so they are atomic only within one page.
    const share = pick(random, [0.4, 1]);
    for (let step = 0; step < STEPS; step++) {
      const [node, draw] = [pick(random, nodes), random()];
      if (draw < 0.25) await change(node, pick(random, [undefined, ...Array(4).fill(`word${words.length}`)]));
      else if (draw < 0.4) await node.switchTo(pick(random, releases));
      else await deliver(node, pick(random, nodes), share);
      if (share === 1) readAll();
    }
    await cluster.converge();
    expectEverywhere();

    await change(pick(random, nodes), "word100");
    cluster.isLost = () => random() < 0.5;
    for (let step = 0; step < STEPS; step++) {
      await deliver(pick(random, nodes), pick(random, nodes), 0.4);
      readAll();
    }
    await cluster.converge();
    expectEverywhere([]);
    for (const [index, node] of nodes.slice(0, 2).entries()) await change(node, `word20${index}`);
    await cluster.converge();
    expectEverywhere(["word200"]);

    for (const node of nodes) await node.switchTo(CURRENT);
    await cluster.converge();
    expectEverywhere(["word200"]);
    for (const { definition } of nodes)
      expect(definition.records().map(({ kind }) => kind)).to.deep.equal(type === "policy" ? [type, type] : [type]);
    for (const node of nodes) await node.switchTo(releases[1]);
    expectEverywhere(["word200"]);
  }

  it("converge, stay atomic and are reported as conflicts through partitions, upgrades and rollbacks", async () => {
    for (let seed = SEED; seed < SEED + HISTORIES; seed++)
      await runHistory(seed).catch((cause: unknown) => expect.fail(`seed ${seed}: ${cause}`));
  });

  it("are ordered by a leader of either release, and a new leader finds them in the engine", async () => {
    const [cluster, random] = [Object.assign(new Cluster(), { hasEngine: true }), seededRandom(SEED)];
    const nodes = [...releases, ...releases].map((release) => new Node(cluster, release));
    for (let step = 0; step < 3 * STEPS; step++) {
      const [type, word] = [pick(random, TYPES), `word${step}`];
      cluster.now += 1000;
      if (step % 3 === 0) cluster.elect(pick(random, nodes));
      await pick(random, nodes).change(type, word);
      for (const release of releases) {
        const empty = new Node(Object.assign(new Cluster(), { entries: cluster.entries }), release);
        await new release.ChangeLog(
          { read: async () => cluster.entries, write: async () => {} },
          empty.definition,
        ).verify();
        expect(empty.read(type), `step ${step}, from the engine`).to.equal(word);
      }
      if (random() < 0.5) continue;
      await cluster.converge();
      for (const node of nodes) expect([node.read(type), node.listDiscarded()]).to.deep.equal([word, []]);
    }
  });
});
