import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { NetError } from "../../../lib/error.ts";
import type { QueriedNode } from "../../../policy/agent/query-nodes.ts";
import type { Denial } from "../../../policy/denials/denial.ts";
import { SERVICE_MAP_STATE, type ServiceMapState } from "../api/service-map.ts";
import type { TrafficFeed } from "../counters-feed.ts";
import type { TrafficQuery, TrafficReport } from "../report.ts";
import { type Gap, gatherTraffic } from "./gather.ts";
import { TrafficRecorder } from "./recorder.ts";
import { type NodeAnswer, READ_TRAFFIC } from "./rpc.ts";
import { MAX_NODES_WITH_VISITORS } from "./table-input.ts";
import { shortenVip } from "./targets.ts";

/** Every local user can start a query, and each query calls every node. */
const MAX_RUNNING_QUERIES = 4;
const EMPTY: NodeAnswer = { minute: 0, ageMs: 0, coveredMs: 0, pairs: [], other: [], minutes: [] };

/** Keeps this node's history while the counters are enabled, and serves it to the API and to other nodes. */
export class ServiceMap implements RunningFeature, ServiceMapState {
  readonly state: SlotValues = SERVICE_MAP_STATE.provide(() => this);
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #counters: TrafficFeed;
  #recorder: TrafficRecorder | undefined;
  #runningQueries = 0;

  constructor(context: FeatureContext, source: ClusterSource, counters: TrafficFeed) {
    this.#context = context;
    this.#source = source;
    this.#counters = counters;
    counters.listen((reading) => this.#syncRecorder()?.record(reading));
    context.own(source.rpc.handle(READ_TRAFFIC, (query) => this.#answer(query)));
    this.#syncRecorder();
  }

  async report(query: TrafficQuery, node: string | undefined): Promise<TrafficReport> {
    const nodes = this.#selectNodes(node);
    if (this.#runningQueries >= MAX_RUNNING_QUERIES) {
      const reason = `${MAX_RUNNING_QUERIES} other traffic queries are running`;
      throw new NetError("busy", { tried: "read the traffic", reason, remedy: "try again in a few seconds" });
    }
    this.#runningQueries++;
    try {
      const peers = { rpc: this.#source.rpc, clock: this.#context.clock };
      return await gatherTraffic(peers, nodes, { ...query, vip: query.vip && shortenVip(query.vip) });
    } finally {
      this.#runningQueries--;
    }
  }

  observeClients(): ReturnType<ServiceMapState["observeClients"]> {
    return this.#counters.status().state === "on" ? this.#recorder?.clients : undefined;
  }

  recordDenial(denial: Denial): void {
    this.#recorder?.recordDenial(denial);
  }

  reload(): void {
    this.#syncRecorder();
  }

  stop(): void {
    this.#counters.listen(undefined);
    this.#recorder?.stop();
  }

  /** Disabling the counters releases the history. */
  #syncRecorder(): TrafficRecorder | undefined {
    if (this.#context.config.traffic_counters === "off") {
      this.#recorder?.stop();
      this.#recorder = undefined;
    } else this.#recorder ??= new TrafficRecorder(this.#context, this.#source, this.#counters.failures);
    return this.#recorder;
  }

  #answer(query: TrafficQuery): NodeAnswer {
    const status = this.#counters.status();
    const answer = this.#syncRecorder()?.answer(query);
    if (answer === undefined)
      return { ...EMPTY, problem: "the setting traffic_counters is off, or the node is in the DC/OS mode" };
    if (query.vip !== undefined && VIP_STATE.read(this.#context.state)?.current()?.dataplane.kind === "socket")
      return { ...answer, problem: "the socket data plane does not reveal the virtual IP; filter by service instead" };
    if (status.state === "off") return { ...answer, problem: "the counters are starting" };
    if (status.state === "failed") return { ...answer, problem: status.problem.slice(0, 1000) };
    const omitsVisitors = (this.#source.current()?.cluster.nodes.length ?? 0) > MAX_NODES_WITH_VISITORS;
    return { ...answer, omitsBytes: this.#context.config.traffic_counters === "connections", omitsVisitors };
  }

  #selectNodes(wanted: string | undefined): QueriedNode<Gap>[] {
    const all = this.#listNodes();
    const selected = all.filter(({ id, name }) => wanted === undefined || id === wanted || name === wanted);
    if (selected.length > 0) return selected;
    throw new NetError("not-found", {
      tried: `read the traffic of node ${JSON.stringify(wanted?.slice(0, 100))}`,
      reason: "no node has this name or ID",
      remedy: "run `dcos-net node ls` to list the nodes",
    });
  }

  /** This node is first, so that the time limit never excludes it. */
  #listNodes(): QueriedNode<Gap>[] {
    const { id: self, name } = this.#context.state.self;
    const peers = this.#context.isStatic ? this.#listStaticPeers() : this.#listGossipPeers();
    return [{ id: self, name }, ...peers.filter(({ id }) => id !== self)];
  }

  #listStaticPeers(): QueriedNode<Gap>[] {
    const gap = { state: "no-response", cause: "the nodes of a static cluster cannot query each other" } as const;
    return (this.#source.current()?.cluster.nodes ?? []).map(({ name }) => ({ id: name, name, gap }));
  }

  #listGossipPeers(): QueriedNode<Gap>[] {
    return [...this.#source.facts.view.snapshot().nodes].map(([id, { fact, liveness }]): QueriedNode<Gap> => {
      const node = { id, name: fact.body.name };
      if (liveness !== "alive") return { ...node, gap: { state: "no-response", cause: "the node is unreachable" } };
      return node;
    });
  }
}
