import { FEATURES } from "../../agent/features.ts";
import { type Api, startApi } from "../../api/server.ts";
import type { ApiState } from "../../api/state.ts";
import { silentLog } from "../unit/overlay/leader/fixture.ts";
import { ANYONE } from "./api-state.ts";
import { fakeClock } from "./fake-clock.ts";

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
