import { listPodMembers, mergeLabelsAndGroups } from "../inventory/holder.ts";
import type { WorkloadKind } from "../inventory/record.ts";
import type { TaskPort } from "../inventory/task.ts";
import type { Inventory, Workload, WorkloadAddress } from "../inventory/workload.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import { NOMAD_RUNTIME } from "../lib/host/container-records.ts";
import type { Origin, Subject, SubjectPort } from "./model.ts";

/** A subject that stands for a running workload. */
export interface IndexedSubject extends Subject {
  readonly workloadId: string;
  readonly kind: WorkloadKind;
  readonly framework: string;
  readonly name: string;
  readonly service: string;
  readonly serviceGroup: string;
  /** The number of labels and groups that exceeded the limits and cannot be selected. */
  readonly omittedLabels: number;
}

const NONE: readonly never[] = [];

/** Returns one subject for each network on which the workload holds an address. A pod's first task holds them all. */
export function listSubjects(
  inventory: Inventory,
  workload: Workload,
  holderAt = (address: string): string | undefined => inventory.at(address)?.id,
): IndexedSubject[] {
  const held = workload.addresses
    .filter(({ address }) => holderAt(address) === workload.id)
    .flatMap((entry) => locate(workload, entry) ?? []);
  return [...Map.groupBy(held, ({ network }) => network)].map(([network, entries]) => {
    const addresses = entries.map(({ address }) => address);
    const members = listPodMembers(inventory, workload, addresses);
    const pod = members.length > 1 ? mergePod(members) : undefined;
    const ports = inventory.withHostPorts(pod?.ports ?? listDeclaredPorts(workload), workload.id, addresses);
    return {
      ...describeWorkload(workload),
      ...pod,
      id: `${workload.id}@${network ?? ""}`,
      addresses,
      ports: selectContainerPorts(ports),
      ...(network !== undefined && { network }),
    };
  });
}

/** Like {@link listSubjects}, but every task of a pod has the pod's subjects. */
export function findSubjects(inventory: Inventory, workload: Workload): IndexedSubject[] {
  const addresses = workload.addresses.map(({ address }) => address);
  return listSubjects(inventory, listPodMembers(inventory, workload, addresses)[0] ?? workload);
}

/** Returns a subject without a network or addresses, which stands for a task in host mode. */
export function describeWorkload(workload: Workload): IndexedSubject {
  const { id, node, service, group, kind, selector, labels, networkGroups, omittedLabels } = workload;
  const origin = findOrigin(workload);
  return {
    id,
    workloadId: id,
    kind,
    framework: selector?.framework ?? group,
    name: selector?.name ?? service,
    service,
    serviceGroup: group,
    ...(workload.runtime === NOMAD_RUNTIME && { wasCni: true }),
    node,
    groups: networkGroups,
    labels,
    ...(origin && { origin }),
    omittedLabels,
    addresses: NONE,
    ports: selectContainerPorts(listDeclaredPorts(workload)),
  };
}

/** The same labels on a Mesos task or in a task file rename nothing. */
function findOrigin({ runtime, selector, labels, ignored, container }: Workload): Origin | undefined {
  if ((runtime !== "docker" && runtime !== "podman") || selector === undefined) return undefined;
  const name = container?.name ?? selector.name;
  if (ignored?.labels !== undefined) return { runtime, name, imageLabels: ignored.labels };
  const isRenamed = selector.name !== name || selector.framework !== runtime;
  return isRenamed || labels["dcos.task"] || labels["dcos.framework"] ? { runtime, name } : undefined;
}

/** Outside the overlays, only a task is a subject, so that rules can admit it as a peer. */
function locate({ tasks }: Workload, entry: WorkloadAddress): Omit<WorkloadAddress, "scope"> | undefined {
  if (entry.scope === "overlay") return entry;
  const listed = tasks[0]?.body.addresses.find(({ address }) => address === entry.address);
  if (listed === undefined) return entry.scope === "routed" ? entry : undefined;
  return listed.path === "conflict" ? undefined : { address: listed.address, network: listed.network };
}

const mergePod = memoWeak((members: readonly Workload[]) => ({
  ...mergeLabelsAndGroups(members),
  omittedLabels: Math.max(...members.map(({ omittedLabels }) => omittedLabels)),
  ports: [...new Map(members.flatMap(listDeclaredPorts).map((port) => [JSON.stringify(port), port])).values()],
}));

function listDeclaredPorts({ tasks }: Workload): readonly TaskPort[] {
  return tasks[0]?.body.ports ?? NONE;
}

/** Shares the task's list if possible, to save memory. */
function selectContainerPorts(ports: readonly TaskPort[]): readonly SubjectPort[] {
  const hasContainerPort = (port: TaskPort): port is TaskPort & SubjectPort => port.container !== undefined;
  return ports.every(hasContainerPort) ? ports : ports.filter(hasContainerPort);
}
