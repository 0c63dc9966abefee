import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureContext } from "../../../agent/feature.ts";
import { readQuery } from "../../../agent/http/query.ts";
import { coalesceRequests, get, ok, post, watchJson } from "../../../agent/http/route-builders.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { L7_STATE } from "../../../l7lb/agent/state.ts";
import { NetError } from "../../../lib/error.ts";
import { changeDrain, listDrainEntries } from "../api/drains.ts";
import {
  COUNT_CONNECTIONS,
  COUNT_TASK_CONNECTIONS,
  type ConnectionCounts,
  DRAIN_STATE,
  gatherDrainProgress,
} from "../api/progress.ts";
import { COUNTING, countVipConnections, type Drained, listDrainedTasks, uncountableError } from "../count.ts";

/** Counts the connections that drained nodes and tasks still serve. It also runs on nodes without a load balancer. */
export const drainFeature: Feature = {
  name: "drain",
  needs: [clusterFeature],
  async start(context) {
    const { source } = context.get(clusterFeature);
    const count = (drained: Drained) => countLocalConnections(context, drained);
    context.own(source.rpc.handle(COUNT_CONNECTIONS, count));
    context.own(source.rpc.handle(COUNT_TASK_CONNECTIONS, count));
    return { state: DRAIN_STATE.provide(() => (drained) => gatherDrainProgress(source, drained, context.isStatic)) };
  },
  routes: (state) => [
    watchJson("/v1/drains", () => listDrainEntries(state)),
    post("/v1/drains", (body) => changeDrain(state, body)),
    get(
      "/v1/drains/connections",
      coalesceRequests(async (query) => ok(await DRAIN_STATE.get(state)(readDrained(state, query)))),
    ),
  ],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

function readDrained(state: ApiState, query: URLSearchParams): Drained {
  const { node, task } = readQuery(query, ["node", "task"]);
  if (!node === !task)
    throw new NetError("invalid", {
      tried: COUNTING,
      reason: "exactly one of the parameters node and task is required",
    });
  const drains = listDrainEntries(state);
  if (node && drains.some(({ target, id }) => target === "node" && id === node)) return { node };
  const { inventory } = state.facts();
  const registered = inventory.registrations.get(task ?? "");
  // A Podman container has a further task for each alias.
  const keys = registered === undefined ? [task] : inventory.ofTask(registered).tasks.map(({ key }) => key);
  const named = drains.filter(
    ({ target, id, service }) => target === "task" && (keys.includes(id) || service === task),
  );
  if (task && named.length > 0) return { tasks: [...new Set(named.map(({ id }) => id))] };
  const reason = `the ${node ? "node" : "task"} is not drained`;
  throw new NetError("not-found", { tried: COUNTING, reason, remedy: "see `dcos-net drain ls`" });
}

async function countLocalConnections(context: FeatureContext, drained: Drained): Promise<ConnectionCounts> {
  const { state } = context;
  if (!state.isSettled()) throw uncountableError("the agent has just started");
  const tasks = listDrainedTasks(state.facts(), drained);
  const vips = VIP_STATE.read(state);
  const l7 = await countL7Connections(context, tasks);
  return { l4: vips ? await countVipConnections(vips, tasks) : 0, l7 };
}

async function countL7Connections(
  { config, kernel, state }: FeatureContext,
  tasks: readonly RegisteredTask[],
): Promise<number> {
  const l7 = L7_STATE.read(state);
  if (l7 === undefined || config.l7 === "off") return 0;
  return (await import("./proxy-count.ts")).countProxyConnections(kernel, l7, tasks);
}
