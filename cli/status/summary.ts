import { type Cell, fields, formatCount, type Line, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { formatList } from "../../lib/log.ts";
import { isAgentInactive, type StatusReport } from "./format.ts";
import { fetchTotals, type Totals } from "./totals.ts";

/** The verdict comes from the status file, so a slow API only makes the totals unknown. */
const QUERY_TIMEOUT_MS = 5000;
const MAX_ROUTES = 3;
const UNKNOWN = "unknown, because the agent's API did not answer";

/** Summarizes the cluster. An agent that is not working has no current state to summarize. */
export async function summarizeNode(
  app: App,
  { agent, findings }: StatusReport,
  usesApi: boolean,
  timeoutMs = QUERY_TIMEOUT_MS,
): Promise<Line[]> {
  if (agent === undefined || isAgentInactive(findings)) return [];
  // A static cluster has no inventory.
  const hasTotals = usesApi && agent.cluster !== undefined;
  const totals = hasTotals ? await fetchTotals(app, agent.node, timeoutMs) : undefined;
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

function describePublished({ vips }: AgentStatus, { routes, failingRoutes, hasAllRoutes, withPorts }: Totals): Cell {
  const parts = [
    ...(routes.length === 0 ? [] : [formatList(routes, MAX_ROUTES)]),
    ...(vips?.services ? [formatCount(vips.services, "virtual IP")] : []),
    ...(withPorts === 0 ? [] : [`ports of ${formatCount(withPorts, "container")}`]),
    ...(failingRoutes.length === 0 ? [] : [`unavailable: ${formatList(failingRoutes, MAX_ROUTES)}`]),
    ...(hasAllRoutes ? [] : ["the list of hostnames is incomplete"]),
  ];
  return { text: parts.join("; ") || "nothing", tone: failingRoutes.length === 0 ? undefined : "warning" };
}
