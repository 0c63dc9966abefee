import { l7TraceBody, poolEntries } from "../../api/l7.ts";
import { documentEntries, writePool } from "../../api/pools.ts";
import type { Route } from "../../api/route.ts";
import { ok, plain, post, watchable } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";

export function l7Routes(state: ApiState): Route[] {
  return [
    watchable(
      "/v1/l7",
      plain(() => poolEntries(state)),
    ),
    watchable("/v1/l7/trace", ({ query }) => ok(l7TraceBody(state, query))),
    watchable(
      "/v1/pools",
      plain(() => documentEntries(state)),
    ),
    post("/v1/pools", (body) => writePool(state, body)),
  ];
}
