import { VIP_NAME_SERVER } from "../../../agent/contracts/vip-names.ts";
import { FindingTracker } from "../../../agent/health/journal.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { PATH_STATE } from "../../../diagnosis/agent/state.ts";
import { DNS_STATE } from "../../../dns/agent/state.ts";
import { resolveLocalRecords } from "../../../dns/answer.ts";
import { DCOS_RANGES, Names } from "../../../dns/names.ts";
import { buildDomainAliases } from "../../../dns/naming.ts";
import type { DnsState } from "../../../dns/report.ts";
import { traceName } from "../../../dns/trace.ts";
import type { AssignmentFact, NodeFact } from "../../../facts/fact.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import { type Health, keyOfTask, type Task } from "../../../inventory/task.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { Vips } from "../../../l4lb/vips.ts";
import { parseIp } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import { createJsonLog } from "../../../lib/log.ts";
import { CLAIMS, readClaims } from "../../../services/claims/api/claims.ts";
import { HISTORY_STATE } from "../../../web/agent/history.ts";
import { QUERY_CACHE, QueryCache } from "../../../web/agent/query-cache.ts";
import { RunningHistory } from "../../../web/agent/recorder.ts";
import { sampleState } from "../agent/api-state.ts";
import { observeState, RULES } from "../agent/features.ts";
import { statusFact, taskFact, vipFact } from "../cluster/facts.ts";
import { REPORT } from "../dns/state.ts";
import { MemoryDataplane } from "../l4lb/vip-dataplane.ts";
import { seededRandom } from "../random.ts";
import { SEED } from "../seed.ts";

/** The services of an example shop, with their ports. */
const SERVICES = [
  ["storefront", 8080],
  ["cart", 8081],
  ["payments", 8443],
  ["search", 9200],
  ["recommendations", 7070],
  ["sessions", 6379],
  ["orders", 5432],
  ["images", 8082],
  ["mail", 2525],
  ["reports", 8090],
] as const;

export interface PageClusterSize {
  readonly nodes: number;
  readonly tasks: number;
  readonly vips: number;
}

/** A simulated cluster that exists only as facts in one master's view, for web UI tests and benchmarks. */
export class PageCluster {
  readonly view = new FactView();
  readonly dataplane = new MemoryDataplane();
  readonly state: ApiState;
  readonly #size: PageClusterSize;
  readonly #vips: Vips;
  readonly #history: RunningHistory;
  readonly #queries = new QueryCache(systemClock);
  readonly #sample = sampleState();
  #version = 10;

  constructor(size: PageClusterSize) {
    this.#size = size;
    const { view } = this;
    const names = new Names({
      node: "m1",
      publicAddresses: [],
      custom: [],
      ranges: DCOS_RANGES,
      forwarded: [],
      zones: [],
    });
    view.apply(this.#facts());
    names.begin(view.snapshot());
    view.subscribe((delta, snapshot) => names.change(delta, snapshot));
    this.#vips = new Vips({
      chosen: { dataplane: this.dataplane, reason: "the kernel has it" },
      settings: {
        pools: {
          4: { min: parseIp("11.0.0.0"), max: parseIp("11.255.255.254") },
          6: { min: parseIp("fd01:c::"), max: parseIp("fd01:c::ffff:ffff") },
        },
        drainMs: 5000,
      },
      node: "m1",
      addresses: ["10.4.0.1"],
      view,
      clock: systemClock,
      random: seededRandom(SEED),
      isComplete: () => true,
      allowsCreation: () => true,
      publish: () => {},
      name: () => {},
      onSettled: () => false,
      onChange: () => {},
      log: createJsonLog(
        "test",
        "error",
        () => new Date(),
        () => {},
      ),
    });
    const dns = dnsOf(names, view);
    const vips = { current: () => this.#vips, problem: () => undefined };
    const self = {
      id: "m1",
      name: "m1.shop.example",
      role: "master",
      address: "10.4.0.1",
      startedAt: Date.now(),
    } as const;
    const facts = () => view.snapshot();
    const findings = () => journal.findings();
    this.state = {
      ...this.#sample.state,
      self,
      facts,
      findings,
      now: () => Date.now(),
      ...CLAIMS.provide(() => readClaims(view, 0)),
      ...DNS_STATE.provide(() => dns),
      ...VIP_NAME_SERVER.provide(() => ({ expect: () => {}, publish: () => {}, flush: async () => {} })),
      ...VIP_STATE.provide(() => vips),
      members: () =>
        [...view.snapshot().nodes].map(([id, { fact, liveness }]) => {
          return { id, address: `${fact.body.addresses[0]}:62501`, status: liveness, since: fact.observedAt };
        }),
      ...HISTORY_STATE.provide(() => this.#history.history),
      ...QUERY_CACHE.provide(() => this.#queries),
      ...PATH_STATE.provide(() =>
        [...view.snapshot().nodes]
          .filter(([id]) => id !== "m1")
          .map(([node, { fact, liveness }], index) => {
            const endpoint = fact.body.addresses[0] ?? "";
            const seen = { node, name: fact.body.name, endpoint, sent: 20, lost: 0, delayMs: 0.3 + (index % 5) / 10 };
            return liveness === "alive" ? seen : { ...seen, lost: 20, silentMs: 40_000 };
          }),
      ),
    };
    this.#history = new RunningHistory(
      systemClock,
      { facts: { view }, isSettled: true, self } as never,
      this.state,
      () => this.state.findings(),
    );
    const journal = new FindingTracker(() => observeState(this.state), systemClock, RULES);
  }

  stop(): Promise<void> {
    this.#history.stop();
    this.#queries.clear();
    return this.#vips.stop();
  }

  /** Replaces task `index` with a new instance or changes its health. */
  change(index: number, health: Health = "healthy"): void {
    const task = this.#task(index);
    const owner = `a${(index % this.#size.nodes) + 1}`;
    this.#version += 1;
    this.view.apply([{ type: "put", fact: taskFact(owner, { ...task, health }, this.#version, Date.now()) }]);
  }

  end(index: number): void {
    const owner = `a${(index % this.#size.nodes) + 1}`;
    this.view.apply([{ type: "remove", owner, name: `workload/${keyOfTask(this.#task(index))}` }]);
  }

  add(...tasks: readonly Task[]): void {
    this.view.apply(tasks.map((task) => ({ type: "put", fact: taskFact("a1", task, 1, Date.now()) })));
  }

  /** Marks nodes as unreachable. */
  lose(...nodes: readonly string[]): void {
    this.view.apply(nodes.map((owner) => ({ type: "owner", owner, liveness: "unreachable" })));
  }

  #facts(): FactChange[] {
    const { nodes, tasks } = this.#size;
    const now = Date.now();
    const ids = ["m1", "m2", ...Array.from({ length: nodes }, (_, index) => `a${index + 1}`)];
    const facts = [
      ...ids.flatMap((id, index) => [nodeOf(id, index, now), assignmentOf(id, index, now), statusFact(id, "dcos")]),
      ...Array.from({ length: tasks }, (_, index) =>
        taskFact(`a${(index % nodes) + 1}`, this.#task(index), 1, now - index * 1000),
      ),
      ...this.#vipNames().map((name, index) => {
        return vipFact("m1", `${name}.marathon`, `11.${index >> 16}.${(index >> 8) & 255}.${index & 255}`, now);
      }),
    ];
    return facts.map((fact) => ({ type: "put", fact }));
  }

  #vipNames(): string[] {
    return Array.from({ length: this.#size.vips }, (_, index) => this.#nameOf(index));
  }

  #nameOf(index: number): string {
    const [name] = SERVICES[index % SERVICES.length] ?? SERVICES[0];
    const round = Math.floor(index / SERVICES.length);
    return round === 0 ? name : `${name}-${round}`;
  }

  #task(index: number): Task {
    const { nodes, vips } = this.#size;
    const service = index % vips;
    const name = this.#nameOf(service);
    const [, port] = SERVICES[service % SERVICES.length] ?? SERVICES[0];
    const node = index % nodes;
    return {
      id: `${name}.${index.toString(16).padStart(6, "0")}`,
      framework: { id: "F-0001", name: "marathon" },
      name,
      agent: { id: `a${node + 1}`, addresses: [nodeAddress(node + 2)] },
      addresses: [
        { address: `9.${(node + 2) >> 8}.${(node + 2) & 255}.${2 + Math.floor(index / nodes)}`, network: "dcos" },
      ],
      mode: "container",
      runtime: "mesos",
      ports: [{ protocol: "tcp", container: port, name: "main", vips: [`/${name}:${port}`] }],
      agentPorts: [],
      state: "running",
      health: "healthy",
      observer: "node",
    };
  }
}

function nodeAddress(index: number): string {
  return `10.${4 + Math.floor(index / 250)}.0.${(index % 250) + 1}`;
}

function nodeOf(id: string, index: number, now: number): NodeFact {
  const isMaster = id.startsWith("m");
  return {
    kind: "node",
    owner: id,
    key: id,
    version: 1,
    observedAt: now - 3_600_000 * (index + 1),
    body: {
      name: `${id}.shop.example`,
      role: isMaster ? "master" : "agent",
      addresses: [nodeAddress(index)],
      allocationRequest: { allocateSubnet: true, mesosBridge: true, dockerBridge: true },
      versions: { "dcos-net": "0.1.0", linux: "6.1.0-40-amd64" },
      authority: { agents: [id], ...(id === "m2" && { overlayEpoch: 3 }) },
    },
  };
}

function assignmentOf(id: string, index: number, now: number): AssignmentFact {
  const [high, low] = [index >> 8, index & 255];
  return {
    kind: "assignment",
    owner: "m1",
    key: id,
    version: 1,
    observedAt: now - 3_600_000,
    body: {
      node: id,
      epoch: 3,
      vtep: {
        vni: 1024,
        port: 64_000,
        ip: `44.128.${(index + 1) >> 8}.${(index + 1) & 255}/20`,
        mac: "70:b3:d5:80:00:01",
      },
      overlays: [
        {
          name: "dcos",
          range: { subnet: "9.0.0.0/8", prefix: 24 },
          subnet: `9.${high}.${low}.0/24`,
          isolated: false,
          enabled: true,
          mesosBridge: true,
          dockerBridge: true,
        },
      ],
    },
  };
}

function dnsOf(names: Names, view: FactView): DnsState {
  const { zones } = names;
  return {
    aliases: buildDomainAliases(),
    answers: (name, type) => resolveLocalRecords(name, type, { zones, aliases: buildDomainAliases() }),
    records: () => zones.records(),
    trace: (name, type) =>
      traceName(name, type, { zones, aliases: buildDomainAliases(), sources: names.sources(view.snapshot()) }),
    explain: async () => undefined,
    lookUp: async () => ({ status: "REFUSED", records: [] }),
    report: () => REPORT,
    zoneCounts: () => zones.counts(),
    upstreams: () => [],
    times: () => [],
    listeners: () => [],
    refresh: async () => {},
    process: () => ({ isServing: true }),
  };
}
