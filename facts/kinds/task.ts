import { keyOfTask } from "../../inventory/task.ts";
import { redactTask, taskShape } from "../../inventory/task-shape.ts";
import { chooseTask, type TaskFact } from "../choose.ts";
import type { KindDefinition } from "../kind.ts";

export type { TaskFact };

export const tasks: KindDefinition<TaskFact> = {
  kind: "task",
  order: 4,
  body: taskShape,
  keyOf: keyOfTask,
  choose: chooseTask,
  redact: redactTask,
};
