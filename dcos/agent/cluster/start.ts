import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import { dcosNodeId, isDcosNodeId } from "../../../cluster/allocation/dcos-id.ts";
import { requireSynced } from "../../../cluster/change-support.ts";
import { findCoordinator } from "../../../cluster/dcos/coordinator.ts";
import type { ClusterDefinition } from "../../../cluster/definition/definition.ts";
import { earlyHostKind } from "../../../cluster/definition/kinds/dcos.ts";
import { settingKind } from "../../../cluster/definition/kinds/setting.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { NodeFact } from "../../../facts/fact.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import { formatIp } from "../../../lib/address.ts";
import { TrieMap } from "../../../lib/collections/trie.ts";
import { NetError } from "../../../lib/error.ts";
import { formatList } from "../../../lib/log.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import type { MigrationRequest, MigrationStatus } from "../../api/migration.ts";
import { describeRefreshFailure } from "../findings.ts";
import { DCOS_CLUSTER_STATE, MIGRATION_STATE, PUBLISHER_STATE } from "../state.ts";
import { watchDepartures } from "./departures.ts";
import { LIST_HOSTS, readAgents, readInventory } from "./inventory.ts";
import { buildMigrationStatus } from "./status.ts";

const POLL_MS = 2000;

const listUnreachableTasks = TrieMap.createFilter(
  (fact: RegisteredTask) => !isReachable(fact) && fact.body.state === "running",
);

export type MigrationOptions = Pick<FeatureContext, "own" | "config" | "state" | "clock" | "log" | "retries"> & {
  readonly source: ClusterSource;
};

/** Serves `migrate status` and `migrate finish`, and shares this host's part of the status. */
export class Migration implements RunningFeature {
  readonly state: SlotValues = { ...DCOS_CLUSTER_STATE.provide(() => this) };
  readonly #options: MigrationOptions;

  constructor(options: MigrationOptions) {
    const { source, clock, log } = options;
    const { dcos, rpc } = source;
    this.#options = options;
    if (dcos === undefined) return;
    const departures = watchDepartures({
      coordinatorRole: () => (source.isSettled && dcos.isCoordinator ? source.self.role : undefined),
      members: () => source.members(),
      nodeOf: (id) => source.facts.view.snapshot().nodes.get(id)?.fact.body,
      isServing: (id) => source.facts.view.isServing(id),
      masters: () => dcos.masters.addresses,
      readAgents: () => readAgents(dcos.mesos),
      forget: (ids) => source.forget(ids),
      clock,
      log,
    });
    options.own(
      departures.cancel,
      rpc.handle(LIST_HOSTS, () => readInventory(dcos)),
      startTimer(clock, "migration", POLL_MS, () => this.#poll()),
    );
  }

  async status(tried = "show the state of the migration"): Promise<MigrationStatus> {
    const { config, source } = this.#options;
    requireSynced(source, tried);
    const coordinator = this.#findCoordinator(tried);
    const inventory = await source.rpc.call(coordinator.key, LIST_HOSTS, {});
    const { nodes } = source.facts.view.snapshot();
    // A reinstalled host has two members at one address. The live member comes last, and therefore wins.
    const members = [...source.members()].sort((a, b) => Number(a.status === "alive") - Number(b.status === "alive"));
    const byAddress = members.flatMap(({ id, status }) => {
      const body = nodes.get(id)?.fact.body;
      return body?.addresses[0] === undefined ? [] : [[body.addresses[0], { id, status, body }] as const];
    });
    const records = [...(source.masters?.allocatedNodes().values() ?? [])].filter(({ id }) => isDcosNodeId(id));
    return buildMigrationStatus({
      inventory,
      publishers: config.dcos_publisher,
      allocated: config.dcos_overlay === "on" ? records.map(({ address }) => formatIp(address)) : undefined,
      nodes: new Map(byAddress),
      secrets: source.trust?.commands.report(),
      earlyHosts: source.definition.list(earlyHostKind),
      silentHosts: coordinator.body.dcos?.silentHosts ?? [],
    });
  }

  /** Stores the setting in the cluster definition, which also reaches the nodes that are down now. */
  async change({ publishers, force }: MigrationRequest): Promise<MigrationStatus> {
    const { config, source, log } = this.#options;
    const tried = publishers === "off" ? "finish the migration" : "restart the publishers";
    requireSynced(source, tried);
    this.#findCoordinator(tried);
    if (publishers === "off") {
      const status = await this.status(tried);
      if (!force) requireMigrated(status, tried);
      if (config.dcos_publisher === "on") storeEarlyHosts(source.definition, status);
    }
    source.definition.put(settingKind, "dcos_publisher", { value: publishers });
    log.info("cluster-wide setting changed", { key: "dcos_publisher", value: publishers, by: "migrate finish" });
    await source.definition.replicate();
    return this.status(tried);
  }

  #findCoordinator(tried: string): NodeFact {
    const { source } = this.#options;
    const alive = new Set([...source.members()].flatMap(({ id, status }) => (status === "alive" ? id : [])));
    const coordinator = findCoordinator(source.facts.view.snapshot(), (id) => alive.has(id));
    if (coordinator !== undefined) return coordinator;
    throw new NetError("unsupported", {
      tried,
      reason: "no reachable node reports a migration from DC/OS",
      remedy: "run `dcos-net migrate apply` on a DC/OS master, also if it is already migrated",
    });
  }

  #poll(): void {
    const { state, source, retries } = this.#options;
    const publisher = PUBLISHER_STATE.read(state);
    if (publisher !== undefined) source.dcos?.publishPublisherState(publisher.state);
    const failure = MIGRATION_STATE.read(state)?.refreshFailure;
    source.dcos?.publishRefreshFailure(failure && describeRefreshFailure(failure));
    const hosts = formatList(this.#listCutOffHosts());
    const problem =
      `the DC/OS daemon started on ${hosts} after \`dcos-net migrate finish\`, so these hosts have no overlay routes and their ` +
      "overlay tasks are not used; run `dcos-net migrate apply` on each of them";
    retries.note("reach the containers on unmigrated hosts", hosts === "" ? undefined : problem);
  }

  /** Lists only hosts that run tasks, because DC/OS never removes the allocation of a terminated host. */
  #listCutOffHosts(): string[] {
    const { config, source } = this.#options;
    if (config.dcos_publisher === "on" || source.self.role !== "master") return [];
    const { inventory, nodes } = source.facts.view.snapshot();
    const tasks = inventory.registrations;
    const early = source.definition.list(earlyHostKind);
    const isCutOff = (id: string): boolean => !early.has(id) && !nodes.has(id);
    const hosts = new Set(listUnreachableTasks(tasks).flatMap(({ body }) => body.agent.addresses));
    return [...hosts].filter((address) => isCutOff(dcosNodeId(address))).sort();
  }
}

/** Records the hosts that have learned their routes from the publishers, replacing the list of an earlier finish. */
export function storeEarlyHosts(definition: ClusterDefinition, { hosts }: Pick<MigrationStatus, "hosts">): void {
  const ids = new Set(hosts.flatMap(({ address, blocksFinish }) => (blocksFinish ? dcosNodeId(address) : [])));
  for (const id of [...definition.list(earlyHostKind).keys()]) if (!ids.has(id)) definition.delete(earlyHostKind, id);
  for (const id of ids) definition.put(earlyHostKind, id, true as const);
}

function requireMigrated({ hosts, problems }: MigrationStatus, tried: string): void {
  const blocking = hosts.flatMap(({ address, state, blocksFinish }) => (blocksFinish ? `${address} (${state})` : []));
  const list = formatList(blocking);
  const reasons = [...problems, ...(list === "" ? [] : [`these hosts may still need the publishers: ${list}`])];
  if (reasons.length === 0) return;
  const remedy = "follow the steps in `dcos-net migrate status`, or pass --force; nothing was changed";
  throw new NetError("conflict", { tried, reason: reasons.join("; "), remedy });
}
