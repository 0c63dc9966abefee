import type { Command } from "commander";
import { type ApiOptions, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { fields, formatAge, formatCount, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { TaskEntry, TaskPage } from "../../agent/http/tasks.ts";
import { discoveryName, type TaskPort, taskKey } from "../../inventory/task.ts";
import { NetError } from "../../lib/error.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";

interface Options extends ApiOptions {
  readonly framework?: string;
  readonly name?: string;
  readonly node?: string;
  readonly all?: boolean;
}

/** Explains why the task list can be empty while containers are running. */
const TASK_SOURCES_HINT = [
  "the task sources are Mesos (mesos_agent, mesos_master), Docker (docker_tasks) and task files (task_dir);",
  "Podman 4 and containerd containers appear only if you define them in a task file",
].join(" ");

export function addTask(program: Command, app: App): void {
  const task = program.command("task").description("inspect the cluster's tasks");
  withApi(task.command("ls"))
    .description("list tasks with their addresses and ports")
    .option("--framework <framework>", "filter by framework ID or name")
    .option("--name <name>", "filter by task name or discovery name")
    .option("--node <node>", "filter by node ID, name or address")
    .option("--all", "also list the tasks that this node cannot reach")
    .action((options: Options) => list(app, options));
  withApi(task.command("show"))
    .description("show a task's ports, virtual IPs and reporting node, or list all tasks if you omit the task")
    .argument("[task]", "task ID or name")
    .action((selector: string | undefined, options: ApiOptions) => showTasks(app, selector, options));
}

async function showTasks(app: App, selector: string | undefined, options: ApiOptions): Promise<void> {
  if (selector === undefined) return list(app, options);
  const tasks = findTasks(
    selector,
    await queryAgentPages(app, options, "/v1/tasks", {}, (page: TaskPage) => page.tasks),
  );
  show(app.out, options.json === true, tasks, (output) => output.flatMap(formatTaskDetails));
}

/** Finds tasks by ID, or else by name. Throws a NetError `not-found` if none match. */
function findTasks(selector: string, tasks: readonly TaskEntry[]): readonly TaskEntry[] {
  const hasId = ({ id, framework }: TaskEntry): boolean =>
    id === selector || taskKey({ frameworkId: framework.id, taskId: id }) === selector;
  const found = tasks.filter(hasId);
  if (found.length > 0) return found;
  const named = tasks.filter((task) => task.name === selector || discoveryName(task) === selector);
  if (named.length > 0) return named;
  const suggestion = findClosestMatch(selector, new Set(tasks.flatMap(({ id, name }) => [id, name])));
  throw new NetError("not-found", {
    tried: `find task ${JSON.stringify(selector.slice(0, 100))}`,
    said: `no task has this ID or name${suggestion === undefined ? "" : `, did you mean ${JSON.stringify(suggestion)}?`}`,
    remedy: "run `dcos-net task ls` to list the tasks",
  });
}

function formatTaskDetails(task: TaskEntry): string[] {
  const { addresses, agent, ports } = task;
  return [
    `${task.name} (${task.id})`,
    ...fields({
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

function formatState({ state, health, reachable }: TaskEntry): string {
  return [state, ...(health === "unknown" ? [] : [health]), ...(reachable === false ? ["unreachable"] : [])].join(", ");
}

async function list(app: App, options: Options): Promise<void> {
  const { framework, name, node, all } = options;
  const filters = { framework, name, node, all: all ? "true" : undefined };
  const tasks = await queryAgentPages(app, options, "/v1/tasks", filters, (page: TaskPage) => page.tasks);
  show(app.out, options.json === true, tasks, formatTasks);
  if (tasks.length === 0 && options.json !== true) app.out.note(TASK_SOURCES_HINT);
}

/** Formats one line per task, then the total. */
function formatTasks(tasks: readonly TaskEntry[]): string[] {
  const rows = tasks.map((task) => {
    const { id, name, framework, agent, addresses, mode, ports } = task;
    return [
      name,
      framework.name,
      id,
      formatState(task),
      agent.addresses[0] ?? agent.id,
      mode === "host" ? "(host mode)" : addresses.map(({ address }) => address).join(" ") || "-",
      ports.map(formatPort).join(" ") || "-",
    ];
  });
  const header = ["NAME", "FRAMEWORK", "ID", "STATE", "NODE", "ADDRESSES", "PORTS"];
  return [...(rows.length === 0 ? [] : table(header, rows)), formatCount(tasks.length, "task")];
}

/** Formats a port as `8080→80/tcp(http)`, with the host port first. */
function formatPort({ host, container, protocol, name }: TaskPort): string {
  const numbers = [host, container].flatMap((port) => port ?? []).join("→");
  return `${numbers}/${protocol}${name === undefined ? "" : `(${name})`}`;
}
