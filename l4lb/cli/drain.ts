import type { Command } from "commander";
import { type ApiOptions, queryAgent, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../agent/cli/arguments.ts";
import { formatAge, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { DrainEntry } from "../../agent/http/drains.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { TaskEntry, TaskPage } from "../../agent/http/tasks.ts";
import { type TaskRef, taskKey } from "../../facts/task.ts";
import { NetError } from "../../lib/error.ts";

interface Options extends ApiOptions {
  readonly off?: boolean;
}

export function addDrain(program: Command, app: App): void {
  const drain = program
    .command("drain")
    .description("stop sending new virtual IP connections to a node or task")
    .addHelpText(
      "after",
      `
Established connections continue for up to l4lb_drain_ms. UDP traffic moves to other backends
immediately. A drain survives agent restarts. To cancel it, repeat the command with --off on the
node where you requested the drain.`,
    );
  const command = (name: string, argument: string) =>
    withApi(drain.command(`${name} <${argument}>`)).option("--off", "cancel the drain");
  command("node", "node")
    .description("drain all tasks on the node that has this ID or name")
    .action((node: string, options: Options) => drainNode(app, node, options));
  command("task", "task")
    .description("drain the task that has this ID")
    .action((task: string, options: Options) => drainTask(app, task, options));
  withApi(drain.command("ls"))
    .description("list active drains with their age and requesting node")
    .action((options: ApiOptions) => list(app, options));
}

async function drainNode(app: App, selector: string, options: Options): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  await setDrain(app, { target: "node", id: resolveNodeId(selector, nodes), drain: options.off !== true }, options);
}

async function drainTask(app: App, selector: string, options: Options): Promise<void> {
  const tasks = await queryAgentPages(app, options, "/v1/tasks", {}, (page: TaskPage) => page.tasks);
  await setDrain(app, { target: "task", id: taskKey(findTask(selector, tasks)), drain: options.off !== true }, options);
}

async function setDrain(
  app: App,
  body: { readonly target: string; readonly id: string; readonly drain: boolean },
  options: Options,
): Promise<void> {
  const entry = (await queryAgent(app, options, "/v1/drains", body)) as DrainEntry;
  show(app.out, options.json === true, entry, ({ target, id }) => [
    body.drain ? `${target} ${id} is drained` : `${target} ${id} is no longer drained`,
  ]);
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const drains = (await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[];
  show(app.out, options.json === true, drains, (output) => {
    const rows = output.map(({ target, id, since, owner }) => [
      target,
      id,
      formatAge(Date.now() - Date.parse(since)),
      owner,
    ]);
    return rows.length === 0 ? ["nothing is drained"] : table(["DRAINED", "ID", "AGE", "REQUESTED ON"], rows);
  });
}

/** Finds a task by ID. Throws a NetError `not-found` if the ID is unknown or exists in several frameworks. */
function findTask(selector: string, tasks: readonly TaskEntry[]): TaskRef {
  const found = tasks.filter(
    ({ id, framework }) => id === selector || taskKey({ frameworkId: framework.id, taskId: id }) === selector,
  );
  const [only] = found;
  if (only !== undefined && found.length === 1) return { frameworkId: only.framework.id, taskId: only.id };
  throw new NetError("not-found", {
    tried: `find task ${JSON.stringify(selector.slice(0, 100))}`,
    said: only === undefined ? "no task has this ID" : `${found.length} frameworks have a task with this ID`,
    remedy: "list the IDs with `dcos-net task ls --json`; use <framework id>/<task id> if an ID is ambiguous",
  });
}
