import type { FeatureContext, HostObservations } from "../../agent/feature.ts";
import type { Finding } from "../../agent/health/finding.ts";
import { FindingTracker } from "../../agent/health/journal.ts";
import type { UnreachableNode } from "../../agent/health/unreachable.ts";
import { type BoundProcess, findPortHolder } from "../../agent/host/port-holder.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { KnownMember } from "../../cluster/membership/member.ts";
import type { EncryptedRouting } from "../../cluster/networks/applied.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import type { NodeProblem } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { memoLast, memoUntilChange } from "../../lib/collections/memo.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf } from "../../lib/error.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import { isStorageError } from "../../lib/storage/errors.ts";
import { readText } from "../../lib/storage/text-file.ts";
import type { RunningReachability } from "../../services/reachability/agent/start.ts";
import { withAgentUnit } from "../migrated-remedies.ts";
import type { MisroutedSubnet, Observations } from "../observations.ts";
import type { CapacityObservations } from "../rules/capacity.ts";
import { toReport } from "../rules/remote.ts";
import { AddressPools } from "./address-pools.ts";
import { listClosedPorts } from "./closed-ports.ts";
import { ContainerProblems } from "./container-problems.ts";
import { FailedAdds } from "./failed-adds.ts";
import { ForeignRules } from "./foreign-rules.ts";
import { findDefaultRoute, findUnwritableDirectories, readDescriptorUsage, readUplinkState } from "./host.ts";
import { KernelTables } from "./kernel-tables.ts";
import { countBatches, findMisroutedSubnets } from "./misrouted-subnets.ts";
import { collectDiagnosisRules, isCurrentMember, observe } from "./observe.ts";
import { OpeningWait } from "./opening-wait.ts";
import { PathMtuTracker } from "./path-mtu.ts";
import { findLocalPeerAddresses } from "./peer-addresses.ts";
import { ReceptionCheck } from "./reception.ts";
import { ConnectionProbes } from "./tunnel-probes.ts";

/** Interval between kernel and host checks. */
const POLL_INTERVAL_MS = 2000;
/** Expensive checks run once per this many polls. */
const POLLS_PER_SLOW_CHECK = 3;
/** Number of consecutive polls in which a subnet must be misrouted before the agent reports it. */
const MIN_MISROUTED_POLLS = 3;
/** Maximum number of unreachable nodes whose gossip port is tested. */
const MAX_PROBED_HOSTS = 8;
/** These finding kinds affect other nodes, so the agent publishes them to the cluster. */
const PUBLISHED_KINDS: ReadonlySet<string> = new Set([
  "dropped",
  "detour",
  "disk",
  "changed-by-others",
  "address-twice",
  "not-listening",
  "accept-queue-full",
]);
const MAX_REPORTED = 4;
/** The statistics in /proc have one line per CPU. */
const MAX_PROC_BYTES = 1 << 20;

export interface DiagnosisDependencies
  extends Pick<FeatureContext, "config" | "kernel" | "files" | "log" | "clock" | "state" | "features"> {
  readonly source: ClusterSource;
  readonly probes: Pick<RunningReachability, "arePathsHealthy" | "paths">;
  readonly encryption?: () => EncryptedRouting | undefined;
  /** Returns true while the agent has yet to open the host firewall for this cluster and WireGuard port. */
  readonly isOpeningFirewall: (cluster: Cluster, wireguardPort: number | undefined) => boolean;
}

/** Monitors the health of a running agent. */
export class RunningDiagnosis {
  readonly #dependencies: DiagnosisDependencies;
  readonly #underlayTcpProbes: ConnectionProbes;
  readonly #foreignRules: ForeignRules;
  readonly #reception: ReceptionCheck;
  readonly #openingWait = new OpeningWait();
  readonly #pathMtus = new PathMtuTracker();
  readonly #kernelTables = new KernelTables((path) => readText(`/proc/${path}`, MAX_PROC_BYTES));
  readonly #addressPools: AddressPools;
  readonly #failedAdds: FailedAdds;
  readonly #containerProblems: ContainerProblems;
  readonly #failedChecks = new Set<string>();
  #portHolders = new Map<string, BoundProcess | undefined>();
  readonly #checkResults: Observations & CapacityObservations = {};
  /** Endpoints that the agent could not bind. The next host check looks up the process that holds each endpoint. */
  readonly #unboundEndpoints = new Set<string>();
  readonly #findingTracker: FindingTracker;
  /** These checks run only after a change of the kernel's state or of an argument. */
  readonly #inspectUplink;
  readonly #inspectReception;
  readonly #inspectFirewall;
  readonly #startRouteRound;
  #pollCount = 0;
  /** Number of consecutive polls in which each node was misrouted. */
  #misroutedPolls = new Map<string, number>();
  #isInspectingContainers = false;
  #hasDefaultRoute = false;

  constructor(dependencies: DiagnosisDependencies) {
    const { clock, kernel, config, features, state } = dependencies;
    this.#dependencies = dependencies;
    this.#addressPools = new AddressPools(dependencies.files, kernel, config.data_dir);
    this.#failedAdds = new FailedAdds(config.cni_log_file);
    this.#containerProblems = new ContainerProblems(dependencies);
    this.#underlayTcpProbes = new ConnectionProbes(dependencies);
    this.#foreignRules = new ForeignRules(kernel);
    this.#reception = new ReceptionCheck(kernel);
    this.#inspectUplink = memoUntilChange(kernel, (address: string) => this.#readUplink(address));
    this.#inspectReception = memoUntilChange(kernel, (address: string, _forcedPoll: number | undefined) =>
      this.#record(this.#reception.read(this.#checkResults.uplink?.name, address, clock.now())),
    );
    this.#inspectFirewall = memoUntilChange(
      kernel,
      (cluster: Cluster, gossip: number | undefined, encryption: EncryptedRouting | undefined, _generation: number) =>
        this.#readFirewall(cluster, gossip, encryption),
    );
    this.#startRouteRound = memoUntilChange(kernel, (cluster: Cluster, _hasWireguard: boolean) => ({
      remaining: countBatches(cluster),
    }));
    this.#findingTracker = new FindingTracker(
      () => this.#collectObservations(state),
      clock,
      collectDiagnosisRules(features),
    );
    this.#runCheck("host", () => this.#inspectHost());
    startController(clock, {
      name: "host-checks",
      pace: [POLL_INTERVAL_MS, WATCHFUL_REST_MS],
      isUnsettled: () => this.#hasProblem(),
      run: ({ previousIntervalMs }) => this.#poll(state, previousIntervalMs),
    });
  }

  /** Returns the current findings, most severe first. */
  findings(extent?: "all"): readonly Finding[] {
    const tracker = this.#findingTracker;
    return withAgentUnit(extent === "all" ? tracker.all() : tracker.findings(), this.#dependencies.config);
  }

  /** Like {@link findings}, but up to one poll old. */
  latestFindings(): readonly Finding[] {
    return withAgentUnit(this.#findingTracker.latest, this.#dependencies.config);
  }

  /** Invalidates cached findings, for example after an overlay reconciliation pass. */
  expire(): void {
    this.#findingTracker.expire();
  }

  /** Returns the path MTUs that are below the link MTU, in bytes, keyed by node. */
  narrow(): ReadonlyMap<string, number> {
    return this.#pathMtus.mtus;
  }

  #collectObservations(state: ApiState): Observations {
    const { source, features, probes } = this.#dependencies;
    // If all paths are healthy, skip the per-node ping report, which is expensive to build in a large cluster.
    const allPathsHealthy = probes.arePathsHealthy && this.#pathMtus.mtus.size === 0;
    const paths = allPathsHealthy ? [] : probes.paths();
    this.#pathMtus.update(paths);
    const host: HostObservations = {
      hasDefaultRoute: this.#hasDefaultRoute,
      portHolder: (endpoint) => {
        this.#unboundEndpoints.add(endpoint);
        return this.#portHolders.get(endpoint);
      },
    };
    this.#unboundEndpoints.clear();
    return {
      ...observe(features, state, host, source.problem(), source.addressProblem?.()),
      ...this.#checkResults,
      missing: this.#describeUnreachableNodes(state),
      paths,
    };
  }

  #poll(state: ApiState, waitedMs: number): void {
    const { source, kernel, config, probes, clock } = this.#dependencies;
    const cluster = source.current()?.cluster;
    const isSlowCheckDue = waitedMs > POLL_INTERVAL_MS || this.#pollCount % POLLS_PER_SLOW_CHECK === 0;
    this.#pollCount += 1;
    const isTroubled = !probes.arePathsHealthy || listMissingMembers(state).length > 0;
    this.#runCheck("own address", () => this.#inspectUplink(state.self.address));
    this.#runCheck("reception", () =>
      this.#inspectReception(state.self.address, isTroubled || isSlowCheckDue ? this.#pollCount : undefined),
    );
    // The state of the disk explains failed writes, so it must not lag behind them.
    const hasFailedWrites = this.#findingTracker.latest.some(({ cause }) => isStorageError(cause));
    if (isSlowCheckDue || hasFailedWrites) this.#runCheck("host", () => this.#inspectHost());
    if (isSlowCheckDue) this.#inspectCapacity(cluster, source.self.id);
    if (cluster !== undefined) {
      const inspection = isSlowCheckDue && this.#inspectContainers(cluster, state);
      if (inspection) clock.rest?.track(inspection);
      this.#pathMtus.retain(cluster.nodes);
      this.#runCheck("peer addresses", () => {
        const nameOf = createNameLookup(state.facts());
        this.#record({
          localPeerAddresses: isTroubled ? findLocalPeerAddresses(kernel, cluster, source.self.id, nameOf) : [],
        });
      });
      this.#runCheck("routes", () => this.#inspectRoutes(cluster, state));
      this.#runCheck("firewall", () => {
        if (!profileOf(config).nftables) return;
        const gossip = state.gossip() === undefined ? undefined : config.gossip_port;
        const encryption = this.#dependencies.encryption?.();
        const isOpening = this.#dependencies.isOpeningFirewall(cluster, encryption?.port);
        if (this.#openingWait.postpones(isOpening, clock.monotonic())) return;
        this.#inspectFirewall(cluster, gossip, encryption, kernel.nftables.generation());
      });
    }
    source.publishProblems(problemsToPublish(this.findings()));
  }

  /** The end of a problem often has no notification. */
  #hasProblem(): boolean {
    if (this.#containerProblems.exist || this.#misroutedPolls.size > 0) return true;
    return this.#findingTracker.latest.some(({ severity }) => severity !== "notice");
  }

  #readUplink(address: string): void {
    const { kernel } = this.#dependencies;
    this.#record({ uplink: readUplinkState(kernel, address, this.#checkResults.uplink?.name) });
    this.#hasDefaultRoute = findDefaultRoute(kernel) !== undefined;
  }

  #readFirewall(cluster: Cluster, gossip: number | undefined, encryption: EncryptedRouting | undefined): void {
    const { source, config, kernel } = this.#dependencies;
    this.#record({ closedPorts: listClosedPorts(kernel, this.#foreignRules, config, source.self.addresses[0] ?? "") });
    this.#record({ droppers: this.#foreignRules.droppers(cluster, source.self.id, gossip, encryption) });
    if (config.dns === "off") return;
    this.#record({ dnsDroppers: this.#foreignRules.dnsDroppers(cluster, source.self.id, parseDnsSettings(config)) });
  }

  /** Checks every node once after each change, and continues while any subnet is misrouted. */
  #inspectRoutes(cluster: Cluster, state: ApiState): void {
    const { kernel, source } = this.#dependencies;
    const hasWireguard = this.#dependencies.encryption?.() !== undefined;
    const round = this.#startRouteRound(cluster, hasWireguard);
    if (round.remaining <= 0 && this.#misroutedPolls.size === 0) return;
    const poll = {
      pollCount: this.#pollCount,
      previouslyMisrouted: new Set(this.#misroutedPolls.keys()),
      hasWireguard,
    };
    const misrouted = findMisroutedSubnets(kernel, cluster, source.self.id, createNameLookup(state.facts()), poll);
    this.#record({ misroutedSubnets: this.#filterPersistentMisroutes(misrouted) });
    round.remaining -= 1;
  }

  /**
   * Returns only the subnets that have been misrouted for several polls. The delay gives overlay reconciliation time to
   * restore a deleted route.
   */
  #filterPersistentMisroutes(misrouted: readonly MisroutedSubnet[]): MisroutedSubnet[] {
    this.#misroutedPolls = new Map(misrouted.map(({ node }) => [node, (this.#misroutedPolls.get(node) ?? 0) + 1]));
    return misrouted.filter(({ node }) => (this.#misroutedPolls.get(node) ?? 0) >= MIN_MISROUTED_POLLS);
  }

  #record(update: Observations & CapacityObservations): void {
    Object.assign(this.#checkResults, update);
  }

  #inspectHost(): void {
    const { state_dir, run_dir, data_dir, docker, docker_dir } = this.#dependencies.config;
    const directories = [state_dir, run_dir, data_dir, ...(docker === "on" ? [docker_dir] : [])];
    const descriptors = readDescriptorUsage(process.pid);
    this.#record({
      host: {
        unwritableDirectories: findUnwritableDirectories(directories),
        ...(descriptors && { descriptors }),
      },
    });
    this.#portHolders = new Map(
      [...this.#unboundEndpoints].map((address) => {
        const { host, port } = parseEndpoint(address);
        return [address, findPortHolder(host, port)];
      }),
    );
  }

  #inspectCapacity(cluster: Cluster | undefined, self: string): void {
    this.#runCheck("kernel tables", () => this.#record(this.#kernelTables.sample()));
    this.#runCheck("CNI log", () =>
      this.#record({ failedAdds: this.#failedAdds.read(this.#dependencies.clock.monotonic()) }),
    );
    this.#runCheck("address pools", () => {
      const exhaustedPools =
        cluster === undefined ? [] : this.#addressPools.findExhausted(cluster, self, this.#dependencies.clock.now());
      this.#record({ exhaustedPools });
    });
  }

  /** Checks the local containers in the background, because a node can have many containers. */
  async #inspectContainers(cluster: Cluster, state: ApiState): Promise<void> {
    if (this.#isInspectingContainers) return;
    this.#isInspectingContainers = true;
    try {
      this.#record(await this.#containerProblems.find(cluster, state));
      if (this.#containerProblems.exist) this.#dependencies.clock.rest?.stir();
    } catch (error) {
      this.#logFailure("containers", error);
    } finally {
      this.#isInspectingContainers = false;
    }
  }

  #describeUnreachableNodes(state: ApiState): UnreachableNode[] {
    const missing = listMissingMembers(state);
    if (missing.length === 0) return [];
    const { view } = this.#dependencies.source.facts;
    const { nodes } = view.snapshot();
    const nameOf = createNameLookup({ nodes });
    const alive = [...state.members()].filter(({ status }) => status === "alive");
    const liveIds = new Map(alive.map(({ id, address }) => [parseEndpoint(address).host, id]));
    return missing.map(({ id, ip, since, gossipPort }, index) => {
      const address = ip === undefined ? "" : formatIp(ip);
      const successor = liveIds.get(address);
      const node = nodes.get(id);
      // Until gossip gives up on a remembered node, its host counts as serving without any evidence.
      const host = node?.liveness === "unreachable" ? node.host : undefined;
      const isProbed = ip !== undefined && index < MAX_PROBED_HOSTS;
      const port = isProbed ? this.#underlayTcpProbes.resultOf(address, gossipPort) : undefined;
      const tasks = view.listHosted(id).flatMap((workload) => workload.body.tasks.map(() => workload));
      const servedTasks = tasks.filter(isReachable).length;
      return {
        node: id,
        name: nameOf(id),
        address,
        since,
        gossipPort,
        tasks: tasks.length - servedTasks,
        ...(host !== undefined && { answersPings: host !== "silent", lacksTunnel: host === "host-only", servedTasks }),
        ...(successor !== undefined && { successor: nameOf(successor) }),
        ...(port !== undefined && { port }),
      };
    });
  }

  /** Runs a check. If the check fails, its previous result stays in effect and the error is logged once. */
  #runCheck(what: string, action: () => void): void {
    try {
      action();
      this.#failedChecks.delete(what);
    } catch (error) {
      this.#logFailure(what, error);
    }
  }

  #logFailure(what: string, error: unknown): void {
    if (!this.#failedChecks.has(what))
      this.#dependencies.log.debug("not diagnosed", { what, problem: messageOf(error) });
    this.#failedChecks.add(what);
  }
}

interface MissingMember extends Pick<KnownMember, "id" | "since"> {
  readonly ip: Ip | undefined;
  /** The member's own gossip port, which can differ from this node's port. */
  readonly gossipPort: number;
}

function listMissingMembers({ members, self, isSettled }: ApiState): readonly MissingMember[] {
  return isSettled() ? filterMissingMembers(members(), self.id) : [];
}

const filterMissingMembers = memoLast((members: Iterable<KnownMember>, self: string) =>
  [...members].flatMap(({ id, status, since, address }) => {
    if (id === self || !isCurrentMember(status) || status === "alive") return [];
    const { host, port } = parseEndpoint(address);
    return [{ id, since, ip: tryParseIp(host), gossipPort: port }];
  }),
);

function createNameLookup({ nodes }: Pick<Snapshot, "nodes">): (node: string) => string {
  return (node) => nodes.get(node)?.fact.body.name ?? node;
}

function problemsToPublish(findings: readonly Finding[]): NodeProblem[] {
  const reports = findings.filter(({ kind, owner }) => PUBLISHED_KINDS.has(kind) && owner === undefined).map(toReport);
  const omitsTasks = reports.slice(MAX_REPORTED).some(({ task }) => task !== undefined);
  return reports.slice(0, MAX_REPORTED).map((report) => (omitsTasks ? { ...report, omitted: "tasks" } : report));
}
