import { jsonList } from "../../api/json-list.ts";
import { JSON_TYPE, type Route } from "../../api/route.ts";
import { ok, shared, watchable } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";
import { vipTraceBody } from "../../api/vip-trace.ts";
import { vipEntries } from "../../api/vips.ts";

export function vipRoutes(state: ApiState): Route[] {
  return [
    watchable(
      "/v1/vips",
      shared(async (query) => {
        const { body, sha1 } = await jsonList(await vipEntries(state.vips(), state.now(), query));
        return { status: 200, body, contentType: JSON_TYPE, headers: { ETag: sha1 } };
      }),
    ),
    watchable("/v1/vips/trace", ({ query }) => ok(vipTraceBody(state, query))),
  ];
}
