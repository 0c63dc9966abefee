import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { mapSliced } from "../../lib/scheduling/time-slice.ts";
import { compareText } from "../../lib/text/compare.ts";
import { listSelectingPolicies } from "../../policy/api/selecting.ts";
import { type Application, labelApplication, linkApplication, listApplications } from "./applications.ts";
import { buildLink, labelWorkload, linkNodes, linkPolicy } from "./link.ts";
import type { Condition, GroupSummary, ServiceLink, ServiceRow, ServicesView } from "./shape.ts";
import { toVerdict, Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { linkRefusedVips, linkVip } from "./vips.ts";
import { hasWords, paginateRows, readWindow, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex, type IndexedWorkload, SORT_RANK } from "./workload-index.ts";
import { assessIndexedWorkload, findNamedIds, listWorkloads } from "./workloads.ts";

/** Replicas nearly always have the same labels, so a few of them reveal the policies of a service. */
const MAX_SAMPLED_REPLICAS = 5;
const MAX_LISTED_SERVICES = 6;

interface Service {
  /** The replica that most needs attention. */
  readonly worst: IndexedWorkload;
  replicas: number;
}

/** Holds only counts, because the overview groups every workload on each refresh. */
interface Group {
  readonly name: string;
  readonly condition: Condition;
  readonly services: Map<string, Service>;
  readonly nodes: Set<string>;
  workloads: number;
}

/** Counts workloads by group and service. Both the argument and the result list the most urgent first. */
export function groupWorkloads(workloads: readonly IndexedWorkload[]): Group[] {
  const groups = new Map<string, Group>();
  for (const workload of workloads) {
    const { group: name, service: serviceName, condition } = workload;
    const group = groups.get(name) ?? { name, condition, services: new Map(), nodes: new Set<string>(), workloads: 0 };
    if (group.workloads++ === 0) groups.set(name, group);
    group.nodes.add(workload.node);
    const service = group.services.get(serviceName);
    if (service === undefined) group.services.set(serviceName, { worst: workload, replicas: 1 });
    else service.replicas += 1;
  }
  return [...groups.values()].sort(
    (a, b) =>
      SORT_RANK[a.condition] - SORT_RANK[b.condition] || b.workloads - a.workloads || compareText(a.name, b.name),
  );
}

export function summarizeGroup({ name, condition, workloads, services, nodes }: Group): GroupSummary {
  const listed = services.values().take(MAX_LISTED_SERVICES);
  const links = Array.from(listed, (service) => ({ text: labelWorkload(service.worst), link: linkService(service) }));
  return { name, condition, services: { links, total: services.size }, workloads, nodes: nodes.size };
}

/** Lists the services by group. Supports the filter `group`. */
export async function servicesView(state: ApiState, query: URLSearchParams): Promise<ServicesView> {
  const params = readQuery(query, [...WINDOW_KEYS, "group"]);
  const window = readWindow(params);
  const verdicts = new Verdicts(state);
  const { applications } = await listApplications(state, verdicts);
  const index = getWorkloadIndex(state);
  const named = findNamedIds(state.facts(), params.search);
  const matches = (entry: IndexedWorkload): boolean =>
    named.has(entry.id) || hasWords(window.words, [index.readSearchText(entry)]);
  const workloads = listWorkloads(state, verdicts);
  const groups = new Map(groupWorkloads(workloads).map((group) => [group.name, group]));
  const findService = ({ group, service }: IndexedWorkload) => groups.get(group)?.services.get(service);
  const matching = window.words.length === 0 ? undefined : new Set(workloads.filter(matches).map(findService));
  const services = [...groups.values()]
    .flatMap((group) => ((params.group ?? group.name) === group.name ? [...group.services.values()] : []))
    .filter((service) => matching?.has(service) ?? true);
  const page = paginateRows(services, window, (service) => service);
  const replicas = new Map<Service | undefined, IndexedWorkload[]>(page.rows.map((service) => [service, []]));
  for (const workload of workloads) replicas.get(findService(workload))?.push(workload);
  const keys = new Set([...replicas.values()].flat().map(({ key }) => key));
  const frontends = indexFrontends(keys, applications, state, verdicts);
  const shown = new Set(page.rows.flatMap(({ worst }) => groups.get(worst.group) ?? []));
  return {
    ...page,
    // Each row is compared with every policy.
    rows: await mapSliced(page.rows, (service) =>
      toRow(service, replicas.get(service) ?? [], frontends, state, verdicts),
    ),
    groups: Array.from(shown, summarizeGroup),
  };
}

/** Finds the layer 7 applications and virtual IPs that these tasks serve or request. Returns them by task key. */
export function indexFrontends(
  taskKeys: ReadonlySet<string>,
  applications: readonly Application[],
  state: ApiState,
  verdicts: Verdicts,
): ReadonlyMap<string, readonly ServiceLink[]> {
  const index = new Map<string, ServiceLink[]>();
  /** Replicas share their links, so that a service lists each once. */
  const refused = new Map<string, ServiceLink>();
  const add = (keys: readonly string[], describe: () => ServiceLink): void => {
    const wanted = new Set(keys.filter((key) => taskKeys.has(key)));
    if (wanted.size === 0) return;
    const link = describe();
    for (const key of wanted) index.getOrInsert(key, []).push(link);
  };
  for (const application of applications) {
    const { tasks, assessment } = application;
    add(
      tasks.map(({ key }) => key),
      () => ({
        text: labelApplication(application),
        link: linkApplication(application),
        condition: assessment.condition,
      }),
    );
  }
  for (const vip of listLocalVips(state, verdicts)) {
    const keys = vip.rows.flatMap(({ members }) => members.map(({ fact }) => fact.key));
    add(keys, () => ({ text: vip.label, link: linkVip(vip), condition: vip.condition }));
  }
  for (const key of taskKeys) {
    const task = state.facts().inventory.registrations.get(key);
    for (const link of task?.refusals === undefined ? [] : linkRefusedVips(task))
      add([key], () => refused.getOrInsert(link.link, link));
  }
  return index;
}

function linkService({ worst: { key, group, service }, replicas }: Service): string {
  return replicas === 1 ? buildLink("tasks", key) : `tasks?${new URLSearchParams({ group, service })}`;
}

function toRow(
  service: Service,
  replicas: readonly IndexedWorkload[],
  frontends: ReadonlyMap<string, readonly ServiceLink[]>,
  state: ApiState,
  verdicts: Verdicts,
): ServiceRow {
  const { inventory, nodes } = state.facts();
  const { worst } = service;
  const verdict = toVerdict(assessIndexedWorkload(worst, verdicts));
  const affected = replicas.filter(({ condition }) => condition === worst.condition).length;
  const sampled = replicas.slice(0, MAX_SAMPLED_REPLICAS).flatMap(({ id }) => inventory.get(id) ?? []);
  const policies = new Set(sampled.flatMap((each) => listSelectingPolicies(state, each).map(({ name }) => name)));
  const hosts = [...new Set(replicas.map(({ node }) => node))].map((id) => ({
    id,
    name: nodes.get(id)?.fact.body.name ?? id,
  }));
  return {
    group: worst.group,
    name: worst.service,
    label: labelWorkload(service.worst),
    link: linkService(service),
    ...verdict,
    ...(affected < replicas.length && { state: `${affected} of ${replicas.length}: ${verdict.state}` }),
    ready: replicas.filter(({ condition }) => condition === "ok").length,
    replicas: replicas.length,
    nodes: linkNodes(hosts.sort((a, b) => compareText(a.name, b.name))),
    frontends: [...new Set(replicas.flatMap(({ key }) => frontends.get(key) ?? []))],
    policies: [...policies].map(linkPolicy),
  };
}
