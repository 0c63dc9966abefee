import { serializeJsonList } from "../../agent/http/json-list.ts";
import { JSON_TYPE, type Route } from "../../agent/http/route.ts";
import { coalesceRequests, ok, watchable } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { buildVipTraceBody } from "../api/vip-trace.ts";
import { listVipEntries } from "../api/vips.ts";
import { VIP_STATE } from "./state.ts";

export function vipRoutes(state: ApiState): Route[] {
  return [
    watchable(
      "/v1/vips",
      coalesceRequests(async (query) => {
        const { body, sha1 } = await serializeJsonList(await listVipEntries(VIP_STATE.read(state), state.now(), query));
        return { status: 200, body, contentType: JSON_TYPE, headers: { ETag: sha1 } };
      }),
    ),
    watchable("/v1/vips/trace", ({ query }) => ok(buildVipTraceBody(state, query))),
  ];
}
