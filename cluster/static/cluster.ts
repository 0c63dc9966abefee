import { migrateOwnLog } from "../../history/migrations/container-facts.ts";
import { STATIC_CAPABILITIES } from "../../history/previous-release/peers.ts";
import type { ContainerInspection } from "../../inventory/adapters/docker/container.ts";
import { createTaskSources } from "../../inventory/local/create-sources.ts";
import type { SourceReport, TaskSources } from "../../inventory/local/sources.ts";
import { TaskLinks } from "../../inventory/local/task-links.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import { writeIfPossible } from "../../lib/storage/errors.ts";
import { VERSION } from "../../lib/version.ts";
import { ContainerCounter } from "../allocation/containers.ts";
import { ClusterDefinition } from "../definition/definition.ts";
import { PoolDocuments } from "../definition/pool-documents.ts";
import type { KnownMember } from "../membership/member.ts";
import { PROTOCOL } from "../membership/protocol.ts";
import type { Cluster } from "../networks/cluster.ts";
import { OwnSubnets } from "../networks/own-subnets.ts";
import { RpcDispatcher } from "../rpc/dispatcher.ts";
import type { Rpc } from "../rpc/rpc.ts";
import { discardPreviousBootTasks } from "../saved/previous-boot.ts";
import { loadPreviousState, SnapshotWriter } from "../saved/snapshot-writer.ts";
import type { StaticSettings } from "../settings.ts";
import type { ClusterSource, KnownCluster, NodeFields, OwnNode, PassOutcome } from "../source.ts";
import { staticSnapshotPath, taskLinksPath } from "../state-paths.ts";
import { Drains } from "../view/drains.ts";
import { LocalFacts } from "../view/local-facts.ts";
import { buildL7Field } from "../view/node-l7.ts";
import { OwnFacts } from "../view/own-facts.ts";
import { diffStaticFacts, nodeAddresses, STATIC_REQUEST } from "./facts.ts";
import { NodesFile } from "./nodes.ts";

const CONTAINERS_POLL_MS = 10_000;

export interface StaticClusterOptions extends Services {
  readonly config: StaticSettings;
  /** Name of this node in the nodes file. */
  readonly name: string;
  /** Kernel release. */
  readonly linux: string;
  readonly bootId: string;
}

/**
 * The cluster source for a nodes file. Nodes exchange no state: each reads the membership from the file and sees only
 * the tasks from its own sources. The constructor throws a NetError if the file is unusable.
 */
export class StaticCluster implements ClusterSource {
  readonly self: OwnNode;
  readonly origin: string;
  readonly facts: LocalFacts;
  readonly rpc: Rpc;
  readonly definition: ClusterDefinition;
  readonly drains: Drains;
  readonly taskLinks: TaskLinks;
  readonly pools: PoolDocuments;
  readonly isSettled = true;
  readonly #options: StaticClusterOptions;
  readonly #file: NodesFile;
  readonly #snapshots: SnapshotWriter | undefined;
  readonly #ownFacts: OwnFacts;
  readonly #ownSubnets = new OwnSubnets();
  readonly #sources: TaskSources;
  /** The facts from the nodes file that are currently in the view. */
  #appliedCluster: Cluster | undefined;
  readonly #cancelContainerPoll: Cancel;
  #attempts = 0;

  constructor(options: StaticClusterOptions) {
    const { config, name, linux, bootId, files, log, clock, random, retries } = options;
    const { nodes_file: path, state_dir: stateDir } = config;
    this.#options = options;
    this.#file = new NodesFile({ path, node: name, config, files, log, clock });
    this.origin = path;
    const addresses = nodeAddresses(this.#file.own());
    this.self = { id: name, name, role: "agent", addresses, startedAt: clock.now() };
    writeIfPossible(() => files.makeDirectory(stateDir, 0o700));
    const saved = staticSnapshotPath(stateDir);
    const state = migrateOwnLog(loadPreviousState(files, saved, log), name);
    const restored = discardPreviousBootTasks(state, { id: name, bootId }, log);
    this.facts = new LocalFacts({
      id: name,
      previousState: restored.state,
      clock,
      log,
      onChange: () => this.#snapshots?.scheduleSave(),
    });
    this.#updateView();
    const info = {
      name,
      role: "agent",
      addresses,
      allocationRequest: STATIC_REQUEST,
      versions: { "dcos-net": VERSION, linux },
      bootId,
      protocol: PROTOCOL,
      ...STATIC_CAPABILITIES,
      ...buildL7Field(config),
    } as const;
    this.rpc = new RpcDispatcher(this.facts.id);
    // A separate directory keeps local records out of a gossip cluster that the node belonged to or joins later.
    this.definition = new ClusterDefinition({ self: name, stateDir: `${stateDir}/static`, files, clock, log });
    this.drains = new Drains({ definition: this.definition, facts: this.facts, now: () => clock.now() });
    this.#ownFacts = new OwnFacts(this.facts, info, new ContainerCounter(files, config.data_dir));
    this.pools = new PoolDocuments(this.definition, () => clock.now());
    this.taskLinks = new TaskLinks({ member: this.facts, path: taskLinksPath(stateDir), files, log, clock });
    this.#sources = createTaskSources({
      config,
      agent: { id: name, addresses },
      overlays: this.#ownSubnets,
      bootId,
      previousBoot: restored.previousBoot,
      files,
      clock,
      random,
      member: this.facts,
      links: this.taskLinks,
      log,
      claim: (authority) => this.#ownFacts.claimTasks(authority),
    });
    // The code below must not throw, because it starts background work that only `stop` cancels.
    this.#snapshots = new SnapshotWriter({
      path: saved,
      state: () => this.facts.state(),
      files,
      log,
      retries,
      clock,
      random,
    });
    this.#sources.start();
    this.#cancelContainerPoll = startTimer(clock, "container-counts", CONTAINERS_POLL_MS, () =>
      this.#ownFacts.publishStatuses(),
    );
    log.info("static cluster", { nodes: this.#file.current().cluster.nodes.length, file: path });
  }

  get attempts(): number {
    return this.#attempts;
  }

  current(): KnownCluster {
    return this.#file.current();
  }

  problem(): string | undefined {
    return this.#file.problem();
  }

  summary(): undefined {
    return undefined;
  }

  members(): KnownMember[] {
    const { id, addresses, startedAt } = this.self;
    return [{ id, address: addresses[0] ?? "", status: "alive", since: startedAt }];
  }

  get hasReadTasks(): boolean {
    return this.#sources.haveReported;
  }

  get hasBacklog(): boolean {
    return this.#sources.isPublishing;
  }

  taskSources(): readonly SourceReport[] {
    return this.#sources.reports();
  }

  containers(): readonly ContainerInspection[] {
    return this.#sources.containers();
  }

  gossip(): undefined {
    return undefined;
  }

  master(): undefined {
    return undefined;
  }

  async forget(): Promise<void> {
    const reason = `the cluster's membership is defined in ${this.origin}`;
    throw new NetError("unsupported", {
      tried: "forget nodes",
      reason,
      remedy: "remove the nodes from that file",
    });
  }

  /** A static cluster has no peers to notify. */
  publishProblems(): void {}

  publishFields(fields: NodeFields): void {
    this.#ownFacts.publishFields(fields);
  }

  watch(onChange: () => void): void {
    this.#file.watch(() => {
      this.#updateView();
      onChange();
    });
  }

  reload(): void {
    this.#file.reload();
  }

  recordPass(outcome: PassOutcome): void {
    this.#attempts += 1;
    this.#ownFacts.recordPass(outcome);
  }

  async stop(): Promise<void> {
    this.#cancelContainerPoll();
    this.#file.stop();
    await this.#sources.stop();
    await this.#snapshots?.stop();
    this.drains.stop();
    await this.definition.stop();
  }

  /** Updates the view from the nodes file. */
  #updateView(): void {
    const { name, clock } = this.#options;
    const { cluster } = this.#file.current();
    if (cluster === this.#appliedCluster) return;
    const changes = diffStaticFacts(this.#appliedCluster, cluster, name, clock.now());
    this.#appliedCluster = cluster;
    this.facts.view.apply(changes);
    this.#ownSubnets.update(cluster, name);
  }
}
