import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { ContainerCounter } from "../../../cluster/allocation/containers.ts";
import { NO_LEADER_REMEDY, nodeName, requireLeader, requireSynced } from "../../../cluster/change-support.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { listUsedRanges } from "../../../cluster/networks/free-range.ts";
import { NoResponseError } from "../../../cluster/rpc/rpc.ts";
import { formatPrefix } from "../../../lib/address.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { NetError } from "../../../lib/error.ts";
import type { NetworkRequest, NetworkResult, NetworksState } from "../../api/networks.ts";
import type { ContainerEngine } from "../inputs.ts";
import { NETWORKS_STATE } from "../state.ts";
import { describeRequest, NetworkChanges } from "./changes.ts";
import { ensureNetwork } from "./ensure.ts";
import { NetworkFile, type NetworkFileOptions } from "./file.ts";
import {
  CHANGE_NETWORK,
  COUNT_CONTAINERS,
  FIND_DELAY,
  LIST_USED_RANGES,
  MAX_PROBLEM_LENGTH,
  MAX_USED_RANGES,
} from "./methods.ts";
import { addDelays, findSubnetDelay } from "./readiness.ts";
import { NetworkReport } from "./report.ts";
import { checkStaticAddress, findDuplicateAddresses } from "./static-addresses.ts";

export type NetworksOptions = NetworkFileOptions &
  Pick<FeatureContext, "own" | "kernel" | "isStatic"> & {
    /** Undefined if the Docker driver is disabled. */
    readonly docker: Pick<ContainerEngine, "findDelay" | "countNetworks"> | undefined;
  };

export function startNetworks(options: NetworksOptions): RunningFeature {
  const { source, config, kernel, files, clock, isStatic, docker } = options;
  const changes = new NetworkChanges(options);
  const file = isStatic ? undefined : new NetworkFile(options, () => changes.isBusy);
  const report = new NetworkReport(source);
  let applied: AppliedOverlay | undefined;
  options.own(
    source.rpc.handle(CHANGE_NETWORK, (request) => changes.run(request)),
    source.rpc.handle(COUNT_CONTAINERS, ({ name }) => {
      const counter = new ContainerCounter(files, config.data_dir, profileOf(config).hasDcosBridges);
      return {
        containers: counter.count(name),
        docker: counter.countDocker(name),
        dockerNetworks: docker?.countNetworks(name),
      };
    }),
    source.rpc.handle(FIND_DELAY, (query) => {
      // Compose creates a project's Docker network when a container needs it.
      const isManaged = applied?.cluster.overlays.find(({ name }) => name === query.name)?.project === undefined;
      const delay = findSubnetDelay(applied, query) ?? (isManaged ? docker?.findDelay(query.name) : undefined);
      return { delay: delay && { ...delay, problem: delay.problem.slice(0, MAX_PROBLEM_LENGTH) } };
    }),
    source.rpc.handle(LIST_USED_RANGES, () =>
      [...listUsedRanges(kernel, 4), ...listUsedRanges(kernel, 6)]
        .slice(0, MAX_USED_RANGES)
        .map(({ prefix, by }) => ({ prefix: formatPrefix(prefix), by })),
    ),
  );
  const forward = (request: NetworkRequest) => forwardToLeader(options, request);
  const ensureContext = { source, clock, applied: () => applied, forwardToLeader: forward };
  const networks: NetworksState = {
    observe() {
      return {
        file: file?.unapplied,
        conflicts: report.conflicts(),
        duplicates: findDuplicateAddresses(source, applied?.cluster.overlays ?? []),
      };
    },
    checkStaticAddress: (network, address) => checkStaticAddress(options, network, address),
    list: () => report.list(),
    // The nodes of a static cluster cannot query each other.
    inspect: async (name) => (isStatic ? report.inspect(name) : addDelays(source, report.inspect(name))),
    change: (request) => (request.action === "ensure" ? ensureNetwork(ensureContext, request) : forward(request)),
  };
  return {
    state: NETWORKS_STATE.provide(() => networks),
    reload: () => file?.load(),
    overlayApplied(overlay) {
      applied = overlay;
    },
    async stop() {
      changes.stop();
      await file?.stop();
    },
  };
}

async function forwardToLeader(
  { source, config, isStatic }: NetworksOptions,
  request: NetworkRequest,
): Promise<NetworkResult> {
  const tried = describeRequest(request);
  if (isStatic) {
    const reason = `the networks of a static cluster are defined in ${config.nodes_file}`;
    throw new NetError("unsupported", { tried, reason, remedy: "edit that file on each node" });
  }
  requireSynced(source, tried);
  const leader = requireLeader(source, tried);
  return source.rpc.call(leader, CHANGE_NETWORK, request).catch((error: unknown) => {
    // Gossip needs a few seconds to detect a failed leader.
    if (!(error instanceof NoResponseError)) throw error;
    throw new NetError(error.code, {
      tried,
      reason: `the overlay leader, ${nodeName(source, leader)}, did not respond`,
      remedy: `${NO_LEADER_REMEDY}; the leader may have applied the change, so check \`dcos-net network ls\``,
      cause: error,
    });
  });
}
