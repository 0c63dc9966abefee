import { queryAgent } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import type { FactPage } from "../../agent/http/facts.ts";
import type { WorkloadPage } from "../../agent/http/workloads.ts";
import { POOL_SOURCE } from "../../inventory/task.ts";
import { systemClock } from "../../lib/clock.ts";
import { ignoreNetError } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { L7Row, L7View } from "../../web/api/shape-l7.ts";

const POLL_MS = 200;
const MAX_APPLICATIONS = 200;

/** The totals that the status file lacks. */
export interface Totals {
  readonly workloads: number;
  readonly localWorkloads: number;
  /** The number of container addresses with published ports. */
  readonly withPorts: number;
  /** The hostnames of the layer 7 load balancers, or their ports if they have no hostname. */
  readonly routes: readonly string[];
  /** The applications that clients cannot reach, each with its state. */
  readonly failingRoutes: readonly string[];
  readonly hasAllRoutes: boolean;
}

/** Returns undefined if the agent's API fails. `timeoutMs` limits each query. */
export async function fetchTotals(app: App, node: string, timeoutMs: number): Promise<Totals | undefined> {
  const query = <T>(path: string) => queryAgent(app, {}, path, undefined, timeoutMs) as Promise<T>;
  const count = async (filter: Record<string, string>): Promise<number> =>
    (await query<WorkloadPage>(`/v1/workloads?${new URLSearchParams({ limit: "1", ...filter })}`)).total;
  // Each load balancer registers itself as a workload.
  const countOthers = async (filter: Record<string, string>): Promise<number> =>
    (await count(filter)) - (await count({ ...filter, runtime: POOL_SOURCE }));
  // Only the web UI's route combines the load balancers of all nodes.
  const fetchView = () => query<L7View>(`/ui/data/l7?limit=${MAX_APPLICATIONS}`);
  return Promise.all([
    countOthers({}),
    countOthers({ node }),
    query<FactPage>("/v1/facts?kind=host-ports&limit=1"),
    waitForAllNodes(fetchView, timeoutMs).catch(ignoreNetError),
  ]).then(
    ([workloads, localWorkloads, { total }, view]) => ({
      workloads,
      localWorkloads,
      withPorts: total,
      ...(view === undefined ? { routes: [], failingRoutes: [], hasAllRoutes: false } : listRoutes(view)),
    }),
    ignoreNetError,
  );
}

/** The agent answers with a partial view while its peers are still responding. */
async function waitForAllNodes(fetchView: () => Promise<L7View>, timeoutMs: number): Promise<L7View | undefined> {
  let view: L7View | undefined;
  const isComplete = async (): Promise<boolean> => {
    view = await fetchView();
    return !view.coverage.isPending;
  };
  await pollUntil(systemClock, timeoutMs, isComplete, { fixedMs: POLL_MS });
  return view;
}

export function listRoutes({
  rows,
  total,
  coverage,
}: L7View): Pick<Totals, "routes" | "failingRoutes" | "hasAllRoutes"> {
  const failing = rows.filter(({ condition, certificate }) => [condition, certificate?.condition].includes("failing"));
  const served = rows.flatMap((row) => (row.isServed && !failing.includes(row) ? row.routes : []));
  const named = served.filter(({ link }) => link !== undefined);
  return {
    routes: [...new Set((named.length > 0 ? named : served).map(({ text }) => text))].sort(),
    failingRoutes: failing.map(describeFailure),
    hasAllRoutes: rows.length === total && !coverage.isPending && coverage.gaps.length === 0,
  };
}

function describeFailure(row: L7Row): string {
  const { text = row.name } = row.routes.find(({ link }) => link !== undefined) ?? row.routes[0] ?? {};
  return `${text} (${row.condition === "failing" ? row.state : `certificate: ${row.certificate?.state}`})`;
}
