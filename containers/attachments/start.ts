import { ENGINE_CONTAINERS } from "../../agent/contracts/containers.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { createViewReadiness } from "../../agent/view-readiness.ts";
import { listRanges } from "../../cluster/networks/ranges.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { NodeFacts } from "../../cluster/view/node-facts.ts";
import { MAX_WAIT_MS } from "../../cluster/view/readiness.ts";
import { FirewallRecords } from "../../firewall/records.ts";
import { identifyCtrContainer } from "../../inventory/adapters/cni/containerd.ts";
import { type MesosContainer, readMesosContainers } from "../../inventory/adapters/mesos/containers.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { LeaseReporter, type LocalContainer } from "../../inventory/local/leases.ts";
import type { AttachedAddress } from "../../inventory/local/task-links.ts";
import { currentLinks } from "../../kernel/listings.ts";
import { tryOr } from "../../lib/error.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { CONTAINER_ENGINE } from "../../overlay/agent/inputs.ts";
import { HostPortReader } from "./host-ports.ts";
import { LocalContainers } from "./local-containers.ts";

const MESOS_TIMEOUT_MS = 5000;

export function startAttachments(context: FeatureContext, source: ClusterSource): LeaseReporter {
  const { config, kernel, files, clock, random, log, state } = context;
  const { facts, taskLinks } = source;
  const readiness = createViewReadiness(source);
  const listLinks = () => currentLinks(kernel);
  const containers = new LocalContainers({
    files,
    log,
    dataDir: config.data_dir,
    listLinks,
    listDockerEndpoints: (links) => ENGINE_CONTAINERS.read(state)?.attachments(links) ?? [],
    watch: (path, onChange) =>
      watchDirectory(path, () => {
        onChange();
        reporter.request();
      }),
  });
  context.own(() => containers.stop());
  const hostPorts = new HostPortReader({
    records: new FirewallRecords(kernel, files),
    listNodeAddresses: () => facts.view.snapshot().nodes.get(facts.id)?.fact.body.addresses ?? [],
    log,
  });
  const listContainers = (): LocalContainer[] | undefined => {
    const overlays = source.current()?.cluster.overlays;
    if (overlays === undefined) return undefined;
    const names = overlays.map(({ name }) => name);
    return containers.list(names, listRanges(overlays));
  };
  const followContainers = (current: readonly LocalContainer[]): void =>
    taskLinks.update(indexAddresses(current, facts), (name) => listLinks().some((link) => link.name === name));
  // Docker reuses an address at once, whereas the CNI plugin takes addresses in turn.
  const cancelDelay = CONTAINER_ENGINE.read(state)?.delayJoins(async () => {
    if (taskLinks.isEmpty) return;
    followContainers(tryOr(listContainers, undefined) ?? []);
    if (taskLinks.spreadingMs > 0) await sleep(clock, taskLinks.spreadingMs);
  });
  if (cancelDelay !== undefined) context.own(cancelDelay);
  const reporter: LeaseReporter = new LeaseReporter({
    facts,
    isViewComplete: () => source.hasReadTasks && readiness.isComplete(),
    maxWaitMs: MAX_WAIT_MS,
    listContainers,
    followContainers,
    listMesosContainers: createMesosContainerQuery(context),
    identifyRuntime: (id) => tryOr(() => identifyCtrContainer(files, id), undefined),
    hasDockerSource: config.docker_tasks === "on",
    listHostPorts: () => hostPorts.list(),
    clock,
    random,
    log,
  });
  return reporter;
}

/** The driver knows only a Docker container's endpoint, which changes with each start. */
function indexAddresses(containers: readonly LocalContainer[], facts: NodeFacts): Map<string, AttachedAddress> {
  const { inventory } = facts.view.snapshot();
  const findName = (address: string): string | undefined =>
    inventory.claimants(address).find(({ node, container }) => node === facts.id && container)?.container?.name;
  return new Map(
    containers.flatMap(({ id, runtime, links = [] }) =>
      [...links].map(([address, link]) => [address, { link, container: runtime === "cni" ? id : findName(address) }]),
    ),
  );
}

/** Returns a function that queries the local Mesos agent for its containers, or undefined if the node has none. */
function createMesosContainerQuery(context: FeatureContext): (() => Promise<MesosContainer[]>) | undefined {
  const { config, files, clock } = context;
  if (config.mesos_agent === "") return undefined;
  const caller = createMesosCaller(config, files, clock);
  const server = { caller, base: new URL(config.mesos_agent).origin, limits: { callMs: MESOS_TIMEOUT_MS } };
  const call = (type: string): Promise<unknown> => queryMesosJson(server, type);
  return async () => readMesosContainers(await call("GET_CONTAINERS"), await call("GET_STATE"));
}
