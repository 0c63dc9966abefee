import { type ControllerReport, listControllers } from "../../lib/scheduling/controller.ts";
import type { Feature } from "../feature.ts";
import { getJson } from "../http/route-builders.ts";
import { StateSlot } from "../http/state-slot.ts";
import { buildControllerList } from "./controllers.ts";

export const CONTROLLER_STATE = new StateSlot<readonly ControllerReport[]>("controllers");

/** Shows the agent's internal state to developers. */
export const debugFeature: Feature = {
  name: "debug",
  start: async ({ clock }) => ({ state: CONTROLLER_STATE.provide(() => listControllers(clock)) }),
  routes: (state) => [
    getJson("/v1/debug/controllers", (_, caller) =>
      buildControllerList(CONTROLLER_STATE.read(state) ?? [], state.now(), caller.hasWriteAccess()),
    ),
  ],
  commands: () => require("./commands.ts") as typeof import("./commands.ts"),
};
