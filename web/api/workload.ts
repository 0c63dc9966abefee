import { showLabels } from "../../agent/http/private-labels.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { Caller } from "../../agent/http/route.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { TYPE } from "../../dns/codes.ts";
import { listWorkloadNames } from "../../dns/workload-names.ts";
import { formatService, type Workload } from "../../inventory/workload.ts";
import { listSelectingPolicies } from "../../policy/api/selecting.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { listApplications } from "./applications.ts";
import { toDenialList } from "./denials.ts";
import { buildLink, linkPolicy } from "./link.ts";
import { listPolicies } from "./policies.ts";
import { toProblems } from "./problems.ts";
import { indexFrontends } from "./services.ts";
import type { WorkloadView } from "./shape.ts";
import { Verdicts } from "./verdicts.ts";
import { summarizeWorkload } from "./workload-index.ts";
import { assessIndexedWorkload, toWorkloadRow } from "./workloads.ts";

const CHANGES_SHOWN = 20;

/** Returns the details of the workload whose ID or task key is `key`, or its last known state if it has ended. */
export async function workloadView(state: ApiState, query: URLSearchParams, caller: Caller): Promise<WorkloadView> {
  const { key = "" } = readQuery(query, ["key"]);
  const history = HISTORY_STATE.get(state);
  const snapshot = state.facts();
  const task = snapshot.inventory.registrations.get(key);
  const workload = task === undefined ? snapshot.inventory.get(key) : snapshot.inventory.ofTask(task);
  const keys = workload === undefined ? [key] : [workload.id, ...workload.tasks.map((each) => each.key)];
  const links = new Set<string | undefined>(keys.map((each) => buildLink("tasks", each)));
  const { entries: changes } = history.view(undefined, CHANGES_SHOWN, ({ link }) => links.has(link));
  if (workload === undefined) {
    const ended = history.endedWorkloads().find((each) => each.key === key);
    return { ...(ended && { ended }), changes };
  }
  const verdicts = new Verdicts(state);
  const { runtimeId, tasks } = workload;
  const labels = showLabels({ ...workload.labels, ...tasks[0]?.body.l7?.values }, caller);
  const [{ applications }, denials] = await Promise.all([
    listApplications(state, verdicts),
    listPolicies(state).length === 0 ? undefined : toDenialList(state, { task: formatService(workload) }),
  ]);
  const frontends = indexFrontends(new Set(keys), applications, state, verdicts);
  return {
    task: {
      ...toWorkloadRow(workload, snapshot, verdicts),
      id: runtimeId,
      mode: tasks[0]?.body.mode ?? "container",
      labels: Object.entries(labels).map(([name, value]) => `${name}=${value}`),
      names: listTaskNames(workload, state),
      shortNames: listWorkloadNames({ ...workload, tasks: [] }),
      services: [...new Set([...frontends.values()].flat())],
      policies: listSelectingPolicies(state, workload).map(({ name, mode, directions }) => ({
        ...linkPolicy(name),
        effect: `${mode === "audit" ? "audits" : "restricts"} ${directions.join(" and ")}`,
      })),
      ...(denials && { denials }),
      findings: toProblems(assessIndexedWorkload(summarizeWorkload(workload), verdicts).findings, state),
    },
    changes,
  };
}

/** Lists the task names that this node's DNS server currently answers. */
function listTaskNames(workload: Workload, state: ApiState): string[] {
  return listWorkloadNames({ ...workload, container: undefined }).filter((name) =>
    [TYPE.A, TYPE.AAAA].some((type) => DNS_STATE.read(state)?.answers(name, type).length),
  );
}
