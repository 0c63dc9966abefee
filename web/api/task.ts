import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { TYPE } from "../../dns/codes.ts";
import { generateRecords } from "../../dns/naming.ts";
import { withoutSecrets } from "../../inventory/l7-labels.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { listApplications } from "./l7.ts";
import { buildLink } from "./link.ts";
import { toProblems } from "./problems.ts";
import type { ServiceLink, TaskView } from "./shape.ts";
import { getTaskIndex } from "./task-index.ts";
import { assessIndexedTask, toTaskRow } from "./tasks.ts";
import { Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { linkVip } from "./vips.ts";

const CHANGES_SHOWN = 20;

/** Returns the details of the task selected by `key`, or its last known state if it has ended. */
export function taskView(state: ApiState, query: URLSearchParams): TaskView {
  const { key = "" } = readQuery(query, ["key"]);
  const history = HISTORY_STATE.get(state);
  const link = buildLink("tasks", key);
  const { entries: changes } = history.view(undefined, CHANGES_SHOWN, (entry) => entry.link === link);
  const task = getTaskIndex(state).sorted.find(({ fact }) => fact.key === key);
  if (task === undefined) {
    const ended = history.endedTasks().find((each) => each.key === key);
    return { ...(ended && { ended }), changes };
  }
  const verdicts = new Verdicts(state);
  const { body } = task.fact;
  const labels = { ...body.identity?.labels, ...(body.l7 && withoutSecrets(body.l7).values) };
  return {
    task: {
      ...toTaskRow(task, state.facts(), verdicts),
      id: body.id,
      mode: body.mode,
      labels: Object.entries(labels).map(([name, value]) => `${name}=${value}`),
      names: listNames(task.fact, state),
      services: listServices(task.fact, state, verdicts),
      findings: toProblems(assessIndexedTask(task, verdicts).findings, state),
    },
    changes,
  };
}

/** Lists the virtual IPs and layer 7 applications that have the task as a backend. */
function listServices({ key }: RegisteredTask, state: ApiState, verdicts: Verdicts): ServiceLink[] {
  const vips = listLocalVips(state, verdicts)
    .filter(({ rows }) => rows.some(({ members }) => members.some(({ fact }) => fact.key === key)))
    .map((vip) => ({ text: vip.label, link: linkVip(vip), condition: vip.condition }));
  const applications = listApplications(state, verdicts)
    .filter(({ servers }) => servers.some(({ fact }) => fact?.key === key))
    .map(({ row: { pool, backend, routes, condition } }) => {
      const text = routes.find(({ link }) => link !== undefined)?.text ?? backend;
      return { text, link: buildLink("l7", pool, backend), condition };
    });
  return [...vips, ...applications];
}

/** Lists the names under which this node's DNS server publishes the task's addresses. */
function listNames({ body: task }: RegisteredTask, state: ApiState): string[] {
  const names = generateRecords({ kind: "task", task }).flatMap(({ name, data }) => ("address" in data ? name : []));
  return [...new Set(names)].filter((name) =>
    [TYPE.A, TYPE.AAAA].some((type) => DNS_STATE.read(state)?.answers(name, type).length),
  );
}
