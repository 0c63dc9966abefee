import { Names } from "../../../dns/names.ts";
import { changesFromGossip, type GossipedValue } from "../../../facts/gossiped.ts";
import { Publisher } from "../../../facts/publisher.ts";
import { FactView } from "../../../facts/view.ts";
import { keyOfTask, type Task } from "../../../inventory/task.ts";
import { VipTable } from "../../../l4lb/table.ts";
import { LabelTable } from "../../../l7lb/marathon-lb/table.ts";
import type { Backend } from "../../../l7lb/pool.ts";
import { listRouteEntries } from "../../../l7lb/routes.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { type Binding, Bindings } from "../../../lib/net/bindings.ts";
import { type ClaimState, readClaims } from "../../../services/claims/api/claims.ts";
import { createBidReader } from "../../../services/claims/bids.ts";
import { formatLosses, listLosses, requireTransfer } from "../../../services/claims/losses.ts";
import { ClaimRecorder } from "../../../services/claims/recorder.ts";
import { parseTarget } from "../../../services/claims/target.ts";
import { fakeClock } from "../fake-clock.ts";

const POOLS = { 4: { min: parseIp("11.0.0.0"), max: parseIp("11.255.255.254") }, 6: undefined };

/** An agent's view, claims, names and load balancer tables, without the kernel and HAProxy. */
export class TableNode {
  readonly view: FactView;
  readonly publisher: Publisher;
  readonly recorder: ClaimRecorder;
  readonly labels: LabelTable;
  readonly #vips: VipTable;
  readonly #names: Names;

  constructor(view: FactView, publisher: Publisher, cluster: TableCluster) {
    const [{ clock }, { ownership }, node] = [cluster, view, publisher.owner];
    this.view = view;
    this.publisher = publisher;
    this.recorder = new ClaimRecorder({ ownership, publisher, clock, previous: view.ownedBy(node, "claim") });
    view.setBindings(cluster.bindings);
    view.followClaims({ readBids: createBidReader(false), onChange: (key) => this.recorder.notice(key) });
    this.#names = new Names({ node, ranges: [], forwarded: [], publicAddresses: [], custom: [], zones: [] });
    this.#vips = new VipTable({ node, addresses: [], pools: POOLS, drainMs: 1000, now: () => clock.now() });
    this.labels = new LabelTable({
      groups: cluster.groups,
      strict: false,
      addresses: [],
      definitionOf: () => undefined,
      shared: () => ({ http: 80, https: 0, application: 0, reservedPorts: [], tls: undefined }),
      certificate: () => undefined,
      owners: ownership,
    });
    for (const table of [this.#names, this.#vips, this.labels]) table.begin(view.snapshot());
    view.subscribe((delta, snapshot) => {
      for (const table of [this.#names, this.#vips, this.labels]) table.change(delta, snapshot);
    });
  }

  /** Returns the addresses that a request can reach. `hash` is that of the client's password. */
  route(host: string, path = "/", hash?: string): string[] {
    const entries = listRouteEntries(this.labels.assembled().pool.routes);
    const matching = entries.filter((each) => each.host === host && path.startsWith(each.path));
    const [longest] = matching.sort((a, b) => b.path.length - a.path.length);
    const backend = longest && this.labels.backend(longest.backend);
    return backend?.http?.auth !== undefined && backend.http.auth.hash !== hash ? [] : listEnabled(backend);
  }

  connect(port: number): string[] {
    const frontend = this.labels.assembled().pool.frontends.find((each) => each.port === port);
    return listEnabled(this.labels.backend(frontend?.fallback ?? ""));
  }

  balance(name: string): string[] {
    const backends = this.#vips.rowsNamed(name).flatMap(({ service }) => service.backends);
    return backends.flatMap(({ ip, weight }) => (weight > 0 ? formatIp(ip) : [])).sort();
  }

  resolve(name: string): string[] {
    const { zones } = this.#names;
    const records = [...zones.origins()].flatMap((origin) => zones.recordsOf(origin) ?? []);
    const own = records.filter((each) => each.name === `${name}.containerip.dcos.thisdcos.directory`);
    return [...new Set(own.flatMap(({ data }) => ("address" in data ? data.address : [])))].sort();
  }
}

function listEnabled(backend: Backend | undefined): string[] {
  return (backend?.servers ?? []).flatMap(({ ip, weight }) => (weight > 0 ? ip : [])).sort();
}

/** Nodes that exchange their facts in the wire format, without delay. */
export class TableCluster {
  readonly clock = fakeClock();
  readonly groups: readonly string[];
  readonly nodes: TableNode[] = [];
  bindings = new Bindings();
  /** Each node's facts by name, and the tasks that run there. */
  readonly #logs: Map<string, Uint8Array>[];
  readonly #tasks: Map<string, Task>[];
  #bound: Binding[] = [];

  constructor(size: number, groups: readonly string[] = ["external"]) {
    this.groups = groups;
    this.#logs = Array.from({ length: size }, () => new Map());
    this.#tasks = Array.from({ length: size }, () => new Map());
    for (let node = 0; node < size; node++) this.restart(node);
  }

  get first(): TableNode {
    return this.nodes[0] as TableNode;
  }

  start(node: number, ...tasks: readonly Task[]): void {
    for (const task of tasks) this.#tasks[node]?.set(keyOfTask(task), task);
    for (const body of tasks) this.nodes[node]?.publisher.workloads.putTask(keyOfTask(body), body);
    this.#settle();
  }

  stop(node: number, ...tasks: readonly Task[]): void {
    for (const task of tasks) this.#tasks[node]?.delete(keyOfTask(task));
    for (const task of tasks) this.nodes[node]?.publisher.workloads.removeTask(keyOfTask(task));
    this.#settle();
  }

  /** Without groups, removes the binding. */
  bind(target: string, ...frameworks: string[]): void {
    this.#bound = this.#replace({ target, frameworks });
    this.bindings = new Bindings(this.#bound);
    for (const { view } of this.nodes) view.setBindings(this.bindings);
    this.#settle();
  }

  /** Returns the services that would lose traffic. Throws if `binding set` would need `--force`. */
  preview(target: string, ...frameworks: string[]): string[] {
    const losses = listLosses(this.first.view.ownership, new Bindings(this.#replace({ target, frameworks })), 80);
    requireTransfer(losses, { target, frameworks }, "bind");
    return formatLosses(losses);
  }

  /** Returns the target and all of its groups after each `binding` command in a remedy. */
  readCommands(remedy: string): [target: string, ...groups: string[]][] {
    return Array.from(remedy.matchAll(/`dcos-net binding (add|set) ([^`]*)`/g), ([, action, words = ""]) => {
      const [word = "", ...groups] = words.replaceAll("'", "").split(" ");
      const target = parseTarget(word);
      const kept = action === "add" ? this.#bound.find((each) => each.target === target)?.frameworks : [];
      return [target, ...(kept ?? []), ...groups];
    });
  }

  get claims(): ClaimState {
    return readClaims(this.first.view, this.clock.now());
  }

  #replace(binding: Binding): Binding[] {
    const others = this.#bound.filter(({ target }) => target !== binding.target);
    return binding.frameworks.length === 0 ? others : [...others, binding];
  }

  wait(ms: number): void {
    this.clock.spend(ms);
    this.#settle();
  }

  /** Replaces an agent with one that knows only the facts. */
  restart(node: number): void {
    const owner = `n${node}`;
    const view = new FactView(owner);
    for (const [index, log] of [...this.#logs.entries()].reverse()) deliver(view, index, [...log].map(toValue));
    const write = (values: readonly GossipedValue[]): void => {
      const log = this.#logs[node];
      for (const { key, value } of values) value === undefined ? log?.delete(key) : log?.set(key, value);
      for (const each of new Set([view, ...this.nodes.map((other) => other.view)])) deliver(each, node, values);
    };
    this.nodes[node] = new TableNode(view, new Publisher({ owner, now: () => this.clock.now(), write }), this);
    this.start(node, ...(this.#tasks[node]?.values() ?? []));
  }

  /** The first round publishes the tasks, and the others the holdings that follow from them and from each other. */
  #settle(): void {
    for (const { publisher } of this.nodes) publisher.flush();
    for (let round = 0; round < 3; round++) for (const { recorder } of this.nodes) recorder.pass();
    this.clock.spend(1);
  }
}

function toValue([key, value]: readonly [string, Uint8Array]): GossipedValue {
  return { key, value };
}

function deliver(view: FactView, node: number, values: readonly GossipedValue[]): void {
  view.apply(
    changesFromGossip(`n${node}`, values, (error) => {
      throw error;
    }),
  );
}
