import { queryAgent } from "../../agent/cli/api-option.ts";
import { type Cell, fields, formatCount, type Line, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { FactPage } from "../../agent/http/facts.ts";
import type { WorkloadPage } from "../../agent/http/workloads.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { POOL_SOURCE } from "../../inventory/task.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { L7View } from "../../web/api/shape-l7.ts";
import { isAgentInactive, type StatusReport } from "./format.ts";

/** The verdict comes from the status file, so a slow API only makes the totals unknown. */
const QUERY_TIMEOUT_MS = 5000;
const MAX_APPLICATIONS = 200;
const MAX_ROUTES = 3;
const UNKNOWN = "unknown, because the agent's API did not answer";

/** The totals that the status file lacks. */
interface Totals {
  readonly workloads: number;
  readonly localWorkloads: number;
  /** The number of container addresses with published ports. */
  readonly withPorts: number;
  /** The hostnames and ports of the layer 7 load balancers. */
  readonly routes: readonly string[];
  readonly hasAllRoutes: boolean;
}

/** Summarizes the cluster for a terminal. An agent that is not working has no current state to summarize. */
export async function summarizeNode(app: App, { agent, findings }: StatusReport, usesApi: boolean): Promise<Line[]> {
  if (agent === undefined || isAgentInactive(findings)) return [];
  // A static cluster has no inventory.
  const hasTotals = usesApi && agent.cluster !== undefined;
  const totals = hasTotals ? await fetchTotals(app, agent.node) : undefined;
  const unknown = hasTotals ? UNKNOWN : undefined;
  return fields(
    {
      nodes: describeNodes(agent),
      containers: totals ? `${totals.workloads} in the cluster, ${totals.localWorkloads} on this node` : unknown,
      encryption: describeEncryption(agent),
      published: totals ? describePublished(agent, totals) : unknown,
    },
    0,
  );
}

async function fetchTotals(app: App, node: string): Promise<Totals | undefined> {
  const query = <T>(path: string) => queryAgent(app, {}, path, undefined, QUERY_TIMEOUT_MS) as Promise<T>;
  // Each load balancer registers itself as a workload.
  const count = async (filter: Record<string, string>): Promise<number> => {
    const path = `/v1/workloads?${new URLSearchParams({ limit: "1", ...filter })}`;
    const [all, own] = await Promise.all([path, `${path}&runtime=${POOL_SOURCE}`].map(query<WorkloadPage>));
    return (all?.total ?? 0) - (own?.total ?? 0);
  };
  try {
    const [workloads, localWorkloads, ports, { rows, total, coverage }] = await Promise.all([
      count({}),
      count({ node }),
      query<FactPage>("/v1/facts?kind=host-ports&limit=1"),
      // Only this route combines the load balancers of all nodes.
      query<L7View>(`/ui/data/l7?limit=${MAX_APPLICATIONS}`),
    ]);
    const served = rows.flatMap((row) => (row.isServed ? row.routes : []));
    // An application that has a hostname is also reachable by its ID or port, which users rarely look for.
    const named = served.filter(({ link }) => link !== undefined);
    const routes = [...new Set((named.length > 0 ? named : served).map(({ text }) => text))].sort();
    const hasAllRoutes = rows.length === total && !coverage.isPending && coverage.gaps.length === 0;
    return { workloads, localWorkloads, withPorts: ports.total, routes, hasAllRoutes };
  } catch (error) {
    if (error instanceof NetError) return undefined;
    throw error;
  }
}

function describeNodes({ cluster, counts }: AgentStatus): Cell {
  if (cluster === undefined) return `${counts.peers + 1} in the nodes file`;
  const { alive, unreachable, left = 0, isSettled, leader } = cluster;
  const missing = unreachable - left;
  const text = [
    missing === 0 ? `${alive} alive` : `${alive} alive, ${missing} unreachable`,
    ...(isSettled ? [] : ["initial sync in progress"]),
    ...(leader === undefined ? [] : ["this node is a master"]),
  ].join("; ");
  return missing === 0 ? text : verdict(text, false);
}

function describeEncryption({ encryption }: AgentStatus): Cell {
  const text = encryption?.summary ?? "off; traffic between nodes is plaintext";
  return encryption?.mode === "required" ? text : { text, tone: "warning" };
}

function describePublished({ vips }: AgentStatus, { routes, hasAllRoutes, withPorts }: Totals): string {
  const parts = [
    ...(routes.length === 0 ? [] : [formatList(routes, MAX_ROUTES)]),
    ...(vips?.services ? [formatCount(vips.services, "virtual IP")] : []),
    ...(withPorts === 0 ? [] : [`ports of ${formatCount(withPorts, "container")}`]),
    ...(hasAllRoutes ? [] : ["the list of hostnames is incomplete"]),
  ];
  return parts.join("; ") || "nothing";
}
