import * as v from "valibot";
import { validateBody } from "../../api/body.ts";
import { readQuery } from "../../api/query.ts";
import type { Route } from "../../api/route.ts";
import { get, ok, post } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";
import { strictObject } from "../../lib/schema.ts";

const restoreRequest = strictObject({ id: v.pipe(v.string(), v.uuid()) });

export function backupRoutes(state: ApiState): Route[] {
  return [
    get("/v1/backup", async ({ query }) => {
      readQuery(query, []);
      return ok(await state.backUp());
    }),
    post("/v1/restore", async (body) =>
      state.restore(validateBody(restoreRequest, body, "restore the backup", '{"id": "UUID"}').id),
    ),
  ];
}
