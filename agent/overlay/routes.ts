import { deleteAgents, overlayAgentOverlay, overlayMasterState } from "../../api/overlay.ts";
import type { Route } from "../../api/route.ts";
import { get, post, withoutQuery } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";

export function overlayRoutes(state: ApiState): Route[] {
  return [
    get(
      "/overlay-master/state",
      withoutQuery(() => overlayMasterState(state)),
    ),
    get(
      "/overlay-agent/overlay",
      withoutQuery(() => overlayAgentOverlay(state)),
    ),
    post("/overlay-master/agents/delete", (body) => deleteAgents(state, body)),
  ];
}
