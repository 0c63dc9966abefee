import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { isOnOverlay } from "../../../inventory/container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import type { Workload } from "../../../inventory/workload.ts";
import type { ProjectRecord } from "../api.ts";
import { toClusterName } from "../names.ts";
import type { LocalBridge, UnplacedService, UnpreparedProject } from "./rules.ts";
import { findDirectory, type LocalService, type Member } from "./services.ts";

/** Returns the other nodes on which a service's name resolves in the same cluster network, for each such service. */
export function findCopies(
  services: readonly LocalService[],
  workloads: Iterable<Workload>,
  self: string,
): Map<LocalService, string[]> {
  const byKey = new Map(services.map((service) => [`${service.project} ${service.name}`, service]));
  const members = [...workloads].flatMap((workload) => {
    const { labels, container, node } = workload;
    const { [COMPOSE_PROJECT]: project, [COMPOSE_SERVICE]: name = "" } = labels;
    const service = isReachable(workload) ? byKey.get(`${project} ${name}`) : undefined;
    if (service === undefined || container === undefined) return [];
    const named = container.networks.filter(
      ({ aliases, isUnnamed }) => !isUnnamed && (container.name === name || aliases.includes(name)),
    );
    return named.filter(isOnOverlay).map(({ overlay }) => ({ service, overlay, node }));
  });
  const copies = [...Map.groupBy(members, ({ service }) => service)].map(([service, group]) => {
    const own = new Set(group.flatMap(({ node, overlay }) => (node === self ? overlay : [])));
    const nodes = group.flatMap(({ node, overlay }) => (node !== self && own.has(overlay) ? node : []));
    return [service, [...new Set(nodes)].sort()] as const;
  });
  return new Map(copies.filter(([, nodes]) => nodes.length > 0));
}

export interface BridgeInput {
  readonly services: readonly LocalService[];
  readonly records: readonly ProjectRecord[];
  readonly overlays: readonly Pick<Overlay, "name" | "project">[];
  /** Returns true if the dcos driver provides the Docker network with this ID. */
  readonly isOwnNetwork: (id: string) => boolean;
}

/** Finds the networks that should span hosts, but that Compose has created without the override file's settings. */
export function findLocalBridges({ services, records, overlays, isOwnNetwork }: BridgeInput): LocalBridge[] {
  const planned = new Set(overlays.flatMap(({ name, project }) => (project === undefined ? [] : name)));
  const uses = services.flatMap((service) =>
    [...service.networks].flatMap(([network, id]) => (isOwnNetwork(id) ? [] : { service, network })),
  );
  return [...Map.groupBy(uses, ({ service, network }) => `${service.project} ${network}`).values()].flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    const { network, service } = first;
    const record = records.find(({ project }) => project === service.project);
    const isPlanned = planned.has(toClusterName(network));
    const isAdded = record !== undefined && network.startsWith(`${service.project}_`);
    if (record?.localNetworks.includes(network) === true || !(isPlanned || isAdded)) return [];
    return { ...describeProject(service, record), network, services: group.map((use) => use.service.name), isPlanned };
  });
}

/** The override file can keep a service off this node only if `prepare` has seen it. */
export function findUnplaced(services: readonly LocalService[], records: readonly ProjectRecord[]): UnplacedService[] {
  return services.flatMap((service) => {
    const record = records.find(({ project }) => project === service.project);
    const isUnplaced = record?.here !== undefined && record.defined?.includes(service.name) === false;
    return isUnplaced ? { ...describeProject(service, record), service: service.name } : [];
  });
}

/** `listHolders` returns `NODE:FILE` for each node that has prepared a project. */
export function findUnprepared(
  members: readonly Member[],
  listHolders: (project: string) => readonly string[],
): UnpreparedProject[] {
  const marked = members.filter(({ container }) => container.unprepared !== undefined);
  return [...Map.groupBy(marked, ({ project }) => project)].map(([project, all]) => {
    const excluded = all.filter(({ container }) => container.unprepared === "excluded");
    const affected = excluded.length > 0 ? excluded : all;
    return {
      ...describeProject({ project, directory: affected.map(findDirectory)[0] }, undefined),
      services: [...new Set(affected.map(({ name }) => name))].sort(),
      holders: listHolders(project),
      isExcluded: excluded.length > 0,
    };
  });
}

/** Returns the arguments that select a project in `compose prepare`. */
export function describeProject(
  { project, directory = "DIRECTORY" }: Pick<LocalService, "project" | "directory">,
  record: ProjectRecord | undefined,
): { readonly project: string; readonly selection: readonly string[]; readonly isRecorded: boolean } {
  const selection =
    record === undefined
      ? [directory, "--project-name", project]
      : [record.directory, ...record.selection, ...record.options];
  return { project, selection, isRecorded: record !== undefined };
}
