import type { Route } from "../../agent/http/route.ts";
import { getJson, post } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { deleteAgents, overlayAgentOverlay, overlayMasterState } from "../api/overlay.ts";

export function overlayRoutes(state: ApiState): Route[] {
  return [
    getJson("/overlay-master/state", () => overlayMasterState(state)),
    getJson("/overlay-agent/overlay", () => overlayAgentOverlay(state)),
    post("/overlay-master/agents/delete", (body) => deleteAgents(state, body)),
  ];
}
