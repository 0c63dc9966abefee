import { readNumber, readQuery } from "../../agent/http/query.ts";
import type { Caller, RouteRequest } from "../../agent/http/route.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { NetError } from "../../lib/error.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { certificatesView } from "./certificates.ts";
import { l7RouteView, l7View } from "./l7.ts";
import { namesView, nameView } from "./names.ts";
import { networksView, networkView } from "./networks.ts";
import { nodesView, nodeView } from "./nodes.ts";
import { frame, overviewView } from "./overview.ts";
import { policiesView, policyView } from "./policies.ts";
import { searchView } from "./search.ts";
import { servicesView } from "./services.ts";
import type { HistoryView } from "./shape.ts";
import type { Views } from "./shape-views.ts";
import { vipsView, vipView } from "./vips.ts";
import { hasWords, readWindow, WINDOW_KEYS } from "./window.ts";
import { workloadView } from "./workload.ts";
import { releaseUnusedWorkloadIndex } from "./workload-index.ts";
import { workloadsView } from "./workloads.ts";

type View<T> = (state: ApiState, query: URLSearchParams, caller: Caller) => T | Promise<T>;

/** The handler for each `/ui/data/<name>` route. */
const VIEWS: { readonly [Name in keyof Views]: View<Views[Name]> } = {
  frame,
  now: overviewView,
  nodes: nodesView,
  node: nodeView,
  services: servicesView,
  tasks: workloadsView,
  task: workloadView,
  networks: networksView,
  network: networkView,
  vips: vipsView,
  vip: vipView,
  l7: l7View,
  route: l7RouteView,
  certificates: certificatesView,
  policies: policiesView,
  policy: policyView,
  names: namesView,
  name: nameView,
  history: historyView,
  search: searchView,
};

/** Rejects with a NetError `not-found` if the view does not exist. */
export async function buildViewBody(state: ApiState, { name, query, caller }: RouteRequest): Promise<object> {
  releaseUnusedWorkloadIndex(state);
  if (Object.hasOwn(VIEWS, name)) return VIEWS[name as keyof Views](state, query, caller);
  const remedy = `use one of ${Object.keys(VIEWS).join(", ")}`;
  throw new NetError("not-found", { tried: "load a web UI view", reason: "no such view", remedy });
}

const MAX_UNIX_SECONDS = 8_640_000_000;

/** The `until` parameter selects the last minute to show, in Unix seconds. */
function historyView(state: ApiState, query: URLSearchParams): HistoryView {
  const { until, ...params } = readQuery(query, [...WINDOW_KEYS, "until"]);
  const { words, limit } = readWindow(params);
  const seconds = readNumber("until", until, { min: 0, max: MAX_UNIX_SECONDS, fallback: MAX_UNIX_SECONDS });
  return HISTORY_STATE.get(state).view(seconds * 1000, limit, ({ object, text, where = "" }) =>
    hasWords(words, [object, text, where]),
  );
}
