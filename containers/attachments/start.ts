import { ENGINE_CONTAINERS } from "../../agent/contracts/containers.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { createViewReadiness } from "../../agent/view-readiness.ts";
import { listRanges } from "../../cluster/networks/ranges.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { createMesosCaller } from "../../cluster/tasks/mesos-sources.ts";
import { FirewallRecords } from "../../firewall/records.ts";
import { identifyCtrContainer } from "../../inventory/adapters/cni/containerd.ts";
import { type MesosContainer, readMesosContainers } from "../../inventory/adapters/mesos/containers.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { listPeerNetnsIds } from "../../kernel/links/netns.ts";
import { memoUntilChange } from "../../lib/collections/memo.ts";
import { tryOr } from "../../lib/error.ts";
import { HostPortPublisher } from "./host-ports.ts";
import { LocalContainers } from "./local-containers.ts";
import { AttachmentPublisher } from "./publisher.ts";

const MESOS_TIMEOUT_MS = 5000;

export function startAttachments(context: FeatureContext, source: ClusterSource): AttachmentPublisher {
  const { config, kernel, files, clock, random, log, state } = context;
  const { facts } = source;
  const readiness = createViewReadiness(source);
  const containers = new LocalContainers({
    files,
    log,
    dataDir: config.data_dir,
    listLinks: memoUntilChange(kernel, () => kernel.enter(listPeerNetnsIds)),
    listDockerEndpoints: () => ENGINE_CONTAINERS.read(state)?.attachments() ?? [],
    watch: (path, onChange) =>
      watchDirectory(path, () => {
        onChange();
        publisher.request();
      }),
  });
  context.own(() => containers.stop());
  const hostPorts = new HostPortPublisher({
    facts,
    records: new FirewallRecords(kernel, files),
    listNodeAddresses: () => facts.view.snapshot().nodes.get(facts.id)?.fact.body.addresses ?? [],
    log,
  });
  const publisher: AttachmentPublisher = new AttachmentPublisher({
    facts,
    isViewComplete: () => source.hasReadTasks && readiness.isComplete(),
    listContainers() {
      const overlays = source.current()?.cluster.overlays;
      if (overlays === undefined) return undefined;
      const names = overlays.map(({ name }) => name);
      return containers.list(names, listRanges(overlays));
    },
    listMesosContainers: createMesosContainerQuery(context),
    identifyRuntime: (id) => tryOr(() => identifyCtrContainer(files, id), undefined),
    hasDockerSource: config.docker_tasks === "on",
    publishHostPorts: (leased) => hostPorts.update(leased),
    clock,
    random,
    log,
  });
  return publisher;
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
