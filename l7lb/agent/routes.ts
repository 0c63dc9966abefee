import { restrictPools } from "../../agent/http/private-pools.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { Route } from "../../agent/http/route.ts";
import { getJson, ok, post, watchable, watchJson } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { systemClock } from "../../lib/clock.ts";
import { certificateRoutes } from "../api/certificates.ts";
import { edgeLbRoutes } from "../api/edge-lb.ts";

// Every node has these routes. Their handlers need the pool compiler, so they load with the first request.
const loadReports = () => require("../api/l7.ts") as typeof import("../api/l7.ts");
const loadPoolStatus = () => require("../api/pool-status.ts") as typeof import("../api/pool-status.ts");
const loadPools = () => require("../api/pools.ts") as typeof import("../api/pools.ts");

export function l7Routes(state: ApiState): Route[] {
  return [
    watchable("/v1/l7", async ({ query }) => {
      readQuery(query, []);
      const { refreshPools, listPoolEntries } = loadReports();
      await refreshPools(state);
      return ok(listPoolEntries(state));
    }),
    watchable("/v1/l7/trace", async ({ query }) => {
      const { refreshPools, buildL7TraceBody } = loadReports();
      await refreshPools(state);
      return ok(buildL7TraceBody(state, query));
    }),
    watchJson("/v1/pools", (caller) => loadPools().listDocumentEntries(restrictPools(state, caller))),
    post("/v1/pools", async (body) => {
      const written = await loadPools().writePool(state, body);
      if (written.did === "nothing") return { ...written, results: [] };
      return { ...written, results: await loadPoolStatus().collectResults(state, written.name, systemClock) };
    }),
    getJson("/v1/pools/{name}", (name) => loadPoolStatus().buildPoolStatus(state, name)),
    getJson("/v1/pools/{name}/config", (name, caller) => ({
      name,
      config: loadPoolStatus().readPoolConfig(state, name, caller),
    })),
    ...certificateRoutes(state),
    ...edgeLbRoutes(state),
  ];
}
