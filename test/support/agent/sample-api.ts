import { type Api, startApi } from "../../../agent/http/server.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { FEATURES } from "../../../cli/features.ts";
import { silentLog } from "../../unit/cluster/allocation/fixture.ts";
import { fakeClock } from "../fake-clock.ts";
import { ANYONE } from "./api-state.ts";

/** Serves the API for `state` on a free local port, for CLI tests. */
export function sampleApi(state: ApiState): Promise<Api> {
  return startApi({
    extensions: FEATURES,
    state,
    address: "127.0.0.1",
    access: ANYONE,
    port: 0,
    clock: fakeClock(),
    log: silentLog,
  });
}
