import type { Command } from "commander";
import { type ApiOptions, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { loadNodeNames, type NodeNamer } from "../../agent/cli/node-names.ts";
import { fields, formatAge, formatCount, type Line, print, show, table } from "../../agent/cli/output.ts";
import { fetchMatches, findReplicas, formatPort, formatState, formatWorkload } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import type { TaskEntry, TaskPage } from "../../agent/http/tasks.ts";
import { prefer } from "../../inventory/reachable.ts";
import { keyOfTask } from "../../inventory/task.ts";
import { formatService, shortenId } from "../../inventory/workload.ts";
import { NetError } from "../../lib/error.ts";
import { quoteWord } from "../../lib/text/shell.ts";

interface Options extends ApiOptions {
  readonly framework?: string;
  readonly name?: string;
  readonly node?: string;
  readonly all?: boolean;
}

/** Explains why the task list can be empty while containers are running. */
const EMPTY_LIST_HINT = "tasks come from Mesos, task files and container labels; `dcos-net ps` lists every container";

export function addTask(program: Command, app: App): void {
  const task = program.command("task").description("inspect the cluster's tasks");
  withApi(task.command("ls"))
    .description("list tasks with their addresses and ports")
    .option("--framework <framework>", "filter by framework ID, framework name or group")
    .option("--name <name>", "filter by task name, discovery name, service or SERVICE.GROUP")
    .option("--node <node>", "filter by node ID, name or address")
    .option("--all", "also list the tasks that this node cannot reach")
    .action((options: Options) => list(app, options));
  withApi(task.command("show"))
    .description("show a task's ports, virtual IPs and reporting node, or list all tasks if you omit the task")
    .argument("[task]", "task ID or name, or any name from `dcos-net ps`")
    .action((selector: string | undefined, options: ApiOptions) => showTasks(app, selector, options));
}

async function showTasks(app: App, selector: string | undefined, options: ApiOptions): Promise<void> {
  if (selector === undefined) return list(app, options);
  const json = options.json === true;
  const replicas = await findReplicas(app, options, selector);
  const keys = new Set(replicas.flatMap(({ tasks }) => tasks));
  const tasks = (await fetchTasks(app, options, { all: "true" })).filter((task) => keys.has(keyOfTask(task)));
  // A task's ID selects only that task of its workload.
  const named = prefer(tasks, ({ id }) => id === selector);
  if (named.length > 0) return show(app.out, json, named, () => named.flatMap(formatTaskDetails));
  const [reason, remedy] = ["the container has no task", "run `dcos-net inspect` with this name"];
  // The JSON format describes only tasks.
  if (json) throw new NetError("not-found", { tried: describeSearch(selector), reason, remedy });
  print(
    app.out,
    replicas.flatMap((replica) => formatWorkload(replica)),
  );
  app.out.note(`${reason}; for its DNS names and policies, ${remedy}`);
}

function fetchTasks(app: App, options: ApiOptions, filters: Record<string, string | undefined>): Promise<TaskEntry[]> {
  return queryAgentPages(app, options, "/v1/tasks", filters, (page: TaskPage) => page.tasks);
}

function describeSearch(selector: string): string {
  return `find task ${JSON.stringify(selector.slice(0, 100))}`;
}

function formatTaskDetails(task: TaskEntry): Line[] {
  const { addresses, agent, ports } = task;
  return [
    `${task.name} (${shortenId(task.id)})`,
    ...fields({
      service: formatService(task),
      framework: task.framework.name,
      state: formatState(task),
      node: [agent.id, ...agent.addresses].join(" "),
      addresses: addresses.map(({ address, network }) => (network ? `${address} on ${network}` : address)).join(", "),
      network: task.mode,
      runtime: task.runtime,
      ports: ports.map((port) => [formatPort(port), ...port.vips].join(" ")).join(", "),
      ...formatIdentity(task),
      owner: `${task.owner}, ${formatAge(Date.now() - Date.parse(task.observedAt))} ago`,
    }),
  ];
}

/** Returns the fields by which policies can select the task. */
function formatIdentity({ identity: { labels, groups, omitted } = {} }: TaskEntry): Record<string, string> {
  const pairs = Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`);
  const all = omitted === undefined ? pairs : [...pairs, `(${omitted} more exceed the limit)`];
  return { ...(all.length > 0 && { labels: all.join(" ") }), ...(groups && { groups: groups.join(" ") }) };
}

async function list(app: App, options: Options): Promise<void> {
  const { framework, name, node, all } = options;
  const filters = { framework, name, node, all: all ? "true" : undefined };
  const tasks = await fetchTasks(app, options, filters);
  const nameNode = await loadNodeNames(app, options);
  show(app.out, options.json === true, tasks, () => formatTasks(tasks, nameNode));
  if (tasks.length > 0 || options.json === true) return;
  // Programs rely on the filter's exact result, so it does not accept the other names of a workload.
  if (name && (await fetchMatches(app, options, name)).length > 0)
    app.out.note(`no task matches, but a workload has this name; run \`dcos-net ps ${quoteWord(name)}\``);
  else app.out.note(EMPTY_LIST_HINT);
}

/** Formats one line per task, then the total. */
function formatTasks(tasks: readonly TaskEntry[], nameNode: NodeNamer): Line[] {
  const rows = tasks.map((task) => {
    const { id, name, framework, agent, addresses, mode, ports } = task;
    return [
      name,
      framework.name,
      shortenId(id),
      formatState(task),
      nameNode(agent.addresses[0] ?? agent.id),
      mode === "host" ? "(host mode)" : addresses.map(({ address }) => address).join(" ") || "-",
      ports.map(formatPort).join(" ") || "-",
      formatService(task),
    ];
  });
  const header = ["NAME", "FRAMEWORK", "ID", "STATE", "NODE", "ADDRESSES", "PORTS", "SERVICE"];
  return [
    ...(rows.length === 0 ? [] : table(header, rows, { optional: ["ID", "FRAMEWORK"] })),
    formatCount(tasks.length, "task"),
  ];
}
