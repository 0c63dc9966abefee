import { findLeader } from "../../agent/http/nodes.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { formatService } from "../../inventory/workload.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { formatIp } from "../../lib/address.ts";
import { formatCount } from "../../lib/text/count.ts";
import { VERSION } from "../../lib/version.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { labelApplication, linkApplication, listApplications } from "./applications.ts";
import { buildLink } from "./link.ts";
import { listNetworks } from "./networks.ts";
import { countStates, listNodes } from "./nodes.ts";
import { listPolicies } from "./policies.ts";
import { toProblems } from "./problems.ts";
import { groupWorkloads, summarizeGroup } from "./services.ts";
import type { AttentionItem, Frame, OverviewView, Verdict } from "./shape.ts";
import { rankCondition, Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { countConditions, linkVip } from "./vips.ts";
import type { IndexedWorkload } from "./workload-index.ts";
import { assessIndexedWorkload, listWorkloads } from "./workloads.ts";

const MAX_ATTENTION_ITEMS = 20;
const CHANGES_SHOWN = 12;
const GROUPS_SHOWN = 6;
const HEARTBEAT_MS = 2000;

/** Returns the header and footer data that all views share. */
export function frame(state: ApiState, query: URLSearchParams): Frame {
  readQuery(query, []);
  const { id, name, role, address } = state.self;
  const findings = state.findings();
  const countFindings = (severity: string): number => findings.filter((each) => each.severity === severity).length;
  return {
    node: { id, name, role, address },
    version: VERSION,
    failing: countFindings("failing"),
    degraded: countFindings("degraded"),
    dnsAddresses: listDnsAddresses(state.config).map(formatIp),
    heartbeat: Math.floor(state.now() / HEARTBEAT_MS),
  };
}

/** Returns the overview: findings, totals and recent changes. */
export async function overviewView(state: ApiState, query: URLSearchParams): Promise<OverviewView> {
  readQuery(query, []);
  const verdicts = new Verdicts(state);
  const { applications, balancers } = await listApplications(state, verdicts);
  const nodes = listNodes(state, verdicts);
  const workloads = listWorkloads(state, verdicts);
  const networks = listNetworks(state, verdicts).map(({ row }) => row);
  const vips = listLocalVips(state, verdicts);
  const groups = groupWorkloads(workloads);
  const policies = listPolicies(state);
  const leader = findLeader(state);
  const items: AttentionItem[] = [
    ...nodes
      .filter(({ assessment }) => assessment.condition !== "ok")
      .map(({ id, name, assessment }) => toItem("node", name, buildLink("nodes", id), assessment)),
    ...networks.map((network) => toItem("network", network.name, buildLink("networks", network.name), network)),
    ...vips
      .filter(({ condition }) => condition === "failing" || condition === "degraded")
      // The list is sorted by condition, so later entries cannot appear among the items.
      .slice(0, MAX_ATTENTION_ITEMS)
      .map((vip) => toItem("vip", vip.label, linkVip(vip), vip)),
    // Another program may serve an application whose state is unknown.
    ...applications
      .filter(({ assessment }) => assessment.condition !== "unknown")
      .map((each) => toItem("hostname", labelApplication(each), linkApplication(each), each.assessment)),
    ...groupFailingWorkloads(workloads, verdicts),
  ].filter(({ condition }) => condition !== "ok");
  const history = HISTORY_STATE.get(state);
  const dns = DNS_STATE.read(state)?.report();
  const names = [...(DNS_STATE.read(state)?.zoneCounts().values() ?? [])].reduce((sum, zone) => sum + zone.names, 0);
  const { entries } = history.view(undefined, CHANGES_SHOWN, () => true);
  return {
    problems: toProblems(state.findings(), state),
    nodes: countStates(nodes),
    failingNodes: nodes.filter(({ state, assessment }) => state === "alive" && assessment.condition === "failing")
      .length,
    attentionItems: items.sort((a, b) => rankCondition(a) - rankCondition(b)).slice(0, MAX_ATTENTION_ITEMS),
    ...(leader && { leader }),
    tasks: countConditions(workloads),
    ...(VIP_STATE.read(state)?.current() && { vips: countConditions(vips) }),
    ...(dns && { dns: { names, listening: dns.listening.length, waiting: dns.waiting.length } }),
    routes: countConditions(applications.map(({ assessment }) => assessment)),
    routeCoverage: balancers.coverage,
    policies: { total: policies.length, audit: policies.filter(({ mode }) => mode === "audit").length },
    groups: groups.slice(0, GROUPS_SHOWN).map(summarizeGroup),
    groupCount: groups.length,
    networks: countConditions(networks),
    sources: Array.from(state.sources(), ({ name, tasks, problem }) => {
      return { name, tasks, ...(problem !== undefined && { problem }) };
    }),
    ...(history.updatedAt !== undefined && { updatedAt: history.updatedAt }),
    recent: entries,
  };
}

function toItem(
  kind: AttentionItem["kind"],
  object: string,
  link: string,
  { condition, state }: Verdict,
): AttentionItem {
  return { kind, condition, object, text: state, link };
}

/** Groups failing workloads by service, because replicas often fail together. */
function groupFailingWorkloads(workloads: readonly IndexedWorkload[], verdicts: Verdicts): AttentionItem[] {
  const failing = workloads.filter(({ condition }) => condition === "failing");
  const services = [...Map.groupBy(failing, formatService)].slice(0, MAX_ATTENTION_ITEMS);
  return services.flatMap(([name, [first, ...others]]) => {
    if (first === undefined) return [];
    const { condition, state } = assessIndexedWorkload(first, verdicts);
    if (others.length === 0) return toItem("task", name, buildLink("tasks", first.key), { condition, state });
    const link = `tasks?${new URLSearchParams({ search: name })}`;
    return toItem("task", name, link, { condition, state: `${formatCount(others.length + 1, "replica")} failing` });
  });
}
