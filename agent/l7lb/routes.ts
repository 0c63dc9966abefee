import { buildL7TraceBody, listPoolEntries } from "../../api/l7.ts";
import { listDocumentEntries, writePool } from "../../api/pools.ts";
import type { Route } from "../../api/route.ts";
import { ok, post, watchable, withoutQuery } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";

export function l7Routes(state: ApiState): Route[] {
  return [
    watchable(
      "/v1/l7",
      withoutQuery(() => listPoolEntries(state)),
    ),
    watchable("/v1/l7/trace", ({ query }) => ok(buildL7TraceBody(state, query))),
    watchable(
      "/v1/pools",
      withoutQuery(() => listDocumentEntries(state)),
    ),
    post("/v1/pools", (body) => writePool(state, body)),
  ];
}
