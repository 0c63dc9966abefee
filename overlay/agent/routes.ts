import type { Route } from "../../agent/http/route.ts";
import { get, post, withoutQuery } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { deleteAgents, overlayAgentOverlay, overlayMasterState } from "../api/overlay.ts";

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
