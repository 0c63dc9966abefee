import { deleteAgents, overlayAgentOverlay, overlayMasterState } from "../../api/overlay.ts";
import type { Route } from "../../api/route.ts";
import { get, plain, post } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";

export function overlayRoutes(state: ApiState): Route[] {
  return [
    get(
      "/overlay-master/state",
      plain(() => overlayMasterState(state)),
    ),
    get(
      "/overlay-agent/overlay",
      plain(() => overlayAgentOverlay(state)),
    ),
    post("/overlay-master/agents/delete", (body) => deleteAgents(state, body)),
  ];
}
