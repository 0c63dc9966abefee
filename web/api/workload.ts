import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { TYPE } from "../../dns/codes.ts";
import { listWorkloadNames } from "../../dns/workload-names.ts";
import { withoutSecrets } from "../../inventory/l7-labels.ts";
import { formatService, type Workload } from "../../inventory/workload.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { listApplications } from "./l7.ts";
import { buildLink } from "./link.ts";
import { toProblems } from "./problems.ts";
import type { ServiceLink, WorkloadView } from "./shape.ts";
import { Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { linkVip } from "./vips.ts";
import { summarizeWorkload } from "./workload-index.ts";
import { assessIndexedWorkload, toWorkloadRow } from "./workloads.ts";

const CHANGES_SHOWN = 20;

/** Returns the details of the workload whose ID or task key is `key`, or its last known state if it has ended. */
export function workloadView(state: ApiState, query: URLSearchParams): WorkloadView {
  const { key = "" } = readQuery(query, ["key"]);
  const history = HISTORY_STATE.get(state);
  const snapshot = state.facts();
  const task = snapshot.tasks.get(key);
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
  const l7 = tasks[0]?.body.l7;
  const labels = { ...workload.labels, ...(l7 && withoutSecrets(l7).values) };
  return {
    task: {
      ...toWorkloadRow(workload, snapshot, verdicts),
      id: runtimeId,
      qualifiedName: formatService(workload),
      mode: tasks[0]?.body.mode ?? "container",
      labels: Object.entries(labels).map(([name, value]) => `${name}=${value}`),
      names: listTaskNames(workload, state),
      shortNames: listWorkloadNames({ ...workload, tasks: [] }),
      services: listServices(new Set(keys), state, verdicts),
      findings: toProblems(assessIndexedWorkload(summarizeWorkload(workload), verdicts).findings, state),
    },
    changes,
  };
}

/** Lists the virtual IPs and layer 7 applications that have one of the tasks as a backend. */
function listServices(taskKeys: ReadonlySet<string>, state: ApiState, verdicts: Verdicts): ServiceLink[] {
  const vips = listLocalVips(state, verdicts)
    .filter(({ rows }) => rows.some(({ members }) => members.some(({ fact }) => taskKeys.has(fact.key))))
    .map((vip) => ({ text: vip.label, link: linkVip(vip), condition: vip.condition }));
  const applications = listApplications(state, verdicts)
    .filter(({ servers }) => servers.some(({ fact }) => fact !== undefined && taskKeys.has(fact.key)))
    .map(({ row: { pool, backend, routes, condition } }) => {
      const text = routes.find(({ link }) => link !== undefined)?.text ?? backend;
      return { text, link: buildLink("l7", pool, backend), condition };
    });
  return [...vips, ...applications];
}

/** Lists the task names that this node's DNS server currently answers. */
function listTaskNames(workload: Workload, state: ApiState): string[] {
  return listWorkloadNames({ ...workload, container: undefined }).filter((name) =>
    [TYPE.A, TYPE.AAAA].some((type) => DNS_STATE.read(state)?.answers(name, type).length),
  );
}
