import * as v from "valibot";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "../http/body.ts";
import type { Route } from "../http/route.ts";
import { getJson, post } from "../http/route-builders.ts";
import type { ApiState } from "../http/state.ts";
import { BACKUP_STATE, CONFLICTS_STATE } from "./state.ts";

const restoreRequest = strictObject({ id: v.pipe(v.string(), v.uuid()) });

export function definitionRoutes(state: ApiState): Route[] {
  return [
    getJson("/v1/backup", (_, caller) => BACKUP_STATE.get(state).backUp(caller.hasWriteAccess())),
    post("/v1/restore", async (body) =>
      BACKUP_STATE.get(state).restore(validateBody(restoreRequest, body, "restore the backup", '{"id": "UUID"}').id),
    ),
    getJson("/v1/conflicts", () => CONFLICTS_STATE.get(state).list()),
    post("/v1/conflicts", (body) => CONFLICTS_STATE.get(state).accept(body)),
  ];
}
