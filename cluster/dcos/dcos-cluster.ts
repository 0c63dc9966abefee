import type { NodeDcos } from "../../facts/kinds/node.ts";
import type { Snapshot } from "../../facts/view.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import { tryParseIp } from "../../lib/address.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import type { Log } from "../../lib/log.ts";
import type { Retries } from "../../lib/scheduling/retries.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { earlyHostKind } from "../definition/kinds/dcos.ts";
import type { ClusterMember } from "../membership/member.ts";
import type { MemberSettings } from "../settings.ts";
import { hasCompleteAssignments } from "../view/facts-cluster.ts";
import { findCoordinator } from "./coordinator.ts";
import { startDiscovery } from "./discovery.ts";
import { AllocationFollower } from "./follower.ts";
import { type HostProbesOptions, startHostProbes } from "./host-probes.ts";
import type { DcosMasterList } from "./master-list.ts";
import { MesosLeaderClient } from "./mesos-client.ts";
import { assessReachability, isCutOff, type Reachability } from "./reachability.ts";

export interface DcosClusterOptions extends Pick<HostProbesOptions, "probeHost"> {
  readonly config: MemberSettings;
  readonly masters: DcosMasterList;
  readonly member: ClusterMember;
  readonly ownFacts: { publishDcos(state: NodeDcos): void };
  readonly definition: ClusterDefinition;
  readonly files: Files;
  readonly clock: Clock;
  readonly log: Log;
  readonly retries: Retries;
}

/** Connects a migrated host to the rest of its DC/OS cluster, in which other hosts may still run the DC/OS daemon. */
export class DcosCluster {
  readonly masters: DcosMasterList;
  readonly mesos: MesosLeaderClient;
  /** Undefined if DC/OS has no overlay. */
  readonly follower: AllocationFollower | undefined;
  readonly #options: DcosClusterOptions;
  readonly #cancels: Cancel[] = [];
  readonly #coordinator = memoLast((nodes: Snapshot["nodes"], _members: unknown) =>
    findCoordinator({ nodes }, (id) => this.#options.member.isAlive(id)),
  );
  readonly #assess = memoLast(
    (
      assignments: Snapshot["assignments"],
      silent: readonly string[] | undefined,
      early: Pick<ReadonlySet<string>, "has"> | undefined,
    ) => assessReachability({ assignments }, this.#options.member.id, silent ?? [], early),
  );
  #reachability: Reachability | undefined;
  #state: NodeDcos;

  /** Starts no background work. */
  constructor(options: DcosClusterOptions) {
    const { config, masters, files, clock } = options;
    this.#options = options;
    this.#state = { mode: profileOf(config).name };
    this.masters = masters;
    this.mesos = new MesosLeaderClient(config, createMesosCaller(config, files, clock), () => masters.addresses);
    this.follower =
      config.dcos_overlay === "on" ? new AllocationFollower({ ...options, mesos: this.mesos }) : undefined;
  }

  start(): void {
    const { config, masters } = this.#options;
    this.#cancels.push(
      startDiscovery({ ...this.#options, masters: () => masters.addresses, mayBeFirst: config.role === "master" }),
      startHostProbes({
        ...this.#options,
        hosts: () => (this.isCoordinator ? this.#listUnmigratedAgents() : []),
        report: (silentHosts) => this.#publish({ silentHosts }),
      }),
    );
  }

  /** Flags the tasks on unmigrated hosts that cannot reply. Call after facts or the cluster definition change. */
  update(): void {
    const { config, member, definition } = this.#options;
    const early = config.dcos_publisher === "off" ? definition.list(earlyHostKind) : undefined;
    const silent = this.#findCoordinator()?.body.dcos?.silentHosts;
    const view = member.view.snapshot();
    const [before, after] = [this.#reachability, this.#assess(view.assignments, silent, early)];
    if (before === after || !hasCompleteAssignments(view)) return;
    this.#reachability = after;
    if (Bun.deepEquals(before, after)) return;
    member.view.setCutOff((task) => isCutOff(after, task));
  }

  /** True on the node that watches the DC/OS hosts for the whole cluster. */
  get isCoordinator(): boolean {
    return this.#findCoordinator()?.key === this.#options.member.id;
  }

  /** Shares the state of the publisher unit, for `migrate status` on other nodes. */
  publishPublisherState(publisher: string): void {
    this.#publish({ publisher });
  }

  /** Shares the error of the last `migrate refresh`, for `migrate status` on other nodes. */
  publishRefreshFailure(refreshFailure: NodeDcos["refreshFailure"]): void {
    const { refreshFailure: _previous, ...state } = this.#state;
    this.#state = state;
    this.#publish(refreshFailure === undefined ? {} : { refreshFailure });
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.masters.stop();
  }

  #publish(fields: Partial<NodeDcos>): void {
    this.#state = { ...this.#state, ...fields };
    this.#options.ownFacts.publishDcos(this.#state);
  }

  #findCoordinator(): ReturnType<typeof findCoordinator> {
    const { member } = this.#options;
    return this.#coordinator(member.view.snapshot().nodes, member.members());
  }

  /** Returns the addresses of the Mesos agents that run tasks and are not nodes. */
  #listUnmigratedAgents(): string[] {
    const { view } = this.#options.member;
    const nodes = new Set(
      view
        .snapshot()
        .nodes.values()
        .flatMap(({ fact }) => fact.body.addresses),
    );
    return [...view.agentsReportedByMasters()].filter((key) => tryParseIp(key)?.family === 4 && !nodes.has(key));
  }
}
