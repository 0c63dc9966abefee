import { convertTaskFiles } from "../rollback-tasks.ts";
import type { UpgradeCheck } from "./check.ts";

/** The files that a rollback would have to convert are those with tasks that the old agent rejects. */
export const taskFileCheck: UpgradeCheck = {
  name: "task files",
  change: "tasks that the old agent rejects for a multi-line template or a newer key are served",
  since: "0.3.0",
  stopsService: false,
  remedy: "remove the rejected tasks if they must not be served",
  find: async ({ files, config }) => convertTaskFiles(files, config.task_dir, "a5a9f4e").map(({ path }) => path),
};
