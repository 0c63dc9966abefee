import { HttpError } from "../../agent/http/http-error.ts";
import { METRICS_TYPE, type MetricsPage } from "../../agent/http/metrics.ts";
import { readChoice, readQuery } from "../../agent/http/query.ts";
import type { Route, RouteResponse } from "../../agent/http/route.ts";
import { get, getJson } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { NetError } from "../../lib/error.ts";
import { HOST_METADATA_STATE } from "../agent/state.ts";
import { listRegistryMetrics, REGISTRIES } from "./dcos-metrics.ts";

/** Returns the routes that exist only for clients of the DC/OS daemon. */
export function dcosRoutes(state: ApiState, metrics: MetricsPage): Route[] {
  const renderRegistry = async (name: string, query: URLSearchParams): Promise<RouteResponse> => {
    readQuery(query, []);
    const registry = REGISTRIES.find((each) => each === name);
    if (registry !== undefined)
      return {
        status: 200,
        body: await metrics.render((all) => listRegistryMetrics(all, registry)),
        contentType: METRICS_TYPE,
      };
    const remedy = `use one of ${REGISTRIES.join(", ")}`;
    throw new NetError("not-found", { tried: "read metrics", reason: "the registry does not exist", remedy });
  };
  return [
    get("/v1/metrics", ({ query }) => renderRegistry("default", query)),
    get("/v1/metrics/{name}", ({ name, query }) => renderRegistry(name, query)),
    getJson("/lashup/key", () => buildKeyBody(state)),
    get("/status", ({ query }) => reportApplication(state, query)),
    ...["/v1/config", "/v1/enumerate"].map(unimplemented),
  ];
}

/** The daemon also returned the secret key, which no client uses. */
function buildKeyBody(state: ApiState): object {
  const clusterId = HOST_METADATA_STATE.read(state)?.clusterId();
  if (clusterId !== undefined) return { zbase32_public_key: clusterId };
  throw new NetError("not-found", {
    tried: "read the DC/OS cluster ID",
    reason: "this node does not know the ID",
    remedy: "set dns_cluster_id on one node and restart its agent",
  });
}

/** DC/OS 1.11 reports with an empty response whether one of the daemon's Erlang applications is running. */
function reportApplication(state: ApiState, query: URLSearchParams): RouteResponse {
  const isRunning: Readonly<Record<string, boolean>> = {
    dcos_net: true,
    dcos_rest: true,
    dcos_overlay: true,
    dcos_dns: DNS_STATE.read(state) !== undefined,
    dcos_l4lb: VIP_STATE.read(state) !== undefined,
    lashup: state.gossip() !== undefined,
  };
  const names = Object.keys(isRunning);
  const name = readChoice("application", readQuery(query, ["application"]).application, names);
  if (name !== undefined && isRunning[name] === true) return { status: 200, body: "" };
  const reason = name === undefined ? "the application parameter is missing" : `${name} is disabled`;
  throw new NetError("not-found", { tried: "check an application", reason });
}

/** The daemon returned status 501 for these Mesos-DNS routes. */
function unimplemented(path: string): Route {
  const reject: Route["answer"] = ({ query }) => {
    readQuery(query, []);
    const remedy = "send the request to Mesos-DNS on port 8123 of a master";
    throw new HttpError(501, "unsupported", { tried: `GET ${path}`, reason: "the route is not implemented", remedy });
  };
  return { ...get(path, reject), isPlaceholder: true };
}
