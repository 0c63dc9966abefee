import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { POOL_SOURCE } from "../../inventory/task.ts";
import { compareText } from "../../lib/text/compare.ts";
import { listSelectingPolicies } from "../../policy/api/selecting.ts";
import { type Application, labelApplication, linkApplication, listApplications } from "./applications.ts";
import { buildLink, linkNodes, linkPolicy } from "./link.ts";
import type { GroupSummary, ServiceLink, ServiceRow, ServicesView } from "./shape.ts";
import { toVerdict, Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { linkVip } from "./vips.ts";
import { hasWords, paginateRows, readWindow, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex, type IndexedWorkload, SORT_RANK } from "./workload-index.ts";
import { assessIndexedWorkload, findNamedIds, listWorkloads } from "./workloads.ts";

/** Replicas nearly always have the same labels, so a few of them reveal the policies of a service. */
const MAX_SAMPLED_REPLICAS = 5;
const MAX_LISTED_SERVICES = 6;

/** Most urgent first. */
type Replicas = readonly [IndexedWorkload, ...IndexedWorkload[]];

interface Group {
  readonly name: string;
  readonly workloads: Replicas;
  readonly services: readonly Replicas[];
}

/** Arranges workloads by group and service, and lists the most urgent of each first. */
export function groupWorkloads(workloads: readonly IndexedWorkload[]): Group[] {
  const rank = ({ workloads: [worst] }: Group): number => SORT_RANK[worst.condition];
  return [...Map.groupBy(workloads, ({ group }) => group)]
    .map(([name, members]): Group => {
      const services = [...Map.groupBy(members, ({ service }) => service).values()];
      return { name, workloads: members as unknown as Replicas, services: services as unknown as Replicas[] };
    })
    .sort((a, b) => rank(a) - rank(b) || b.workloads.length - a.workloads.length || compareText(a.name, b.name));
}

export function summarizeGroup({ name, workloads, services }: Group): GroupSummary {
  const links = services
    .slice(0, MAX_LISTED_SERVICES)
    .map((each) => ({ text: labelService(each), link: linkService(each) }));
  return {
    name,
    condition: workloads[0].condition,
    services: { links, total: services.length },
    workloads: workloads.length,
    nodes: new Set(workloads.map(({ node }) => node)).size,
  };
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
    window.words.length === 0 || named.has(entry.id) || hasWords(window.words, [index.readSearchText(entry)]);
  const groups = groupWorkloads(listWorkloads(state, verdicts)).filter(({ name }) => (params.group ?? name) === name);
  const services = groups.flatMap((group) => group.services).filter((replicas) => replicas.some(matches));
  const page = paginateRows(services, window, (replicas) => replicas);
  const frontends = indexFrontends(new Set(page.rows.flat().map(({ key }) => key)), applications, state, verdicts);
  const shown = new Set(page.rows.map(([{ group }]) => group));
  return {
    ...page,
    rows: page.rows.map((replicas) => toRow(replicas, frontends, state, verdicts)),
    groups: groups.filter(({ name }) => shown.has(name)).map(summarizeGroup),
  };
}

/** Finds the layer 7 applications and virtual IPs that have these tasks as backends. Returns them by task key. */
export function indexFrontends(
  taskKeys: ReadonlySet<string>,
  applications: readonly Application[],
  state: ApiState,
  verdicts: Verdicts,
): ReadonlyMap<string, readonly ServiceLink[]> {
  const index = new Map<string, ServiceLink[]>();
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
  return index;
}

function labelService([{ runtime, service }]: Replicas): string {
  return runtime === POOL_SOURCE ? `load balancer ${service}` : service;
}

function linkService([{ key, group, service }, ...others]: Replicas): string {
  return others.length === 0 ? buildLink("tasks", key) : `tasks?${new URLSearchParams({ group, service })}`;
}

function toRow(
  replicas: Replicas,
  frontends: ReadonlyMap<string, readonly ServiceLink[]>,
  state: ApiState,
  verdicts: Verdicts,
): ServiceRow {
  const { inventory, nodes } = state.facts();
  const [worst] = replicas;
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
    label: labelService(replicas),
    link: linkService(replicas),
    ...verdict,
    ...(affected < replicas.length && { state: `${affected} of ${replicas.length}: ${verdict.state}` }),
    ready: replicas.filter(({ condition }) => condition === "ok").length,
    replicas: replicas.length,
    nodes: linkNodes(hosts.sort((a, b) => compareText(a.name, b.name))),
    frontends: [...new Set(replicas.flatMap(({ key }) => frontends.get(key) ?? []))],
    policies: [...policies].map(linkPolicy),
  };
}
