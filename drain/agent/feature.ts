import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature, FeatureContext } from "../../agent/feature.ts";
import { readQuery } from "../../agent/http/query.ts";
import { coalesceRequests, get, ok } from "../../agent/http/route-builders.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { L7_STATE } from "../../l7lb/agent/state.ts";
import { NetError } from "../../lib/error.ts";
import { COUNT_CONNECTIONS, type ConnectionCounts, DRAIN_STATE, gatherDrainProgress } from "../api/progress.ts";
import { countVipConnections, listDrainedTasks, uncountableError } from "../count.ts";

/** Counts the connections that a drained node still serves. It also runs on nodes without a load balancer. */
export const drainFeature: Feature = {
  name: "drain",
  since: "0.4.0",
  needs: [clusterFeature],
  async start(context) {
    const { source } = context.get(clusterFeature);
    context.own(source.rpc.handle(COUNT_CONNECTIONS, ({ node }) => countLocalConnections(context, node)));
    return { state: DRAIN_STATE.provide(() => (node) => gatherDrainProgress(source, node, context.isStatic)) };
  },
  routes: (state) => [
    get(
      "/v1/drains/connections",
      coalesceRequests(async (query) => {
        const { node } = readQuery(query, ["node"]);
        const tried = "count the connections to a drained node";
        if (!node) throw new NetError("invalid", { tried, said: "the parameter node is missing" });
        if (![...state.facts().drains.values()].some(({ body }) => body.target === "node" && body.id === node))
          throw new NetError("not-found", {
            tried,
            said: "the node is not drained",
            remedy: "see `dcos-net drain ls`",
          });
        return ok(await DRAIN_STATE.get(state)(node));
      }),
    ),
  ],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

async function countLocalConnections(context: FeatureContext, node: string): Promise<ConnectionCounts> {
  const { state } = context;
  if (!state.isSettled()) throw uncountableError("the agent has just started");
  const tasks = listDrainedTasks(state.facts(), node);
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
