import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../../agent/cli/api-option.ts";
import { EXIT } from "../../../agent/cli/app.ts";
import { parseDuration } from "../../../agent/cli/arguments.ts";
import { UsageError } from "../../../agent/cli/checked.ts";
import { loadNodeNames } from "../../../agent/cli/node-names.ts";
import { formatAge, show, table } from "../../../agent/cli/output.ts";
import type { App, Examples } from "../../../agent/feature.ts";
import { systemClock } from "../../../lib/clock.ts";
import { formatList } from "../../../lib/log.ts";
import { escapeControls } from "../../../lib/text/controls.ts";
import type { ChangedDrains } from "../api/drains.ts";
import type { DrainProgress } from "../api/progress.ts";
import { fetchDrains, type Selection, type SelectOptions, selectNode, selectTasks, shortenKey } from "./select.ts";
import { describeProgress, waitForDrain } from "./wait.ts";

const DEFAULT_TIMEOUT_MS = 600_000;

interface Options extends SelectOptions {
  readonly force?: boolean;
  readonly wait?: boolean;
  readonly timeout?: number;
}

export const EXAMPLES: Examples = {
  "drain node": [
    "dcos-net drain node node-a",
    "dcos-net drain node node-a --wait --timeout 5m",
    "dcos-net drain node node-a --off",
  ],
  "drain task": [
    "dcos-net drain task shop-web-1 --wait",
    "dcos-net drain task web.shop --force",
    "dcos-net drain task web.shop@node-b --off",
  ],
  "drain ls": ["dcos-net drain ls", "dcos-net drain ls --json"],
};

export function addCommands(program: Command, app: App): void {
  const drain = program
    .command("drain")
    .description("stop sending new load-balanced connections to a node or task")
    .addHelpText(
      "after",
      `
A drain that would leave a virtual IP or a route without backends is refused, unless you pass --force.
Established connections continue: to virtual IPs for up to l4lb_drain_ms, and through HAProxy
until they close. UDP traffic moves to other backends immediately. A drain survives agent
restarts. To cancel it, repeat the command with --off on the node where you requested the drain.`,
    );
  const addTarget = (target: Selection["target"], description: string, select: typeof selectNode) =>
    withApi(drain.command(`${target} <${target}>`))
      .option("--off", "cancel the drain")
      .option("--force", "drain even a service's last backend, or without a majority or engine")
      .description(description)
      .addOption(new Option("--wait", "wait until no load balancer has a connection to the tasks").conflicts("off"))
      .option("--timeout <duration>", "how long to wait (default: 10m)", parseDuration)
      .addHelpText(
        "after",
        `
With --wait, the command counts the layer 4 and layer 7 connections on all nodes. It exits 1 if
connections remain after the timeout, or if a node has not reported its count. The drain stays in
effect in both cases.`,
      )
      .action(async (word: string, options: Options) => {
        if (options.timeout !== undefined && !options.wait)
          throw new UsageError("invalid", { tried: `drain the ${target}`, reason: "--timeout requires --wait" });
        await (options.off ? cancel : start)(app, await select(app, word, options), options);
      });
  addTarget("node", "drain all tasks on the node that has this ID or name", selectNode);
  addTarget(
    "task",
    "drain all current replicas of a service, or one instance, ID or address from `dcos-net ps`",
    selectTasks,
  );
  withApi(drain.command("ls"))
    .description("list active drains with their age and requesting node")
    .action((options: ApiOptions) => list(app, options));
}

async function start(app: App, selection: Selection, options: Options): Promise<void> {
  const { wait = false, json = false, timeout } = options;
  const title = escapeControls(selection.title);
  const changed = await requestChange(app, selection, options);
  if (!wait) return show(app.out, json, changed, () => [`${title} is drained`]);
  const path = `/v1/drains/connections?${new URLSearchParams({ [selection.target]: selection.name })}`;
  const progress = await waitForDrain({
    request: async () => (await queryAgent(app, options, path)) as DrainProgress,
    note: (text) => (json ? undefined : app.out.note(text)),
    clock: systemClock,
    timeoutMs: timeout ?? DEFAULT_TIMEOUT_MS,
  });
  show(app.out, json, { ...changed, ...progress }, () => [
    progress.isComplete
      ? `${title} is drained, and no connections remain`
      : `${title} may still serve connections after the timeout: ${describeProgress(progress)}`,
  ]);
  if (!progress.isComplete) app.exitCode = EXIT.bad;
}

async function cancel(app: App, selection: Selection, options: Options): Promise<void> {
  const { target, ids, title } = selection;
  const changed = await requestChange(app, selection, options);
  const canceled = Map.groupBy(ids.length === 1 ? [changed] : changed.drains, ({ id }) => id);
  // Another node may still list the canceled request of a former node, which it had taken over.
  const remaining = (await fetchDrains(app, options)).filter(
    (each) =>
      each.target === target &&
      ids.includes(each.id) &&
      !canceled.get(each.id)?.some(({ owner, since }) => owner === each.owner || since === each.since),
  );
  const names = formatList([
    ...new Set(remaining.map(({ id, instance }) => instance ?? `${target} ${shortenKey(id)}`)),
  ]);
  const owners = formatList([...new Set(remaining.map(({ owner }) => owner))]);
  show(app.out, options.json === true, { ...changed, remaining }, () => [
    escapeControls(
      remaining.length === 0
        ? `${title} is no longer drained`
        : `canceled this node's request; ${names} stays drained until you also cancel the drain on ${owners}`,
    ),
  ]);
  // For such a replica alone, the command would have failed.
  if (remaining.some(({ id }) => !canceled.has(id))) app.exitCode = EXIT.bad;
}

/** One request covers all tasks, so that a failure cannot leave some of them changed. */
async function requestChange(app: App, { target, ids }: Selection, options: Options): Promise<ChangedDrains> {
  const body = {
    target,
    ...(ids.length === 1 ? { id: ids[0] } : { ids }),
    drain: !options.off,
    ...(options.force && { force: true }),
  };
  return (await queryAgent(app, options, "/v1/drains", body)) as ChangedDrains;
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const drains = await fetchDrains(app, options);
  const nameNode = await loadNodeNames(app, options);
  show(app.out, options.json === true, drains, (output) => {
    const rows = output.map(({ target, id, since, owner, service = "-", instance = "-" }) => [
      target,
      nameNode(shortenKey(id)),
      formatAge(Date.now() - Date.parse(since)),
      nameNode(owner),
      escapeControls(service),
      escapeControls(instance),
    ]);
    const header = ["DRAINED", "ID", "AGE", "REQUESTED ON", "SERVICE", "INSTANCE"];
    return rows.length === 0 ? ["nothing is drained"] : table(header, rows);
  });
}
