import { type ApiOptions, queryAgent, queryAgentPages, toCliError } from "../../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../../agent/cli/arguments.ts";
import { findReplicas, ignoreUnknownWorkload } from "../../../agent/cli/workloads.ts";
import type { App } from "../../../agent/feature.ts";
import type { NodeEntry } from "../../../agent/http/nodes.ts";
import type { TaskPage } from "../../../agent/http/tasks.ts";
import type { FoundWorkload } from "../../../agent/http/workloads.ts";
import { ambiguousError } from "../../../inventory/find.ts";
import { keyOfTask } from "../../../inventory/task.ts";
import { formatInstance, formatService, shortenId } from "../../../inventory/workload.ts";
import { NetError } from "../../../lib/error.ts";
import { formatList } from "../../../lib/log.ts";
import { escapeControls } from "../../../lib/text/controls.ts";
import type { DrainEntry } from "../api/drains.ts";

/** The objects that the argument of a `drain` command names. */
export interface Selection {
  readonly target: DrainEntry["target"];
  /** The node's ID, or the keys of the tasks. */
  readonly ids: readonly string[];
  /** The node's ID, the task's key, or `SERVICE.GROUP` if there are several replicas. */
  readonly name: string;
  /** The subject of the command's messages. */
  readonly title: string;
}

export interface SelectOptions extends ApiOptions {
  readonly off?: boolean;
}

export async function fetchDrains(app: App, options: ApiOptions): Promise<readonly DrainEntry[]> {
  return (await queryAgent(app, options, "/v1/drains")) as readonly DrainEntry[];
}

export async function selectNode(app: App, word: string, options: SelectOptions): Promise<Selection> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const drains = options.off ? await fetchDrains(app, options) : [];
  // A drain outlives its node, whose ID starts with its name.
  const former = drains.flatMap(({ target, id }) =>
    target === "node" ? { id, hostname: id.replace(/-[0-9a-f]+$/, "") } : [],
  );
  const isCurrent = nodes.some(({ id, hostname }) => [id, hostname].includes(word));
  const listed = former.find(({ id, hostname }) => !isCurrent && [id, hostname].includes(word));
  const id = listed?.id ?? resolveNodeId(word, nodes);
  return { target: "node", ids: [id], name: id, title: `node ${id}` };
}

/** Selects the task that has this key, or else all tasks of the replicas that have this name. */
export async function selectTasks(app: App, word: string, options: SelectOptions): Promise<Selection> {
  const tried = `find task ${JSON.stringify(word.slice(0, 100))}`;
  const drains = options.off ? (await fetchDrains(app, options)).filter(({ target }) => target === "task") : [];
  // A drain outlives its task, which then has no other names than those in `drain ls`.
  const listed = drains.find(({ id }) => [id, shortenKey(id)].includes(word));
  if (listed !== undefined) return selectOne([listed.id]);
  const tasks = await queryAgentPages(app, options, "/v1/tasks", {}, (page: TaskPage) => page.tasks);
  const key = tasks.map(keyOfTask).find((each) => [each, shortenKey(each)].includes(word));
  if (key !== undefined) return selectOne([key]);
  // The name of a stopped service must not select a container that once had this name.
  const isStopped = drains.some(({ service }) => service === word);
  const found = await findReplicas(app, options, word).catch((error: unknown) =>
    isStopped && error instanceof NetError && error.code === "invalid" ? [] : ignoreUnknownWorkload(error),
  );
  const replicas = found.filter((each) => each.tasks.length > 0 && (!isStopped || formatService(each) === word));
  const [first] = replicas;
  // A task's ID selects only that task of its workload.
  const own = tasks.find((task) => task.id === word && first?.tasks.includes(keyOfTask(task)));
  if (own !== undefined && replicas.length === 1) return selectOne([keyOfTask(own)]);
  if (first !== undefined && replicas.length > 1 && !startsWithService(word, first))
    throw toCliError(ambiguousError(word, replicas.map(formatInstance)));
  const service = first === undefined ? word : formatService(first);
  const isWhole = word === service || word === first?.service;
  const ended = drains.flatMap((each) => (isWhole && each.service === service && !each.instance ? each.id : []));
  const ids = [...new Set([...replicas.flatMap(({ tasks }) => tasks), ...ended])];
  if (ids.length === 0 && found.length > 0)
    throw new NetError("not-found", {
      tried,
      reason: "the container has no task, so no load balancer sends it traffic",
    });
  const remedy = options.off ? "use the ID from `dcos-net drain ls`" : "see `dcos-net ps`";
  if (ids.length === 0) throw new NetError("not-found", { tried, reason: "no task has this ID or name", remedy });
  const skipped = found.filter(({ tasks }) => tasks.length === 0).map(formatInstance);
  if (skipped.length > 0 && !options.off && !options.json)
    app.out.note(escapeControls(`skipped, because no load balancer sends it traffic: ${formatList(skipped)}`));
  if (replicas.length === 1 && ended.length === 0) return selectOne(ids);
  const names = [...replicas.map(formatInstance), ...ended.map(shortenKey)];
  return { target: "task", ids, name: service, title: `service ${service} (${formatList(names)})` };
}

/** Shortens the container ID in a task's key. */
export function shortenKey(key: string): string {
  return key.split("/").map(shortenId).join("/");
}

/** A Podman container has a further task for each alias. The first task stands for the container. */
function selectOne(ids: readonly string[]): Selection {
  const [name = ""] = ids;
  return { target: "task", ids, name, title: `task ${shortenKey(name)}` };
}

/** Compose gives replicas on different hosts the same container name, which must not stand for all of them. */
function startsWithService(word: string, { service }: FoundWorkload): boolean {
  return word === service || word.startsWith(`${service}.`) || word.startsWith(`${service}@`);
}
