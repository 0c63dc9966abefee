import { readQuery } from "../../agent/http/query.ts";
import type { Dialect, Route } from "../../agent/http/route.ts";
import { ok } from "../../agent/http/route-builders.ts";
import { NetError } from "../../lib/error.ts";
import { VERSION } from "../../lib/version.ts";
import type { CompatibilityEntry } from "../compatibility.ts";
import { EDGE_LB_ENDPOINTS } from "../edge-lb/operations.ts";
import type { WriteState } from "./pools.ts";

const loadPools = () => require("./edge-lb-pools.ts") as typeof import("./edge-lb-pools.ts");

/** Edge-LB's REST API. Clients reach it through Admin Router, at a path such as `/service/edgelb/api`. */
const EDGE_LB: Dialect = {
  prefix: /^\/service(?:\/[\w.-]+){1,4}?(?=\/(?:v[12]\/|pools\/|(?:ping|version|config)$))/,
  describeError: (status, message) => ({ code: status, message }),
};

export function edgeLbRoutes(state: WriteState): Route[] {
  return [
    route("GET", "/ping", () => ({ status: 200, body: "pong" })),
    route("GET", "/version", () => ({ status: 200, body: `v${VERSION}` })),
    route("GET", "/config", (request) => ok({ pools: loadPools().readAll(state, request, "container") })),
    route("GET", "/pools/{name}", (request) => ok(loadPools().readOne(state, request).container)),
    route("GET", "/v2/config", (request) => ok({ pools: loadPools().readAll(state, request, "pool") })),
    route("GET", "/v2/pools", (request) => ok(loadPools().readAll(state, request, "pool"))),
    route("POST", "/v2/pools", ({ body }) => loadPools().write(state, "create", body)),
    route("GET", "/v2/pools/{name}", (request) => ok(loadPools().readOne(state, request).pool)),
    route("PUT", "/v2/pools/{name}", (request) => loadPools().update(state, request)),
    route("DELETE", "/v2/pools/{name}", ({ name }) => loadPools().remove(state, name)),
    route("GET", "/v2/pools/{name}/lbconfig", (request) => loadPools().readConfig(state, request)),
    route("GET", "/v2/pools/{name}/metadata", ({ name }) => ok(loadPools().buildMetadata(state, name))),
    ...EDGE_LB_ENDPOINTS.filter(({ support }) => support === "reported").map(buildPlaceholder),
  ];
}

function buildPlaceholder({ name, note = "" }: CompatibilityEntry): Route {
  const [method, path] = name.split(" ") as [Route["method"], string];
  const reject = (): never => {
    const reason = "dcos-net does not support this Edge-LB endpoint";
    throw new NetError("unsupported", { tried: name, reason, remedy: note });
  };
  return { ...route(method, path, reject), isPlaceholder: true };
}

function route(method: Route["method"], path: string, answer: Route["answer"]): Route {
  return {
    method,
    path,
    dialect: EDGE_LB,
    answer(request) {
      // Edge-LB's CLI passes a DC/OS token. The agent authorizes the client's socket instead.
      readQuery(request.query, ["token"]);
      return answer(request);
    },
  };
}
