import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { parseDuration, resolveNodeId } from "../../agent/cli/arguments.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { formatAge, show, table } from "../../agent/cli/output.ts";
import type { App, Examples } from "../../agent/feature.ts";
import type { DrainEntry } from "../../agent/http/drains.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { TaskEntry, TaskPage } from "../../agent/http/tasks.ts";
import { type TaskRef, taskKey } from "../../inventory/task.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { DrainProgress } from "../api/progress.ts";
import { describeProgress, waitForDrain } from "./wait.ts";

const DEFAULT_TIMEOUT_MS = 600_000;

interface Options extends ApiOptions {
  readonly off?: boolean;
  readonly wait?: boolean;
  readonly timeout?: number;
}

export const EXAMPLES: Examples = {
  "drain node": [
    "dcos-net drain node node-a",
    "dcos-net drain node node-a --wait --timeout 5m",
    "dcos-net drain node node-a --off",
  ],
  "drain task": ["dcos-net drain task web.4f1c", "dcos-net drain task web.4f1c --off"],
  "drain ls": ["dcos-net drain ls", "dcos-net drain ls --json"],
};

export function addCommands(program: Command, app: App): void {
  const drain = program
    .command("drain")
    .description("stop sending new load-balanced connections to a node or task")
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
    .addOption(
      new Option("--wait", "wait until no load balancer has a connection to the node's tasks").conflicts("off"),
    )
    .option("--timeout <time>", "how long to wait (default: 10m)", parseDuration)
    .addHelpText(
      "after",
      `
With --wait, the command counts the layer 4 and layer 7 connections on all nodes. It exits 1 if
connections remain after the timeout, or if a node has not reported its count. The drain stays in
effect in both cases.`,
    )
    .action((node: string, options: Options) => drainNode(app, node, options));
  command("task", "task")
    .description("drain the task that has this ID")
    .action((task: string, options: Options) => drainTask(app, task, options));
  withApi(drain.command("ls"))
    .description("list active drains with their age and requesting node")
    .action((options: ApiOptions) => list(app, options));
}

async function drainNode(app: App, selector: string, options: Options): Promise<void> {
  const { wait = false, json = false, timeout } = options;
  if (timeout !== undefined && !wait)
    throw new UsageError("invalid", { tried: "drain the node", said: "--timeout requires --wait" });
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const id = resolveNodeId(selector, nodes);
  const body = { target: "node", id, drain: options.off !== true };
  if (!wait) return setDrain(app, body, options);
  const entry = (await queryAgent(app, options, "/v1/drains", body)) as DrainEntry;
  const path = `/v1/drains/connections?${new URLSearchParams({ node: id })}`;
  const progress = await waitForDrain({
    request: async () => (await queryAgent(app, options, path)) as DrainProgress,
    note: (text) => (json ? undefined : app.out.note(text)),
    clock: systemClock,
    timeoutMs: timeout ?? DEFAULT_TIMEOUT_MS,
  });
  show(app.out, json, { ...entry, ...progress }, () => [
    progress.isComplete
      ? `node ${id} is drained, and no connections remain`
      : `node ${id} may still serve connections after the timeout: ${describeProgress(progress)}`,
  ]);
  if (!progress.isComplete) app.exitCode = EXIT.bad;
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
  const { target, id, owner } = entry;
  if (body.drain) return show(app.out, options.json === true, entry, () => [`${target} ${id} is drained`]);
  const drains = (await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[];
  const others = drains.flatMap((each) =>
    each.target === target && each.id === id && each.owner !== owner ? each.owner : [],
  );
  show(app.out, options.json === true, entry, () => [
    others.length === 0
      ? `${target} ${id} is no longer drained`
      : `canceled this node's request; ${target} ${id} stays drained until you also cancel the drain on ${formatList(others)}`,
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
