import { type Command, Option } from "commander";
import {
  type ApiOptions,
  queryAgent,
  queryAgentPages,
  toCliError,
  withApi,
  withForce,
} from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { parseDuration, resolveNodeId } from "../../agent/cli/arguments.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { loadNodeNames } from "../../agent/cli/node-names.ts";
import { hasAnyTask, warnOfOtherServices } from "../../agent/cli/other-services.ts";
import { formatAge, show, table } from "../../agent/cli/output.ts";
import { fetchWorkloads, findReplicas, ignoreUnknownWorkload } from "../../agent/cli/workloads.ts";
import type { App, Examples } from "../../agent/feature.ts";
import type { DrainEntry } from "../../agent/http/drains.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { TaskPage } from "../../agent/http/tasks.ts";
import { ambiguousError } from "../../inventory/find.ts";
import { prefer } from "../../inventory/reachable.ts";
import { keyOfTask, POOL_SOURCE } from "../../inventory/task.ts";
import { formatInstance, formatService, shortenId } from "../../inventory/workload.ts";
import { systemClock } from "../../lib/clock.ts";
import { ignoreNetError, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { DrainProgress } from "../api/progress.ts";
import { describeProgress, waitForDrain } from "./wait.ts";

const DEFAULT_TIMEOUT_MS = 600_000;

interface Options extends ApiOptions {
  readonly off?: boolean;
  readonly force?: boolean;
  readonly wait?: boolean;
  readonly timeout?: number;
}

interface DrainRequest {
  readonly target: string;
  readonly id: string;
  readonly drain: boolean;
}

export const EXAMPLES: Examples = {
  "drain node": [
    "dcos-net drain node node-a",
    "dcos-net drain node node-a --wait --timeout 5m",
    "dcos-net drain node node-a --off",
  ],
  "drain task": ["dcos-net drain task shop-web-1", "dcos-net drain task web.shop@node-b --off"],
  "drain ls": ["dcos-net drain ls", "dcos-net drain ls --json"],
};

export function addCommands(program: Command, app: App): void {
  const drain = program
    .command("drain")
    .description("stop sending new load-balanced connections to a node or task")
    .addHelpText(
      "after",
      `
Established connections continue: to virtual IPs for up to l4lb_drain_ms, and through HAProxy
until they close. UDP traffic moves to other backends immediately. A drain survives agent
restarts. To cancel it, repeat the command with --off on the node where you requested the drain.`,
    );
  const command = (name: string, argument: string) =>
    withForce(withApi(drain.command(`${name} <${argument}>`)).option("--off", "cancel the drain"));
  command("node", "node")
    .description("drain all tasks on the node that has this ID or name")
    .addOption(
      new Option("--wait", "wait until no load balancer has a connection to the node's tasks").conflicts("off"),
    )
    .option("--timeout <duration>", "how long to wait (default: 10m)", parseDuration)
    .addHelpText(
      "after",
      `
With --wait, the command counts the layer 4 and layer 7 connections on all nodes. It exits 1 if
connections remain after the timeout, or if a node has not reported its count. The drain stays in
effect in both cases.`,
    )
    .action((node: string, options: Options) => drainNode(app, node, options));
  command("task", "task")
    .description("drain one task or container, specified by a name, ID or address from `dcos-net ps`")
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
  const drains = options.off ? ((await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[]) : [];
  // A drain outlives its node, whose ID starts with its name.
  const former = drains.flatMap(({ target, id }) =>
    target === "node" ? { id, hostname: id.replace(/-[0-9a-f]+$/, "") } : [],
  );
  const isCurrent = nodes.some(({ id, hostname }) => [id, hostname].includes(selector));
  const listed = former.find(({ id, hostname }) => !isCurrent && [id, hostname].includes(selector));
  const id = listed?.id ?? resolveNodeId(selector, nodes);
  const body = { target: "node", id, drain: options.off !== true };
  if (!wait) return setDrain(app, body, options);
  const entry = await requestChange(app, body, options);
  await warnOfLastReplicas(app, options);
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
  const drain = options.off !== true;
  const drains = drain ? [] : ((await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[]);
  // A drain outlives its task, which then has no other name than the one in `drain ls`.
  const listed = drains.find(({ target, id }) => target === "task" && [id, shortenKey(id)].includes(selector));
  const keys = listed === undefined ? await findTaskKeys(app, selector, options) : [listed.id];
  // A Podman container has a further task for each alias. The output describes only the container's first task.
  const [id = "", ...aliases] = prefer(keys, (key) => drains.some((each) => each.id === key));
  for (const alias of aliases) await requestChange(app, { target: "task", id: alias, drain }, options);
  await setDrain(app, { target: "task", id, drain }, options);
}

/** An agent of an older release rejects the field `force`. */
async function requestChange(app: App, body: DrainRequest, options: Options): Promise<DrainEntry> {
  return (await queryAgent(app, options, "/v1/drains", {
    ...body,
    ...(options.force && { force: true }),
  })) as DrainEntry;
}

/** Standard error of a `--json` command is reserved for an error document. */
async function warnOfLastReplicas(app: App, options: Options): Promise<void> {
  if (options.json) return;
  // The drain is already stored, so a failed query must not fail the command.
  const workloads = (await fetchWorkloads(app, options, "/v1/workloads", {}).catch(ignoreNetError)) ?? [];
  const running = workloads.filter(
    ({ state, runtime, ports }) => state === "running" && runtime !== POOL_SOURCE && ports.length > 0,
  );
  const services = [...Map.groupBy(running, formatService)].flatMap(([name, replicas]) =>
    replicas.every(({ drained }) => drained) ? name : [],
  );
  if (services.length > 0)
    app.out.note(
      `warning: every replica of ${formatList(services)} is drained, so load balancers have no backend for it`,
    );
}

async function setDrain(app: App, body: DrainRequest, options: Options): Promise<void> {
  const entry = await requestChange(app, body, options);
  const { target, id, since, owner } = entry;
  const name = `${target} ${shortenKey(id)}`;
  if (body.drain) {
    await warnOfLastReplicas(app, options);
    return show(app.out, options.json === true, entry, () => [`${name} is drained`]);
  }
  const drains = (await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[];
  // Another node may still list the canceled request of a former node, which it had taken over.
  const others = drains.flatMap((each) =>
    each.target === target && each.id === id && each.owner !== owner && each.since !== since ? each.owner : [],
  );
  show(app.out, options.json === true, entry, () => [
    others.length === 0
      ? `${name} is no longer drained`
      : `canceled this node's request; ${name} stays drained until you also cancel the drain on ${formatList(others)}`,
  ]);
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const drains = (await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[];
  const nameNode = await loadNodeNames(app, options);
  show(app.out, options.json === true, drains, (output) => {
    const rows = output.map(({ target, id, since, owner }) => [
      target,
      nameNode(shortenKey(id)),
      formatAge(Date.now() - Date.parse(since)),
      nameNode(owner),
    ]);
    return rows.length === 0 ? ["nothing is drained"] : table(["DRAINED", "ID", "AGE", "REQUESTED ON"], rows);
  });
}

/** Returns the keys of the task that has this ID, or else of all tasks of the workload that has this name. */
async function findTaskKeys(app: App, selector: string, options: Options): Promise<readonly string[]> {
  const tried = `find task ${JSON.stringify(selector.slice(0, 100))}`;
  const tasks = await queryAgentPages(app, options, "/v1/tasks", {}, (page: TaskPage) => page.tasks);
  const keys = tasks.flatMap((task) => {
    const key = keyOfTask(task);
    return [task.id, key, shortenKey(key)].includes(selector) ? key : [];
  });
  if (keys.length === 1) {
    await warnOfOtherServices(app, options, selector, hasAnyTask(keys));
    return keys;
  }
  if (keys.length > 1) {
    const said = `${keys.length} frameworks have a task with this ID`;
    throw new NetError("not-found", { tried, said, remedy: `use one of ${formatList(keys)}` });
  }
  const replicas = await findReplicas(app, options, selector).catch(ignoreUnknownWorkload);
  const [only] = replicas;
  const remedy = options.off ? "use the ID from `dcos-net drain ls`" : "see `dcos-net ps`";
  if (only === undefined) throw new NetError("not-found", { tried, said: "no task has this ID or name", remedy });
  if (replicas.length > 1) throw toCliError(ambiguousError(selector, replicas.map(formatInstance)));
  if (only.tasks.length > 0) return only.tasks;
  throw new NetError("not-found", { tried, said: "the container has no task, so no load balancer sends it traffic" });
}

/** Shortens the container ID in a task's key. */
function shortenKey(key: string): string {
  return key.split("/").map(shortenId).join("/");
}
